package proxy

import (
	"context"
	"io"

	"github.com/pontoon-registry/pontoon/api/internal/budget"
	"github.com/pontoon-registry/pontoon/blobs/remote"
)

// recordedListCost estimates the memory of a decoded list for each of its compressed bytes.
const recordedListCost = 64

// manifestClient returns a client that reserves the memory for the last manifest that it has read, until release is called.
func (f *fetcher) manifestClient(ctx context.Context) (_ *remote.Client, release func()) {
	var memory budget.Reservation
	return f.client.WithReadAll(func(in io.Reader) ([]byte, error) {
		memory.Release()
		memory = f.cfg.Memory.LargeManifests.Reserve()
		body, err := io.ReadAll(memory.Reader(ctx, in))
		if err != nil {
			return nil, err
		}
		return body, f.cfg.Memory.GrowForManifest(ctx, &memory, body)
	}), memory.Release
}

// listClient returns a client that reserves the memory for the pages of a list, until release is called.
func (f *fetcher) listClient(ctx context.Context) (_ *remote.Client, release func()) {
	memory := f.cfg.Memory.Listings.Reserve()
	var retained int64
	return f.client.WithReadAll(func(in io.Reader) ([]byte, error) {
		memory.Resize(retained) // the previous page has been parsed
		page, err := io.ReadAll(memory.Reader(ctx, in))
		if err != nil {
			return nil, err
		}
		retained = memory.Size()
		return page, memory.Grow(ctx, budget.JSONCost(page))
	}), memory.Release
}
