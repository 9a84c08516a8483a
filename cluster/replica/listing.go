package replica

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// listingTimeout limits the wait for the next object of a listing.
	listingTimeout = time.Minute
	// concurrentStats limits the requests that confirm missing copies.
	concurrentStats = 16
)

// Listing is a store that ListCopies checks.
type Listing struct {
	Store blobs.Store
	// Region is empty unless the store is regional. Only recorded copies count in a regional store, because no others are read.
	Region string
	// Reader verifies the content of the layers that no other store has, if their sizes prove nothing: the scrub has failed to read
	// or repair them, or Damaged is true. If it is nil, only sizes are compared.
	Reader *paced.Reader
	// Damaged is true if the store has failed its verification.
	Damaged bool
	// Needs limits Reader to some layers. It may be nil.
	Needs func(ListedLayer) bool
	// Err is why the store is not checked. ListCopies sets it if the store fails, and counts no further copies there.
	Err error
	// Missing counts the expected layers that are absent or too short, or have the wrong content.
	Missing int64

	// progress, if not nil, records the layers that Reader has verified.
	progress *readProgress
	// recoverMissing, if not nil, is called by dropMissingCopies for a layer that is missing from all its recorded stores.
	recoverMissing func(context.Context, RegionStore, paced.Layer) error

	next func() (blobs.Object, error, bool)
	last blobs.Object
}

// ListedLayer is the result of ListCopies for one layer.
type ListedLayer struct {
	paced.Layer
	// Lost is true if the layer is marked as lost. No store is then expected to have it.
	Lost bool
	// Regions holds the regions that have a recorded copy.
	Regions []string
	// Found counts the listed stores that have the layer.
	Found int

	// lacksRemainingCopies is true if the stores that are not draining have too few recorded copies.
	lacksRemainingCopies bool
	// suspect is true if the scrub has failed to read or repair the layer.
	suspect bool
	// keptFor is the ID of the oldest backup, if the layer is deleted and kept for it.
	keptFor string
}

// ListCopies compares the layers that the local state has under storeName with the keys and sizes in the stores. It calls visit for
// each page of layers, and stops at its first error. Its memory does not depend on the number of intact layers.
func ListCopies(ctx context.Context, ledger meta.Ledger, storeName string, stores []*Listing, visit func([]ListedLayer) error) error {
	read := func(after string) ([]ListedLayer, string, error) { return readLayers(ctx, ledger, storeName, after) }
	return listPages(ctx, ledger, read, stores, visit)
}

// pageReader returns the layers after a key, in key order. next is empty after the last page.
type pageReader func(after string) (page []ListedLayer, next string, err error)

func listPages(ctx context.Context, ledger meta.Ledger, read pageReader, stores []*Listing, visit func([]ListedLayer) error) error {
	suspects, err := readSuspects(ctx, ledger)
	if err != nil {
		return err
	}
	var intact, damaged []*Listing
	for _, s := range stores {
		if s.Damaged {
			damaged = append(damaged, s)
		} else {
			intact = append(intact, s)
		}
		next, stop := iter.Pull2(listWithTimeout(ctx, s.Store))
		defer stop()
		s.next = next
	}
	for after := ""; ; {
		page, next, err := read(after)
		if err != nil {
			return err
		}
		for i, l := range page {
			page[i].suspect = suspects[l.Key]
		}
		for _, s := range slices.Concat(intact, damaged) {
			if s.Err == nil {
				s.Err = s.count(ctx, page)
			}
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := visit(page); err != nil || next == "" {
			return err
		}
		after = next
	}
}

func listWithTimeout(ctx context.Context, store blobs.Store) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		timer := time.AfterFunc(listingTimeout, func() { cancel(context.DeadlineExceeded) })
		defer timer.Stop()
		for o, err := range store.List(ctx, "", "") {
			timer.Stop()
			if !yield(o, err) {
				return
			}
			timer.Reset(listingTimeout)
		}
	}
}

// readSuspects returns the keys of the layers that the scrub has failed to read or repair. They are not marked as lost.
func readSuspects(ctx context.Context, ledger meta.Ledger) (keys map[string]bool, err error) {
	keys = map[string]bool{}
	var after meta.Digest
	for more := true; more && err == nil; {
		err = ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			var findings []*metav1.ScrubFinding
			findings, more, err = v.ScrubFindings(after, pageSize)
			for _, f := range findings {
				after = meta.Digest(f.GetDigest())
				if f.GetFault() == metav1.ScrubFault_SCRUB_FAULT_ERROR {
					keys[f.GetKey()] = true
				}
			}
			return err
		})
	}
	return keys, err
}

