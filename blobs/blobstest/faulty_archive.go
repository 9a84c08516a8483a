package blobstest

import (
	"context"
	"iter"

	"github.com/pontoon-registry/pontoon/blobs"
)

// FaultyArchive wraps an Archive and fails, delays or duplicates selected calls. Its actions are put, get, list and
// delete; the action "any" matches and counts all of them. It is safe for concurrent use.
type FaultyArchive struct {
	archive blobs.Archive
	f       *Faulty
}

// NewFaultyArchive returns a FaultyArchive that wraps archive.
func NewFaultyArchive(archive blobs.Archive, faults ...Fault) *FaultyArchive {
	return &FaultyArchive{archive: archive, f: NewFaulty(nil, faults...)}
}

// Set replaces the faults and resets the call counts.
func (f *FaultyArchive) Set(faults ...Fault) { f.f.Set(faults...) }

// Calls returns the number of calls of action since the last Set.
func (f *FaultyArchive) Calls(action string) int { return f.f.Calls(action) }

func (f *FaultyArchive) do(ctx context.Context, action string, call func() error) error {
	return f.f.do(ctx, "any", func() error { return f.f.do(ctx, action, call) })
}

// Put implements blobs.Archive.
func (f *FaultyArchive) Put(ctx context.Context, name string, body []byte) error {
	return f.do(ctx, "put", func() error { return f.archive.Put(ctx, name, body) })
}

// Get implements blobs.Archive.
func (f *FaultyArchive) Get(ctx context.Context, name string) (body []byte, err error) {
	err = f.do(ctx, "get", func() (err error) { body, err = f.archive.Get(ctx, name); return err })
	if err != nil {
		return nil, err
	}
	return body, nil
}

// List implements blobs.Archive. A fault occurs before the first element.
func (f *FaultyArchive) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		if err := f.do(ctx, "list", func() error { return nil }); err != nil {
			yield(blobs.Object{}, err)
			return
		}
		f.archive.List(ctx, prefix, after)(yield)
	}
}

// Delete implements blobs.Archive.
func (f *FaultyArchive) Delete(ctx context.Context, names ...string) error {
	return f.do(ctx, "delete", func() error { return f.archive.Delete(ctx, names...) })
}
