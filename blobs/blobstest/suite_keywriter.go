package blobstest

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"

	"github.com/pontoon-registry/pontoon/blobs"
)

// testPutKey tests blobs.KeyWriter on the last node, which is a driver without decorators.
func testPutKey(t *testing.T, f Fixture) {
	store, ctx := f.Nodes[len(f.Nodes)-1], t.Context()
	writer, ok := store.(blobs.KeyWriter)
	if !ok {
		return // the interface is optional
	}
	rejected := errors.New("rejected by the reader")
	sizes := []int64{0, 1, f.Part, f.Part + 1}
	for i, size := range sizes {
		key, content := blobs.Name{Epoch: "e", Upload: "u", Attempt: "a"}.Key(i), Bytes(size)
		rejectedBody := io.MultiReader(bytes.NewReader(content), iotest.ErrReader(rejected))
		if err := writer.PutKey(ctx, key, size, rejectedBody); !errors.Is(err, rejected) {
			t.Errorf("%d bytes that end with an error: PutKey = %v", size, err)
		}
		if err := writer.PutKey(ctx, key, size+1, bytes.NewReader(content)); err == nil {
			t.Errorf("PutKey accepted %d bytes as %d", size, size+1)
		}
		if _, err := store.Stat(ctx, key); !errors.Is(err, blobs.ErrNotFound) {
			t.Errorf("%d bytes: after failed writes, Stat = %v", size, err)
		}
		for _, written := range [][]byte{make([]byte, size), content} { // the second write repairs the first
			if err := writer.PutKey(ctx, key, size, bytes.NewReader(written)); err != nil {
				t.Fatalf("%d bytes: PutKey = %v", size, err)
			}
		}
		r, err := f.Nodes[0].Open(ctx, key, 0, -1)
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(r)
		if err = errors.Join(err, r.Close()); err != nil || !bytes.Equal(got, content) {
			t.Errorf("%d bytes: read %d other bytes: %v", size, len(got), err)
		}
	}
	objects := 0
	for _, err := range store.List(ctx, "", "") {
		objects++
		if err != nil {
			t.Fatal(err)
		}
	}
	if objects != len(sizes) {
		t.Errorf("the store has %d objects, want %d", objects, len(sizes))
	}
}
