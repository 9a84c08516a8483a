package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/meta"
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
			if err == nil || (optional && errors.Is(err, ErrIncomplete)) {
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
	// An unfinished upload may have left a truncated blob, which only Uploads can detect.
	unfinished := !ic.config.Dry && ic.config.Uploads.has(ctx, ic.To, d)
	has, err := ic.config.Target.HasBlob(ctx, ic.To, d)
	if (has && !unfinished) || err != nil || (ic.config.Dry && location == ic.To) {
		return err
	}
	mounted := false
	if !unfinished {
		mounted, err = ic.mount(ctx, d, location)
	}
	switch {
	case err != nil, mounted:
	case !ic.config.Dry:
		size, err = ic.send(ctx, d, size)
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

// send streams a blob to the Target and returns its size. It opens the Source first, so that a missing layer leaves no
// upload at the Target.
func (ic *imageCopy) send(ctx context.Context, d meta.Digest, declared int64) (size int64, err error) {
	release, err := ic.config.Admit(ctx, declared)
	if err != nil {
		return 0, err
	}
	defer release()
	in, err := ic.newBlobReader(ctx, d, declared)
	if err != nil {
		return 0, err
	}
	defer func() { _ = in.close() }() // A read error matters only if the upload fails.
	switch uploads := ic.config.Uploads; {
	case uploads != nil && in.size >= uploads.minSize:
		err = uploads.put(ctx, ic.To, in)
	case ic.config.Resumer != nil:
		err = ic.config.Resumer.put(ctx, ic.To, in)
	default:
		err = ic.config.Target.PutBlob(ctx, ic.To, d, in.size, in)
	}
	if err != nil {
		err = cmp.Or(in.close(), err)
	}
	return in.size, err
}

func (ic *imageCopy) open(ctx context.Context, d meta.Digest, offset int64) (io.ReadCloser, error) {
	in, err := ic.config.Source.OpenBlob(ctx, ic.From, d, offset)
	if Absent(err) {
		return nil, ErrIncomplete
	}
	return in, err
}
