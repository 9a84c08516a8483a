package paced

import (
	"bytes"
	"cmp"
	"context"
	"encoding"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

const (
	// DefaultCheckpointBytes is the least distance between the checkpoints of a layer. Smaller layers have none.
	DefaultCheckpointBytes = 256 << 20
	// maxCheckpoints limits how often one layer's checkpoint is written, because that of a copy lists all its parts.
	maxCheckpoints = 64
	// checkpointLife is the age at which a checkpoint is ignored. One that was left behind must not let a much later check skip
	// most of a layer.
	checkpointLife = 7 * 24 * time.Hour
	// discardTimeout limits the removal of an unfinished copy.
	discardTimeout = 10 * time.Second
)

// Checkpoints stores small values that outlast the process. It must be safe for concurrent use.
type Checkpoints interface {
	// Load returns the last value of a name, or nil if there is none or it cannot be read.
	Load(ctx context.Context, name string) []byte
	// Save replaces the value of a name. An empty value deletes it.
	Save(ctx context.Context, name string, value []byte) error
}

// Resuming returns a Reader whose Check, Verify and CopyKey record their progress within large layers, and continue from the
// recorded progress. It shares the rate limit of r. One Checkpoints must be used for only one source and target. distance is the
// least number of bytes between two checkpoints, or 0 for DefaultCheckpointBytes.
func (r *Reader) Resuming(c Checkpoints, distance int64) *Reader {
	return &Reader{limiter: r.limiter, checkpoints: c, distance: cmp.Or(distance, DefaultCheckpointBytes)}
}

// Resumes reports whether a layer of this size gets checkpoints.
func (r *Reader) Resumes(size int64) bool { return r.checkpoints != nil && size > r.distance }

// Verifying reports whether an unfinished Check or Verify of the layer has a checkpoint.
func (r *Reader) Verifying(ctx context.Context, l Layer) bool {
	return r.Resumes(l.Size) && r.load(ctx, verifyName(l), l).Stored.Size > 0
}

func verifyName(l Layer) string { return "verify " + l.Key + " " + l.Digest }
func copyName(l Layer) string   { return "copy " + l.Key + " " + l.Digest }

// segmentLength returns the distance between the checkpoints of a layer.
func (r *Reader) segmentLength(l Layer) int64 { return max(r.distance, l.Size/maxCheckpoints) }

// checkpoint is the progress within a layer. Hash is the state of the hash after Stored.Size bytes. A verification sets no other
// field of Stored.
type checkpoint struct {
	Stored blobs.Progress
	Hash   []byte
	Saved  time.Time
}

// load returns a checkpoint, or the zero value if there is no usable one.
func (r *Reader) load(ctx context.Context, name string, l Layer) (c checkpoint) {
	if gob.NewDecoder(bytes.NewReader(r.checkpoints.Load(ctx, name))).Decode(&c) != nil || c.Stored.Size <= 0 || c.Stored.Size >= l.Size {
		return checkpoint{}
	}
	if time.Since(c.Saved).Abs() >= checkpointLife {
		return checkpoint{}
	}
	if _, err := resumeHash(l, c.Hash); err != nil { // another build of Go may encode the state differently
		return checkpoint{}
	}
	return c
}

// save records the position of s, and reports whether it succeeded. A failure only makes an interruption more expensive.
func (r *Reader) save(ctx context.Context, name string, s *stream, stored blobs.Progress) bool {
	marshaler, ok := s.sum.(encoding.BinaryMarshaler)
	if !ok {
		return false
	}
	state, err := marshaler.MarshalBinary()
	var value bytes.Buffer
	return err == nil &&
		gob.NewEncoder(&value).Encode(checkpoint{stored, state, time.Now()}) == nil &&
		r.checkpoints.Save(ctx, name, value.Bytes()) == nil
}

// forget deletes a checkpoint.
func (r *Reader) forget(ctx context.Context, name string) error {
	if r.checkpoints.Load(ctx, name) == nil {
		return nil
	}
	return r.checkpoints.Save(ctx, name, nil)
}

// Verify reads the layer. It returns a *MismatchError if the digest does not match.
func (r *Reader) Verify(ctx context.Context, from blobs.Source, l Layer) error {
	_, err := r.verify(ctx, from, l, true)
	return err
}

// verify implements Verify. It continues from a checkpoint only if resume is true, and reports whether it did.
func (r *Reader) verify(ctx context.Context, from blobs.Source, l Layer, resume bool) (resumed bool, err error) {
	if !r.Resumes(l.Size) {
		return false, r.Copy(ctx, io.Discard, from, l)
	}
	var start checkpoint
	if resume {
		start = r.load(ctx, verifyName(l), l)
	}
	err = r.verifyFrom(ctx, from, l, start)
	if err == nil || errors.Is(err, blobs.ErrCorrupt) || errors.Is(err, blobs.ErrNotFound) {
		_ = r.forget(ctx, verifyName(l)) // on failure, the next call continues from the checkpoint
	}
	return start.Stored.Size > 0, err
}

func (r *Reader) verifyFrom(ctx context.Context, from blobs.Source, l Layer, start checkpoint) error {
	s, err := r.open(ctx, from, l, start)
	if err != nil {
		return err
	}
	defer func() { _ = s.Close() }() // read-only, so the error does not matter
	for {
		before, length := s.left, r.segmentLength(l)
		if length >= s.left {
			err = blobs.CopyExactly(ctx, io.Discard, s, s.left)
		} else {
			err = blobs.CopyExactly(ctx, io.Discard, io.LimitReader(s, length), length)
		}
		if s.left > 0 && s.left < before && ctx.Err() == nil { // also after an error, so that a retry repeats nothing
			r.save(ctx, verifyName(l), s, blobs.Progress{Size: l.Size - s.left})
		}
		if err != nil || s.left == 0 {
			return err
		}
	}
}

// copyInSegments implements CopyKey for a large layer.
func (r *Reader) copyInSegments(ctx context.Context, to blobs.KeyAppender, from blobs.Source, l, target Layer) error {
	if err := r.forget(ctx, verifyName(target)); err != nil { // it describes the object that is being replaced
		return fmt.Errorf("delete the checkpoint of %s: %w", target.Key, err)
	}
	for start := r.load(ctx, copyName(target), l); ; start = (checkpoint{}) {
		c := segmentedCopy{Reader: r, to: to, target: target, stored: start.Stored, saved: start.Stored.Size > 0}
		err := c.run(ctx, from, l, start)
		interrupted := ctx.Err() != nil || errors.Is(err, blobs.ErrUnavailable) || c.sourceFailed
		if err != nil && interrupted && c.saved && !errors.Is(err, blobs.ErrCorrupt) {
			return err
		}
		c.end(ctx, err)
		if err == nil || interrupted || errors.Is(err, blobs.ErrNoRoom) || start.Stored.Size == 0 {
			return err
		}
		// The target has lost the earlier segments.
	}
}

// segmentedCopy is one attempt to copy a large layer.
type segmentedCopy struct {
	*Reader
	to     blobs.KeyAppender
	target Layer
	// stored describes the durable segments. saved is true if a checkpoint refers to them.
	stored blobs.Progress
	saved  bool
	// sourceFailed is true if the attempt's error came from the source.
	sourceFailed bool
}

func (c *segmentedCopy) run(ctx context.Context, from blobs.Source, l Layer, start checkpoint) error {
	s, err := c.open(ctx, from, l, start)
	c.sourceFailed = err != nil
	if err != nil {
		return err
	}
	defer func() { _ = s.Close() }() // read-only, so the error does not matter
	for {
		p, err := c.to.AppendKey(ctx, blobs.Segment{Key: c.target.Key, Size: l.Size, From: c.stored, Length: c.segmentLength(l)}, s)
		c.sourceFailed = s.failed
		if err != nil || p.Size == l.Size {
			return err
		}
		c.stored = p
		c.saved = c.save(ctx, copyName(c.target), s, p) || c.saved
	}
}

// end deletes the checkpoint, and after an error also the segments.
func (c *segmentedCopy) end(ctx context.Context, err error) {
	_ = c.forget(ctx, copyName(c.target))                    // on failure, the next copy finds the segments missing
	if err != nil && c.stored.Size > 0 && ctx.Err() == nil { // after a cancellation, a checkpoint may have been saved unnoticed
		ctx, cancel := context.WithTimeout(ctx, discardTimeout)
		defer cancel()
		_ = c.to.DiscardKey(ctx, c.target.Key, c.stored) // on failure, they expire
	}
}
