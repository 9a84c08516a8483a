package mem

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Archive implements blobs.Archive within a Store.
type Archive struct{ s *Store }

// Archive returns the store's archive.
func (s *Store) Archive() *Archive { return &Archive{s} }

// Put implements blobs.Archive.
func (a *Archive) Put(ctx context.Context, name string, body []byte) error {
	if err := blobs.ValidateArchived(name, body); err != nil {
		return fmt.Errorf("put: %w", err)
	}
	if ctx.Err() != nil {
		return fmt.Errorf("put %s: %w", name, context.Cause(ctx))
	}
	a.s.mu.Lock()
	defer a.s.mu.Unlock()
	if _, exists := a.s.archived[name]; exists {
		return fmt.Errorf("put %s: %w", name, blobs.ErrExists)
	}
	a.s.archived[name] = object{data: bytes.Clone(body), modified: time.Now()}
	return nil
}

// Get implements blobs.Archive.
func (a *Archive) Get(ctx context.Context, name string) ([]byte, error) {
	if err := blobs.ValidateArchiveName(name); err != nil {
		return nil, fmt.Errorf("get: %w", err)
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("get %s: %w", name, context.Cause(ctx))
	}
	a.s.mu.Lock()
	defer a.s.mu.Unlock()
	o, exists := a.s.archived[name]
	if !exists {
		return nil, fmt.Errorf("get %s: %w", name, blobs.ErrNotFound)
	}
	if len(o.data) > blobs.MaxArchived {
		return nil, fmt.Errorf("get %s: over %d bytes: %w", name, blobs.MaxArchived, blobs.ErrCorrupt)
	}
	return bytes.Clone(o.data), nil
}

// List implements blobs.Archive. It yields a snapshot taken when the iteration starts.
func (a *Archive) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		if ctx.Err() != nil {
			yield(blobs.Object{}, fmt.Errorf("list %q: %w", prefix, context.Cause(ctx)))
			return
		}
		a.s.mu.Lock()
		var all []blobs.Object
		for _, k := range slices.Sorted(maps.Keys(a.s.archived)) {
			if o := a.s.archived[k]; strings.HasPrefix(k, prefix) && k > after {
				all = append(all, blobs.Object{Key: k, Size: int64(len(o.data)), Modified: o.modified})
			}
		}
		a.s.mu.Unlock()
		for _, o := range all {
			if !yield(o, nil) {
				return
			}
		}
	}
}

// Delete implements blobs.Archive.
func (a *Archive) Delete(ctx context.Context, names ...string) error {
	a.s.mu.Lock()
	defer a.s.mu.Unlock()
	var failed []error
	for _, name := range names {
		if err := blobs.ValidateArchiveName(name); err != nil {
			failed = append(failed, fmt.Errorf("delete: %w", err))
			continue
		}
		if ctx.Err() != nil {
			failed = append(failed, fmt.Errorf("delete %s: %w", name, context.Cause(ctx)))
			break
		}
		delete(a.s.archived, name)
	}
	return errors.Join(failed...)
}

// Change replaces an object's content with the result of change, or deletes the object if the result is nil. Tests use it
// to simulate corruption.
func (a *Archive) Change(name string, change func(body []byte) []byte) {
	a.s.mu.Lock()
	defer a.s.mu.Unlock()
	o := a.s.archived[name]
	o.data = change(bytes.Clone(o.data))
	if o.data == nil {
		delete(a.s.archived, name)
		return
	}
	a.s.archived[name] = o
}
