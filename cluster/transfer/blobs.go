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
	// bufferSize is the size of the buffer for copying a blob.
	bufferSize = 256 << 10
	// maxResumes limits how often an interrupted blob is resumed without a delay.
	maxResumes = 100
)

// copyBlobs ensures that the Target has the blobs of a manifest. It checks them even if the Target has the manifest,
// because layers can be lost. After a failure it starts no more blobs, but lets those in progress finish, so that a retry
// need not fetch them again.
func (ic *imageCopy) copyBlobs(ctx context.Context, m *manifest) error {
	g, groupCtx := errgroup.WithContext(ctx)
	g.SetLimit(ic.config.Parallel)
	for i, d := range slices.Concat(m.facts.Blobs, m.facts.Optional) {
		g.Go(func() error {
			if groupCtx.Err() != nil {
				return context.Cause(groupCtx)
			}
			optional := i >= len(m.facts.Blobs)
			err := ic.copyBlob(ctx, d, m.sizes[d], optional)
			// A non-distributable layer is copied only if the Source has it, as it may in an air-gapped network.
			if err == nil || optional && errors.Is(err, ErrIncomplete) {
				return nil
			}
			return fmt.Errorf("copy blob %s: %w", d, err)
		})
	}
	return g.Wait()
}

// copyBlob locks the digest before it takes a concurrency slot, so that a waiting caller holds no slot.
func (ic *imageCopy) copyBlob(ctx context.Context, d meta.Digest, size int64, optional bool) error {
	unlock, err := ic.locks.lock(ctx, d)
	if err != nil {
		return err
	}
	defer unlock()
	if err := ic.retry(ctx, func() error { return ic.ensureBlob(ctx, d, size, optional) }); err != nil {
		return err
	}
	ic.locations.set(d, ic.To)
	return nil
}

func (ic *imageCopy) ensureBlob(ctx context.Context, d meta.Digest, size int64, optional bool) error {
	location := ic.locations.get(d)
	if has, err := ic.config.Target.HasBlob(ctx, ic.To, d); has || err != nil || ic.config.Dry && location == ic.To {
		return err
	}
	mounted, err := ic.mount(ctx, d, location)
	switch {
	case err != nil, mounted:
	case !ic.config.Dry:
		err = ic.send(ctx, d, size)
	case optional: // It would be copied only if the Source has it.
		var in io.ReadCloser
		if in, err = ic.open(ctx, d, 0); err == nil {
			_ = in.Close() // Nothing was read.
		}
	}
	if err != nil {
		return err
	}
	ic.mu.Lock()
	defer ic.mu.Unlock()
	if mounted {
		ic.result.Mounted++
		return nil
	}
	ic.result.Blobs++
	ic.result.Bytes += size
	return nil
}

// mount tries to mount a blob. A permanent error counts as not mounted, because the blob can still be uploaded.
func (ic *imageCopy) mount(ctx context.Context, d meta.Digest, from string) (bool, error) {
	if ic.config.Dry {
		return from != "", nil
	}
	if from == ic.To {
		from = ""
	}
	mounted, err := ic.config.Target.MountBlob(ctx, ic.To, d, from)
	if Passing(err) {
		return false, err
	}
	return mounted && err == nil, nil
}

// send streams a blob to the Target. It opens the Source first, so that a missing layer leaves no upload at the Target.
func (ic *imageCopy) send(ctx context.Context, d meta.Digest, size int64) error {
	select {
	case ic.slots <- struct{}{}:
		defer func() { <-ic.slots }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	reading, stop := context.WithCancel(ctx)
	defer stop()
	in, err := ic.open(reading, d, 0)
	if err != nil {
		return err
	}
	r, w := io.Pipe()
	var source errgroup.Group
	source.Go(func() error {
		err := ic.stream(reading, in, &blobVerifier{to: w, digest: d, size: size, sum: algorithm(d).Digester(), sent: ic.config.Sent})
		targetStopped := reading.Err() != nil || errors.Is(err, io.ErrClosedPipe) // The Target stopped first.
		if _ = w.CloseWithError(err); targetStopped {                             // always returns nil
			return nil
		}
		return err
	})
	err = ic.config.Target.PutBlob(ctx, ic.To, d, size, r)
	stop()
	_ = r.Close() // always returns nil
	if cause := source.Wait(); cause != nil {
		return cause
	}
	return err
}

func (ic *imageCopy) open(ctx context.Context, d meta.Digest, offset int64) (io.ReadCloser, error) {
	in, err := ic.config.Source.OpenBlob(ctx, ic.From, d, offset)
	if Absent(err) {
		return nil, ErrIncomplete
	}
	return in, err
}

// stream copies a blob from in to out, and reopens it at the current offset after an interruption. It closes in.
func (ic *imageCopy) stream(ctx context.Context, in io.ReadCloser, out *blobVerifier) error {
	buffer := make([]byte, min(out.size, bufferSize-1)+1)
	for resumes := 0; ; resumes++ {
		began := out.offset
		err := ic.retry(ctx, func() (err error) {
			if in == nil {
				if in, err = ic.open(ctx, out.digest, out.offset); err != nil {
					return err
				}
			}
			err = out.copyFrom(in, buffer)
			_ = in.Close() // read-only, so the error does not matter
			if in = nil; Passing(err) && out.offset > began && resumes < maxResumes {
				return errInterrupted
			}
			return err
		})
		if !errors.Is(err, errInterrupted) {
			return err
		}
	}
}

// errInterrupted ends an attempt that made progress. The next attempt starts immediately, with a new retry timeout.
var errInterrupted = errors.New("interrupted")

// blobVerifier forwards a blob, and forwards its last bytes only if the digest matches.
type blobVerifier struct {
	to           io.Writer
	digest       meta.Digest
	size, offset int64
	sum          godigest.Digester
	sent         func(int64)
}

// copyFrom reads from in until the blob is complete or in fails.
func (c *blobVerifier) copyFrom(in io.Reader, buffer []byte) error {
	for {
		n, err := in.Read(buffer)
		piece := buffer[:n]
		_, _ = c.sum.Hash().Write(piece) // never fails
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
