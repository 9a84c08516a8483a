package replica

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// smallLayer is the size up to which a layer is verified before its first byte is returned.
	smallLayer = 256 << 10
	// hedgeDelay is how long a read waits for the primary store before it also tries the replica.
	hedgeDelay = 3 * time.Second
)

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

// Presign implements blobs.Source. It declines for a damaged or unreadable layer, so that the layer is served from the replica.
func (s fallbackSource) Presign(ctx context.Context, key string, lifetime time.Duration) (string, error) {
	if s.r.damaged.has(key) {
		return "", blobs.ErrUnsupported
	}
	layer, live := s.r.liveLayer(ctx, s.name, key)
	if !live {
		return s.Source.Presign(ctx, key, lifetime)
	}
	return presignReadable(ctx, s.Source, layer, lifetime, replicatedLayer{s, layer}.primaryFailed)
}

// Stat implements blobs.Source.
func (s fallbackSource) Stat(ctx context.Context, key string) (int64, error) {
	size, err := s.Source.Stat(ctx, key)
	layer, live := s.r.liveLayer(ctx, s.name, key)
	if !live || ctx.Err() != nil || (err == nil && size == layer.Size && !s.r.damaged.has(key)) {
		return size, err
	}
	if err == nil || isDamage(err) {
		s.r.damaged.add(damagedLayer{layer, s.name})
	}
	copySize, copyErr := s.r.cfg.Replica.Blobs.Stat(ctx, meta.ReplicaKey(key))
	if copyErr == nil && copySize >= layer.Size {
		return copySize, nil
	}
	return size, undecided(err, cmp.Or(copyErr, blobs.ErrNotFound))
}

// undecided returns the error for a read that has failed in both stores. While the replica is unavailable, the layer must not
// be reported as missing or damaged, because it would be marked as lost.
func undecided(err, copyErr error) error {
	if errors.Is(copyErr, blobs.ErrNotFound) || errors.Is(err, blobs.ErrUnavailable) {
		return err
	}
	if blobs.IsUnreadable(err) && blobs.IsUnreadable(copyErr) {
		return err
	}
	return fmt.Errorf("the layer can be read neither from the store nor from a copy: %w", blobs.ErrUnavailable)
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
	stream := &fallbackStream{ctx: ctx, copies: replicatedLayer{s, layer}, offset: offset, end: offset + length}
	if s.r.damaged.has(key) {
		if in, err := s.openCopy(ctx, layer, offset, length); err == nil {
			stream.in, stream.switched = in, true
			return stream, nil
		}
	}
	if err := stream.open(); err != nil {
		return nil, err
	}
	return stream, nil
}

// layerCopies are the two places from which a fallbackStream reads a layer.
type layerCopies interface {
	openPrimary(ctx context.Context, offset, length int64) (io.ReadCloser, error)
	// openFallback reports a damaged copy as missing.
	openFallback(ctx context.Context, offset, length int64) (io.ReadCloser, error)
	// primaryFailed is called with each error of the primary copy.
	primaryFailed(err error)
	// primaryIsDamaged reports whether an error of the fallback may count as the loss of the layer.
	primaryIsDamaged() bool
}

// replicatedLayer implements layerCopies with the replica as the fallback.
type replicatedLayer struct {
	source fallbackSource
	layer  paced.Layer
}

func (l replicatedLayer) openPrimary(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
	return openVerified(ctx, l.source.Source, l.layer, offset, length)
}

func (l replicatedLayer) openFallback(ctx context.Context, offset, length int64) (io.ReadCloser, error) {
	return l.source.openCopy(ctx, l.layer, offset, length)
}

// primaryFailed queues the repair of the layer if err indicates damage.
func (l replicatedLayer) primaryFailed(err error) {
	if isDamage(err) {
		l.source.r.damaged.add(damagedLayer{l.layer, l.source.name})
	}
}

func (l replicatedLayer) primaryIsDamaged() bool { return l.source.r.damaged.has(l.layer.Key) }

// opened is the result of opening a stream.
type opened struct {
	in  io.ReadCloser
	err error
}

// startOpen calls open in a goroutine, which ends with that call. It closes the stream if abandoned is closed first.
func startOpen(abandoned <-chan struct{}, open func() (io.ReadCloser, error)) <-chan opened {
	result := make(chan opened)
	go func() {
		in, err := open()
		select {
		case result <- opened{in, err}:
		case <-abandoned:
			if err == nil {
				_ = in.Close() // It was never read.
			}
		}
	}()
	return result
}

// open opens the range in the primary store. If that fails or is slow, it also tries the fallback, and uses the first stream.
func (f *fallbackStream) open() error {
	ctx, offset, length := f.ctx, f.offset, f.end-f.offset
	abandoned := make(chan struct{})
	defer close(abandoned)
	primary := startOpen(abandoned, func() (io.ReadCloser, error) { return f.copies.openPrimary(ctx, offset, length) })
	var second <-chan opened
	hedge := time.NewTimer(hedgeDelay)
	defer hedge.Stop()
	var err, copyErr error
	for err == nil || copyErr == nil {
		select {
		case o := <-primary:
			if f.in, err = o.in, o.err; err == nil || ctx.Err() != nil {
				return err
			}
			f.copies.primaryFailed(err)
		case o := <-second:
			if copyErr = o.err; copyErr == nil {
				f.in, f.switched = o.in, true
				return nil
			}
		case <-hedge.C:
		}
		if second == nil {
			second = startOpen(abandoned, func() (io.ReadCloser, error) { return f.copies.openFallback(ctx, offset, length) })
		}
	}
	return undecided(err, copyErr)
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

// liveLayer returns the layer that is stored under a key, according to this node's state.
func (r *Replica) liveLayer(ctx context.Context, store, key string) (layer paced.Layer, live bool) {
	_ = r.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) { // An unknown key is read without a fallback.
		layer, live, err = findLiveLayer(v, store, key)
		return err
	})
	return layer, live
}

func findLiveLayer(v *meta.View, store, key string) (layer paced.Layer, live bool, err error) {
	object, err := v.Object(store, key)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return layer, false, nil
	}
	if err != nil || object.GetLive() == nil {
		return layer, false, err
	}
	d := meta.Digest(object.GetLive().GetDigest())
	blob, err := v.StoredBlob(d)
	return paced.Layer{Key: key, Digest: d.String(), Size: blob.GetSize()}, blob != nil, err
}

// fallbackStream reads a range from the primary store, and continues from the fallback if the stream breaks off. It cannot
// continue after wrong bytes, because it has already returned some of them.
type fallbackStream struct {
	ctx         context.Context
	copies      layerCopies
	in          io.ReadCloser
	offset, end int64
	switched    bool
}

func (f *fallbackStream) Read(p []byte) (int, error) {
	n, err := f.in.Read(p)
	f.offset += int64(n)
	switch {
	case err == nil || errors.Is(err, io.EOF) || f.ctx.Err() != nil:
		return n, err
	case f.switched && f.copies.primaryIsDamaged():
		return n, err
	case f.switched: // A damaged copy says nothing about the layer in the primary store, which must not be marked as lost.
		return n, fmt.Errorf("read another copy: %s: %w", err.Error(), blobs.ErrUnavailable)
	}
	f.copies.primaryFailed(err)
	if errors.Is(err, blobs.ErrCorrupt) {
		return n, err
	}
	rest, copyErr := f.copies.openFallback(f.ctx, f.offset, f.end-f.offset)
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
