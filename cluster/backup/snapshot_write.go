package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"io"
	"slices"

	"github.com/klauspost/compress/zstd"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// chunkSize is the length of every chunk but the last, in bytes after compression.
	chunkSize = 8 << 20
	// smallSnapshot is the size in bytes above which a buffer for a whole chunk is allocated.
	smallSnapshot = 64 << 10
	// compressionWindow is the zstd window size in bytes, which is also what a reader must keep in memory.
	compressionWindow = 4 << 20
)

// sink receives each file of one snapshot, whole and once. body is valid only until put returns.
type sink interface {
	put(ctx context.Context, file string, body []byte) error
}

// bucketSink puts files into a folder of an archive.
type bucketSink struct {
	archive blobs.Archive
	folder  string
}

func (b *bucketSink) put(ctx context.Context, file string, body []byte) error {
	return b.archive.Put(ctx, b.folder+file, body)
}

// Written describes a snapshot that has been written.
type Written struct {
	Manifest *Manifest
	// Size is the total number of bytes stored, and SHA256 is the checksum of manifest.json.
	Size   int64
	SHA256 []byte
}

// write writes a snapshot of the state that v sees: first the chunks, then the manifest. If progress is not nil, it is
// called with the number of bytes stored so far, after each compressed block and each chunk.
func write(ctx context.Context, v *meta.View, release string, to sink, progress func(stored int64)) (*Written, error) {
	system, err := v.System()
	if err != nil {
		return nil, err
	}
	m := &Manifest{
		Format: manifestFormat, ClusterID: system.GetClusterId(), Name: system.GetName(), Epoch: system.GetEpoch(),
		Incarnation: system.GetIncarnation(), Life: system.GetLife(), CommandVersion: system.GetVersion(),
		Index: v.Index(), Term: v.Term(), ClusterTime: v.ClusterTime(), WallTime: v.WallTime(),
		Chain: hex.EncodeToString(v.Hash()), Release: release, IdleSince: idleSince(v, system),
	}
	c := &chunkWriter{ctx: ctx, to: to, progress: progress}
	// With one goroutine, the same input gives the same bytes (BACKUP-2) and no goroutine can leak. A higher level saves little
	// space, because much of the state consists of digests.
	packed, err := zstd.NewWriter(c,
		zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(compressionWindow))
	if err != nil {
		return nil, fmt.Errorf("begin backup: %w", err)
	}
	stream := &countingWriter{w: packed}
	if m.Rows, err = v.ExportRows(stream); err == nil {
		err = packed.Close()
	}
	if err == nil {
		err = c.flush()
	}
	if err != nil {
		return nil, fmt.Errorf("write backup of index %d: %w", m.Index, err)
	}
	m.Size, m.Chunks = stream.n, c.chunks
	body, err := m.encode()
	if err != nil {
		return nil, err
	}
	if err := to.put(ctx, manifestName, body); err != nil {
		return nil, fmt.Errorf("write backup of index %d: %w", m.Index, err)
	}
	sum := sha256.Sum256(body)
	return &Written{Manifest: m, Size: m.Stored() + int64(len(body)), SHA256: sum[:]}, nil
}

// chunkWriter splits its input into chunks and puts them into a sink.
type chunkWriter struct {
	ctx      context.Context // the context of the call of write
	to       sink
	buf      []byte
	chunks   []Chunk
	stored   int64
	progress func(int64)
}

func (c *chunkWriter) Write(p []byte) (int, error) {
	n := len(p)
	for len(p) > 0 {
		take := min(len(p), chunkSize-len(c.buf))
		if len(c.buf) > smallSnapshot {
			c.buf = slices.Grow(c.buf, chunkSize-len(c.buf))
		}
		c.buf = append(c.buf, p[:take]...)
		p = p[take:]
		if len(c.buf) == chunkSize {
			if err := c.flush(); err != nil {
				return 0, err
			}
		}
	}
	c.reportProgress()
	return n, nil
}

// flush stores the buffered bytes as a chunk.
func (c *chunkWriter) flush() error {
	switch {
	case len(c.buf) == 0:
		return nil
	case c.ctx.Err() != nil:
		return context.Cause(c.ctx)
	case len(c.chunks) == maxChunks:
		return fmt.Errorf("a backup has at most %d chunks of %d bytes", maxChunks, chunkSize)
	}
	sum := sha256.Sum256(c.buf)
	chunk := Chunk{Name: chunkName(len(c.chunks)), Size: int64(len(c.buf)), SHA256: hex.EncodeToString(sum[:])}
	if err := c.to.put(c.ctx, chunk.Name, c.buf); err != nil {
		return err
	}
	c.chunks = append(c.chunks, chunk)
	c.stored += chunk.Size
	c.buf = c.buf[:0]
	c.reportProgress()
	return nil
}

func (c *chunkWriter) reportProgress() {
	if c.progress != nil {
		c.progress(c.stored)
	}
}

// countingWriter counts the bytes written through it.
type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += int64(n)
	return n, err
}
