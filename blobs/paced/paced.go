// Package paced reads, verifies and copies stored layers at a limited rate, for background jobs.
//
// # Guarantees
//
//   - Memory use does not depend on the size of a layer (BLOB-1).
//   - A layer is reported as wrong only if it is too short, or if two reads have the same wrong digest. Corruption in
//     transit differs each time.
//   - A copy appears in the target store only if the bytes that were read have the layer's digest.
//   - With checkpoints ([Reader.Resuming]), an interrupted check or copy of a large layer repeats at most the distance between
//     two checkpoints. A checkpoint holds the state of the hash, so the digest still covers all bytes.
//
// # Non-guarantees
//
//   - Bytes beyond the layer's size are not read: a longer object is intact if it starts with the layer.
//   - A resumed check does not notice a change in the bytes that were read before the interruption. It starts again
//     if that was 7 days ago or more.
package paced

import (
	"context"
	"encoding"
	"errors"
	"fmt"
	"hash"
	"io"
	"time"

	digest "github.com/opencontainers/go-digest"
	"golang.org/x/time/rate"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// readSize is the maximum size of one read, in bytes.
const readSize = 256 << 10

// Layer is a layer and its key in a store.
type Layer struct {
	// Digest has the form "algorithm:hex".
	Key, Digest string
	Size        int64
}

// MismatchError is the error of a stream whose bytes do not have the layer's digest.
type MismatchError struct {
	// Computed is the digest of the bytes that were read.
	Computed string
}

func (e *MismatchError) Error() string { return "the stored bytes have the digest " + e.Computed }

// Unwrap returns blobs.ErrCorrupt.
func (e *MismatchError) Unwrap() error { return blobs.ErrCorrupt }

// Reader reads layers. All its streams share one rate limit, and report progress to the job of their context.
// It is safe for concurrent use.
type Reader struct {
	limiter *rate.Limiter
	// checkpoints and distance are set by Resuming.
	checkpoints Checkpoints
	distance    int64
}

// NewReader returns a Reader with the given rate; see SetRate.
func NewReader(bytesPerSecond int64) *Reader {
	return &Reader{limiter: rate.NewLimiter(limit(bytesPerSecond), readSize)}
}

// SetRate changes the rate limit, also for open streams. 0 means no limit.
func (r *Reader) SetRate(bytesPerSecond int64) { r.limiter.SetLimit(limit(bytesPerSecond)) }

func limit(bytesPerSecond int64) rate.Limit {
	if bytesPerSecond <= 0 {
		return rate.Inf
	}
	return rate.Limit(bytesPerSecond)
}

// Open returns a stream of the layer. If the digest does not match, the stream ends with a *MismatchError instead of its
// last bytes. The caller must close it.
func (r *Reader) Open(ctx context.Context, from blobs.Source, l Layer) (io.ReadCloser, error) {
	s, err := r.open(ctx, from, l, checkpoint{})
	if err != nil {
		return nil, err
	}
	return s, nil
}

// open returns a stream of the bytes after a checkpoint.
func (r *Reader) open(ctx context.Context, from blobs.Source, l Layer, start checkpoint) (*stream, error) {
	sum, err := resumeHash(l, start.Hash)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", l.Key, err)
	}
	left := l.Size - start.Stored.Size
	source, err := from.Open(ctx, l.Key, start.Stored.Size, left)
	if err != nil {
		return nil, err
	}
	return &stream{ReadCloser: source, ctx: ctx, limiter: r.limiter, key: l.Key, left: left, want: digest.Digest(l.Digest), sum: sum}, nil
}

// resumeHash returns the hash for a layer's digest, in the given state unless that is nil.
func resumeHash(l Layer, state []byte) (hash.Hash, error) {
	want, err := digest.Parse(l.Digest)
	if err != nil {
		return nil, err
	}
	sum := want.Algorithm().Hash()
	if state == nil {
		return sum, nil
	}
	unmarshaler, ok := sum.(encoding.BinaryUnmarshaler)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	return sum, unmarshaler.UnmarshalBinary(state)
}

// stream verifies and paces a layer.
type stream struct {
	io.ReadCloser
	ctx     context.Context
	limiter *rate.Limiter
	key     string
	left    int64
	want    digest.Digest
	sum     hash.Hash
	// failed is true once Read has returned an error other than io.EOF.
	failed bool
}

func (s *stream) Read(p []byte) (int, error) {
	n, err := s.read(p)
	s.failed = s.failed || (err != nil && !errors.Is(err, io.EOF))
	return n, err
}

func (s *stream) read(p []byte) (int, error) {
	p = p[:min(int64(len(p)), s.left, readSize)]
	throttled := max(0, float64(len(p))-s.limiter.Tokens()) / float64(s.limiter.Limit())
	health.Allow(s.ctx, time.Duration(throttled*float64(time.Second)))
	if err := s.limiter.WaitN(s.ctx, len(p)); err != nil {
		return 0, err
	}
	if _, err := io.ReadFull(s.ReadCloser, p); errors.Is(err, io.EOF) {
		return 0, fmt.Errorf("read %s: %w", s.key, io.ErrUnexpectedEOF)
	} else if err != nil {
		return 0, fmt.Errorf("read %s: %w", s.key, err)
	}
	s.sum.Write(p)
	s.left -= int64(len(p))
	if s.left > 0 {
		return len(p), nil
	}
	if computed := digest.NewDigest(s.want.Algorithm(), s.sum); computed != s.want {
		return 0, fmt.Errorf("read %s: %w", s.key, &MismatchError{computed.String()})
	}
	return len(p), io.EOF
}

