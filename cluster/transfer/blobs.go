package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	godigest "github.com/opencontainers/go-digest"
	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/meta"
)

const (
	// pieceSize is the buffer of a blob that travels.
	pieceSize = 256 << 10
	// maxBreaks is how often one blob goes on at once after it broke off.
	maxBreaks = 100
)

// blobsOf makes the Target have the blobs of a manifest. It asks also for those of one that is there: layers get lost. After a
// failure no further blob begins, but those under way arrive, or the next try would fetch them again.
func (j *imageCopy) blobsOf(ctx context.Context, m *manifest) error {
	g, failed := errgroup.WithContext(ctx)
	g.SetLimit(j.config.Parallel)
	for i, d := range slices.Concat(m.facts.Blobs, m.facts.Optional) {
		g.Go(func() error {
			if failed.Err() != nil {
				return context.Cause(failed)
			}
			optional := i >= len(m.facts.Blobs)
			err := j.blob(ctx, d, m.sizes[d], optional)
			// A layer that is not distributable travels if the Source has it, as it may behind an air gap.
			if err == nil || optional && errors.Is(err, ErrIncomplete) {
				return nil
			}
			return fmt.Errorf("copy blob %s: %w", d, err)
		})
	}
	return g.Wait()
}

// blob takes the turn before the slot: a caller that waits must hold no slot.
func (j *imageCopy) blob(ctx context.Context, d meta.Digest, size int64, optional bool) error {
	leave, err := j.turns.take(ctx, d)
	if err != nil {
		return err
	}
	defer leave()
	if err := j.insist(ctx, func() error { return j.provide(ctx, d, size, optional) }); err != nil {
		return err
	}
	j.places.note(d, j.To)
	return nil
}

func (j *imageCopy) provide(ctx context.Context, d meta.Digest, size int64, optional bool) error {
	place := j.places.of(d)
	if has, err := j.config.Target.HasBlob(ctx, j.To, d); has || err != nil || j.config.Dry && place == j.To {
		return err
	}
	mounted, err := j.mount(ctx, d, place)
	switch {
	case err != nil, mounted:
	case !j.config.Dry:
		err = j.send(ctx, d, size)
	case optional: // it would travel only if the Source has it
		var in io.ReadCloser
		if in, err = j.open(ctx, d, 0); err == nil {
			_ = in.Close() // nothing was read
		}
	}
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if mounted {
		j.result.Mounted++
		return nil
	}
	j.result.Blobs++
	j.result.Bytes += size
	return nil
}

// mount takes a refusal for a no: the blob can still be sent.
func (j *imageCopy) mount(ctx context.Context, d meta.Digest, from string) (bool, error) {
	if j.config.Dry {
		return from != "", nil
	}
	if from == j.To {
		from = ""
	}
	mounted, err := j.config.Target.MountBlob(ctx, j.To, d, from)
	if Passing(err) {
		return false, err
	}
	return mounted && err == nil, nil
}

// send opens the Source first, so that a layer which is gone leaves no upload at the Target.
func (j *imageCopy) send(ctx context.Context, d meta.Digest, size int64) error {
	select {
	case j.slots <- struct{}{}:
		defer func() { <-j.slots }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	reading, stop := context.WithCancel(ctx)
	defer stop()
	in, err := j.open(reading, d, 0)
	if err != nil {
		return err
	}
	r, w := io.Pipe()
	var source errgroup.Group
	source.Go(func() error {
		err := j.pump(reading, in, &checked{to: w, digest: d, size: size, sum: algorithm(d).Digester(), sent: j.config.Sent})
		over := reading.Err() != nil || errors.Is(err, io.ErrClosedPipe) // the Target was first to end
		if _ = w.CloseWithError(err); over {                             // it always answers nil
			return nil
		}
		return err
	})
	err = j.config.Target.PutBlob(ctx, j.To, d, size, r)
	stop()
	_ = r.Close() // it always answers nil
	if cause := source.Wait(); cause != nil {
		return cause
	}
	return err
}

func (j *imageCopy) open(ctx context.Context, d meta.Digest, offset int64) (io.ReadCloser, error) {
	in, err := j.config.Source.OpenBlob(ctx, j.From, d, offset)
	if Absent(err) {
		return nil, ErrIncomplete
	}
	return in, err
}

// pump writes a blob, from in and, where that breaks off, from further streams. It closes in.
func (j *imageCopy) pump(ctx context.Context, in io.ReadCloser, out *checked) error {
	buffer := make([]byte, min(out.size, pieceSize-1)+1)
	for breaks := 0; ; breaks++ {
		began := out.offset
		err := j.insist(ctx, func() (err error) {
			if in == nil {
				if in, err = j.open(ctx, out.digest, out.offset); err != nil {
					return err
				}
			}
			err = out.take(in, buffer)
			_ = in.Close() // nothing was written to it
			if in = nil; Passing(err) && out.offset > began && breaks < maxBreaks {
				return errBroke
			}
			return err
		})
		if !errors.Is(err, errBroke) {
			return err
		}
	}
}

// errBroke ends a step that has brought bytes: the next begins at once, with all its patience.
var errBroke = errors.New("interrupted")

// checked passes a blob on, and its last bytes only if the digest is right.
type checked struct {
	to           io.Writer
	digest       meta.Digest
	size, offset int64
	sum          godigest.Digester
	sent         func(int64)
}

// take reads until the blob is whole, or in fails.
func (c *checked) take(in io.Reader, buffer []byte) error {
	for {
		n, err := in.Read(buffer)
		piece := buffer[:n]
		_, _ = c.sum.Hash().Write(piece) // a hash takes all
		c.offset += int64(n)
		switch {
		case c.offset > c.size:
			return fmt.Errorf("%w: got more than the %d bytes that the manifest declares", remote.ErrCorrupt, c.size)
		case c.offset == c.size && c.sum.Digest().String() != c.digest.String():
			return fmt.Errorf("%w: the received content has digest %s", remote.ErrCorrupt, c.sum.Digest())
		case c.offset < c.size && err == io.EOF:
			return fmt.Errorf("%w: got %d bytes, the manifest declares %d", remote.ErrCorrupt, c.offset, c.size)
		}
		if n > 0 {
			if _, err := c.to.Write(piece); err != nil {
				return err
			}
			c.sent(int64(n))
		}
		if c.offset == c.size {
			return nil
		}
		if err != nil {
			return err
		}
	}
}