// readLayers returns a page of layers in key order. next is empty after the last page.
func readLayers(ctx context.Context, ledger meta.Ledger, storeName, after string) (page []ListedLayer, next string, err error) {
	err = ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		rows, more, err := v.Objects(storeName, "", after, pageSize)
		if more {
			next = rows[len(rows)-1].Key
		}
		stores := v.RegionStores()
		for _, row := range rows {
			d := meta.Digest(row.GetLive().GetDigest())
			if d == "" {
				continue
			}
			blob, err := v.StoredBlob(d)
			if err != nil {
				return err
			}
			l := ListedLayer{Layer: paced.Layer{Key: row.Key, Digest: d.String(), Size: blob.GetSize()}, Lost: blob.GetLost()}
			l.lacksRemainingCopies = stores.LacksRemainingCopies(blob)
			for _, holder := range stores.Holders(blob) {
				l.Regions = append(l.Regions, holder.GetRegion())
			}
			page = append(page, l)
		}
		return err
	})
	return page, next, err
}

// IsExpectedIn reports whether the layer should be in the store of a region. An empty region means a store for all layers.
func (l ListedLayer) IsExpectedIn(region string) bool {
	return !l.Lost && (region == "" || slices.Contains(l.Regions, region))
}

// readerFor returns the reader that must verify a layer, or nil if its size is sufficient.
func (s *Listing) readerFor(l ListedLayer) *paced.Reader {
	if s.Damaged || l.suspect {
		return s.Reader
	}
	return nil
}

// count adds the store's copies to a page.
func (s *Listing) count(ctx context.Context, page []ListedLayer) error {
	missing := make([]bool, len(page))
	stats, ctx := errgroup.WithContext(ctx)
	stats.SetLimit(concurrentStats)
	for i, l := range page {
		if err := s.advance(l.Key); err != nil {
			return errors.Join(err, stats.Wait())
		}
		listed := s.last.Key == l.Key && s.last.Size == l.Size
		switch {
		case !l.IsExpectedIn(s.Region):
		case s.readerFor(l) != nil && l.Found == 0 && (s.Needs == nil || s.Needs(l)):
			stats.Go(func() error {
				health.Progress(ctx)
				fault, err := s.Reader.Check(ctx, s.Store, l.Layer)
				missing[i] = fault != paced.Intact || err != nil
				if !missing[i] && s.progress != nil {
					s.progress.intact.Store(l.Key, true)
				}
				knownToFail := l.suspect && ctx.Err() == nil // Its error says nothing about the rest of the store.
				if knownToFail || blobs.IsUnreadable(err) {
					return nil
				}
				return err
			})
		case !listed: // The listing may be older than the state.
			stats.Go(func() (err error) {
				missing[i], err = isAbsent(ctx, s.Store, l.Layer)
				return err
			})
		}
	}
	if err := stats.Wait(); err != nil {
		return err
	}
	for i, l := range page {
		if missing[i] {
			s.Missing++
		} else if l.IsExpectedIn(s.Region) {
			page[i].Found++
		}
	}
	return nil
}

// advance skips the listed objects that sort before key.
func (s *Listing) advance(key string) error {
	for s.last.Key < key {
		o, err, more := s.next()
		if err != nil {
			return fmt.Errorf("list the layers: %w", err)
		}
		if !more {
			break
		}
		s.last = o
	}
	return nil
}

// isAbsent reports whether a store lacks a copy of the layer. It reads only an object that is too long.
func isAbsent(ctx context.Context, store blobs.Store, l paced.Layer) (bool, error) {
	size, err := storedSize(ctx, store, l.Key)
	if err != nil {
		return false, err
	}
	found, err := unlimited.IsCopy(ctx, store, l, size)
	return err == nil && !found, err
}

// isTooShort reports whether an object is missing or cannot hold the layer. Unlike isAbsent, it needs no digest.
func isTooShort(ctx context.Context, store blobs.Store, l paced.Layer) (bool, error) {
	size, err := storedSize(ctx, store, l.Key)
	return err == nil && size < l.Size, err
}

// storedSize returns the size of an object, or -1 if it is missing.
func storedSize(ctx context.Context, store blobs.Store, key string) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	size, err := store.Stat(ctx, key)
	if errors.Is(err, blobs.ErrNotFound) {
		return -1, nil
	}
	return size, err
}
