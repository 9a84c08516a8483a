package replica

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/meta"
)

// smallLayer is the size up to which a layer is verified before its first byte is returned.
const smallLayer = 256 << 10

// unlimited verifies the layers that clients read.
var unlimited = paced.NewReader(0)

// Fallback returns a store that reads a layer from the replica if it is missing or damaged in primary, or if primary is
// unavailable. Reads of whole layers are verified. All other calls go to primary.
func (r *Replica) Fallback(primary blobs.Store) blobs.Store {
	return fallbackStore{primary, fallbackSource{primary, r, r.cfg.PrimaryName}}
}

// FallbackSource is like Fallback, for a store that was imported in place. Such a store is never repaired.
func (r *Replica) FallbackSource(name string, imported blobs.Source) blobs.Source {
	return fallbackSource{imported, r, name}
}

type fallbackStore struct {
	blobs.Store
	reads fallbackSource
}

func (s fallbackStore) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	return s.reads.Open(ctx, key, offset, length)
}

func (s fallbackStore) Stat(ctx context.Context, key string) (int64, error) {
	return s.reads.Stat(ctx, key)
}

func (s fallbackStore) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	return s.reads.Presign(ctx, key, lifetime)
}

// fallbackSource reads from the store with the given name, and otherwise from the replica.
type fallbackSource struct {
	blobs.Source
	r    *Replica
	name string
}

// Presign implements blobs.Source. It declines for a damaged layer, so that the layer is served from the replica.
func (s fallbackSource) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	if s.r.damaged.has(key) {
		return "", blobs.ErrUnsupported
	}
	return s.Source.Presign(ctx, key, lifetime)
}

// Stat implements blobs.Source.
func (s fallbackSource) Stat(ctx context.Context, key string) (int64, error) {
	size, err := s.Source.Stat(ctx, key)
	if err == nil && !s.r.damaged.has(key) || ctx.Err() != nil {
		return size, err
	}
	copySize, copyErr := s.r.cfg.Replica.Blobs.Stat(ctx, meta.ReplicaKey(key))
	if copyErr == nil {
		return copySize, nil
	}
	return size, undecided(err, copyErr)
}

// undecided returns the error for a read that has failed in both stores. While the replica is unavailable, the layer must not
// be reported as missing or damaged, because it would be marked as lost.
func undecided(err, copyErr error) error {
	if errors.Is(copyErr, blobs.ErrNotFound) || errors.Is(err, blobs.ErrUnavailable) {
		return err
	}
	return errors.Join(errors.New("the layer is missing or damaged in the store, and the replica cannot be read"), blobs.ErrUnavailable)
}

// Open implements blobs.Source.
func (s fallbackSource) Open(ctx context.Context, key string, offset, length int64) (io.ReadCloser, error) {
	layer, live := s.r.liveLayer(ctx, s.name, key)
	if !live { // for example, a piece of an upload
		return s.Source.Open(ctx, key, offset, length)
	}
	if length < 0 {
		length = layer.Size - offset
	}
	if s.r.damaged.has(key) {
		if in, err := s.openCopy(ctx, layer, offset, length); err == nil {
			return in, nil
		}
	}
	in, err := openVerified(ctx, s.Source, layer, offset, length)
	if err == nil {
		return &fallbackStream{ctx: ctx, source: s, layer: layer, in: in, offset: offset, end: offset + length}, nil
	}
	if ctx.Err() != nil {
		return nil, err
	}
	s.noteFailure(layer, err)
	in, copyErr := s.openCopy(ctx, layer, offset, length)
	if copyErr != nil {
		return nil, undecided(err, copyErr)
	}
	return in, nil
}

// openCopy opens a range of the layer in the replica. A damaged copy is reported as missing.
func (s fallbackSource) openCopy(ctx context.Context, layer paced.Layer, offset, length int64) (io.ReadCloser, error) {
	layer.Key = meta.ReplicaKey(layer.Key)
	in, err := openVerified(ctx, s.r.cfg.Replica.Blobs, layer, offset, length)
	if err == nil {
		s.r.fallbacks.Add(1)
	} else if isDamage(err) {
		err = errors.Join(err, blobs.ErrNotFound)
	}
	return in, err
}

// openVerified opens a range of a layer, and verifies the digest if the range is the whole layer.
func openVerified(ctx context.Context, from blobs.Source, layer paced.Layer, offset, length int64) (io.ReadCloser, error) {
	switch {
	case offset != 0 || length != layer.Size:
		return from.Open(ctx, layer.Key, offset, length)
	case layer.Size > smallLayer:
		return unlimited.Open(ctx, from, layer)
	}
	content := bytes.NewBuffer(make([]byte, 0, layer.Size))
	if err := unlimited.Copy(ctx, content, from, layer); err != nil {
		return nil, err
	}
	return io.NopCloser(content), nil
}

// isDamage reports whether err indicates a missing or damaged object, rather than an outage.
func isDamage(err error) bool {
	return !errors.Is(err, blobs.ErrUnavailable) &&
		(errors.Is(err, blobs.ErrNotFound) || errors.Is(err, blobs.ErrCorrupt) || errors.Is(err, io.ErrUnexpectedEOF))
}

// noteFailure queues the repair of a layer if err indicates damage.
func (s fallbackSource) noteFailure(layer paced.Layer, err error) {
	if isDamage(err) {
		s.r.damaged.add(damagedLayer{layer, s.name})
	}
}

// liveLayer returns the layer that is stored under a key, according to this node's state.
func (r *Replica) liveLayer(ctx context.Context, store, key string) (layer paced.Layer, live bool) {
	_ = r.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // An unknown key is read without a fallback.
		object, err := v.Object(store, key)
		if err != nil || object.GetLive() == nil {
			return err
		}
		d := meta.Digest(object.GetLive().GetDigest())
		blob, err := v.StoredBlob(d)
		layer, live = paced.Layer{Key: key, Digest: d.String(), Size: blob.GetSize()}, blob != nil
		return err
	})
	return layer, live
}

// fallbackStream reads a range from the primary store, and continues from the replica if the stream breaks off. It cannot
// continue after wrong bytes, because it has already returned some of them.
type fallbackStream struct {
	ctx         context.Context
	source      fallbackSource
	layer       paced.Layer
	in          io.ReadCloser
	offset, end int64
	switched    bool
}

func (f *fallbackStream) Read(p []byte) (int, error) {
	n, err := f.in.Read(p)
	f.offset += int64(n)
	if err == nil || errors.Is(err, io.EOF) || f.switched || f.ctx.Err() != nil {
		return n, err
	}
	f.source.noteFailure(f.layer, err)
	if errors.Is(err, blobs.ErrCorrupt) {
		return n, err
	}
	rest, copyErr := f.source.openCopy(f.ctx, f.layer, f.offset, f.end-f.offset)
	if copyErr != nil {
		return n, undecided(err, copyErr)
	}
	_ = f.in.Close() // It has already failed.
	f.in, f.switched = rest, true
	if n > 0 {
		return n, nil
	}
	return f.Read(p)
}

func (f *fallbackStream) Close() error { return f.in.Close() }
