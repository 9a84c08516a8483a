package remote

import "testing"

func TestChunksOfALargeLayerAreFewAndAligned(t *testing.T) {
	const size = 500e9
	for _, c := range []struct{ offset, preferred, least int64 }{{0, firstChunk, 0}, {12345, minChunk, 0}, {1<<28 - 1, maxChunk, 300e6}} {
		chunks := 0
		for offset := c.offset; offset < size; chunks++ {
			length := chunkLength(offset, size, c.preferred, c.least)
			if offset += length; offset < size && (offset%(64<<20) != 0 || length < c.least) {
				t.Fatalf("%+v: a chunk of %d bytes ends at %d", c, length, offset)
			}
		}
		if chunks > maxChunks {
			t.Errorf("%+v: %d chunks", c, chunks)
		}
	}
}