// Copy writes the layer to w. It returns a *MismatchError if the digest does not match.
func (r *Reader) Copy(ctx context.Context, w io.Writer, from blobs.Source, l Layer) error {
	s, err := r.Open(ctx, from, l)
	if err != nil {
		return err
	}
	defer func() { _ = s.Close() }() // read-only, so the error does not matter
	return blobs.CopyExactly(ctx, w, s, l.Size)
}

// CopyKey stores the layer in another store, under the same key. It returns a *MismatchError, and stores nothing, if the
// digest does not match.
func (r *Reader) CopyKey(ctx context.Context, to blobs.KeyWriter, from blobs.Source, l Layer) error {
	return r.CopyAs(ctx, to, l.Key, from, l)
}

// CopyAs is like CopyKey, but stores the layer under the given key.
func (r *Reader) CopyAs(ctx context.Context, to blobs.KeyWriter, key string, from blobs.Source, l Layer) error {
	err := r.copyOnce(ctx, to, key, from, l)
	existing, mustDelete := errors.AsType[*blobs.OverwriteError](err)
	if !mustDelete {
		return err
	}
	if err := r.Copy(ctx, io.Discard, from, l); err != nil {
		return err
	}
	if err := existing.Delete(ctx); err != nil {
		return err
	}
	return r.copyOnce(ctx, to, key, from, l)
}

func (r *Reader) copyOnce(ctx context.Context, to blobs.KeyWriter, key string, from blobs.Source, l Layer) error {
	if appender, ok := to.(blobs.KeyAppender); ok && r.Resumes(l.Size) {
		return r.copyInSegments(ctx, appender, from, l, Layer{Key: key, Digest: l.Digest, Size: l.Size})
	}
	s, err := r.Open(ctx, from, l)
	if err != nil {
		return err
	}
	defer func() { _ = s.Close() }() // read-only, so the error does not matter
	return to.PutKey(ctx, key, l.Size, s)
}

// Fault is the result of Check.
type Fault int

// The results of Check.
const (
	Intact  Fault = iota
	Missing       // the store has no such key
	Wrong         // the object is too short or has another digest
)

// Check reads the layer and returns its fault. An error means that the layer's state is unknown.
func (r *Reader) Check(ctx context.Context, from blobs.Source, l Layer) (Fault, error) {
	var first, second *MismatchError
	resumed, err := r.verify(ctx, from, l, true)
	switch {
	case err == nil:
		return Intact, nil
	case errors.Is(err, blobs.ErrNotFound):
		return Missing, nil
	case errors.As(err, &first):
		if _, err = r.verify(ctx, from, l, false); err == nil && resumed { // The object may have been repaired since the checkpoint.
			return Intact, nil
		}
		if errors.As(err, &second) && *second == *first {
			return Wrong, nil
		}
		if err == nil || second != nil {
			err = errors.New("its content differs on every read: check the network and any proxy between this node and the store")
		}
		return Intact, err
	case errors.Is(err, blobs.ErrCorrupt): // The driver has compared a checksum of its own.
		if _, err = r.verify(ctx, from, l, false); errors.Is(err, blobs.ErrCorrupt) {
			return Wrong, nil
		}
		return Intact, err
	}
	if size, statErr := from.Stat(ctx, l.Key); statErr == nil && size < l.Size {
		return Wrong, nil
	}
	return Intact, err
}

// IsCopy reports whether an object of the given size counts as a copy of the layer. It reads only an object that is longer than the
// layer. Such an object does not count if it is unreadable, or if the layer's digest is empty.
func (r *Reader) IsCopy(ctx context.Context, from blobs.Source, l Layer, size int64) (bool, error) {
	if size <= l.Size || l.Digest == "" {
		return size == l.Size, nil
	}
	fault, err := r.Check(ctx, from, l)
	if blobs.IsUnreadable(err) {
		return false, nil
	}
	return err == nil && fault == Intact, err
}

// SourceFault returns the fault of a layer whose copy has returned copyErr. It returns Intact if the error has another cause, or
// if that is unknown. It reads the layer again only if the error suggests wrong or missing content, and not after a broken
// connection.
func (r *Reader) SourceFault(ctx context.Context, copyErr error, from blobs.Source, l Layer) Fault {
	switch {
	case copyErr == nil, ctx.Err() != nil, errors.Is(copyErr, blobs.ErrUnavailable):
	case errors.Is(copyErr, blobs.ErrNotFound), errors.Is(copyErr, blobs.ErrCorrupt):
		if fault, err := r.Check(ctx, from, l); err == nil {
			return fault
		}
	default:
		if size, err := from.Stat(ctx, l.Key); err == nil && size < l.Size {
			return Wrong
		}
	}
	return Intact
}
