package proxy

import (
	"context"
	"io"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/blobs/remote"
)

// recordedListCost estimates the memory of a decoded list for each of its compressed bytes.
const recordedListCost = 64

// manifestClient returns a client that reserves the memory for the last manifest that it has read, until release is called. Its calls
// must use the returned context, which is cancelled if the upstream is slow and other requests need the memory.
func (f *fetcher) manifestClient(ctx context.Context) (_ context.Context, _ *remote.Client, release func()) {
	ctx, abort := context.WithCancel(ctx)
	var memory budget.Reservation
	release = func() {
		abort()
		memory.Release()
	}
	return ctx, f.client.WithReadAll(func(in io.Reader) ([]byte, error) {
		memory.Release()
		memory = f.cfg.Memory.LargeManifests.Reserve()
		body, err := io.ReadAll(memory.Reader(ctx, in, abort))
		if err != nil {
			return nil, err
		}
		return body, f.cfg.Memory.GrowForManifest(ctx, &memory, body)
	}), release
}

// listClient is like manifestClient for all pages of a list. An abort between pages is reported only as the cause of the context.
func (f *fetcher) listClient(ctx context.Context) (_ context.Context, _ *remote.Client, release func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	abort := func() { cancel(budget.ErrExhausted) }
	memory := f.cfg.Memory.Listings.Reserve()
	var retained int64
	stop := func() {} // ends the wait for the next page
	release = func() {
		stop()
		cancel(nil)
		memory.Release()
	}
	return ctx, f.client.WithReadAll(func(in io.Reader) ([]byte, error) {
		stop()
		defer func() { stop = memory.AbortIfSlow(abort) }()
		memory.Resize(retained) // the previous page has been parsed
		page, err := io.ReadAll(memory.Reader(ctx, in, abort))
		if err != nil {
			return nil, err
		}
		retained = memory.Size()
		return page, memory.Grow(ctx, budget.JSONCost(page))
	}), release
}
