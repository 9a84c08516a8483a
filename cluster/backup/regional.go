package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/pace"
)

// Region is the archive in one region's store.
type Region struct {
	Name string
	// ID changes when the store is replaced.
	ID      uint64
	Archive blobs.Archive
	// Owns must return nil before objects are deleted (GC-9).
	Owns func(context.Context) error
	// ReadOnly is true if the store is being removed or rejects writes. It then receives objects only if all regions are ReadOnly.
	ReadOnly bool
	// Draining is true if the store is being removed. If only one store remains, its damaged objects are replaced first.
	Draining bool
}

// Regional is a blobs.Archive that keeps each object in every region (BACKUP-9). It writes to all available regions, and reads
// their union. A call succeeds if it succeeds in one region, and Run copies the objects that a region has missed.
type Regional struct {
	// Available returns the regions whose stores respond, nearest first. It must not send a request.
	Available func(context.Context) []Region
	Logger    *slog.Logger
	// CompleteListings makes List fail if any available region fails. A restore would otherwise miss the newest backup.
	CompleteListings bool

	// known holds the regions that Run has last found available. It is nil unless Run is running.
	known atomic.Pointer[[]Region]
	// missed is set when a write has ended that may not have reached every available or known region.
	missed atomic.Bool
	// auditCopied is true if all audit segments of this node are known to be in a second region.
	auditCopied atomic.Bool
	// equal holds the regions that Run has made equal and that have been available since. It may be nil.
	equal atomic.Pointer[[]Region]
	// damaged is the result of Damaged.
	damaged atomic.Bool
	// repaired holds the cursor of replaceDamaged for each draining region. Only Run uses it.
	repaired map[string]string
}

var (
	errNoRegion   = fmt.Errorf("no region's store responds: %w", blobs.ErrUnavailable)
	errRegionGone = fmt.Errorf("the store has stopped responding: %w", blobs.ErrUnavailable)
)

func (r Region) is(other Region) bool {
	return r.Name == other.Name && r.ID == other.ID && r.ReadOnly == other.ReadOnly && r.Draining == other.Draining
}

// writable returns the regions that receive objects.
func writable(regions []Region) []Region {
	if targets := slices.DeleteFunc(slices.Clone(regions), func(r Region) bool { return r.ReadOnly }); len(targets) > 0 {
		return targets
	}
	return regions
}

// call runs fn, and cancels it when the region becomes unavailable, because a request to such a store can hang for minutes.
func (a *Regional) call(ctx context.Context, r Region, fn func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel(nil)
	watcher.Go(func() {
		for pace.Sleep(ctx, pollInterval) {
			if !slices.ContainsFunc(a.Available(ctx), r.is) {
				cancel(errRegionGone)
			}
		}
	})
	if err := fn(ctx); err != nil {
		return fmt.Errorf("region %s: %w", r.Name, cmp.Or(context.Cause(ctx), err))
	}
	return nil
}

// callAll runs fn for the regions concurrently, and returns the errors that are not nil.
func (a *Regional) callAll(ctx context.Context, regions []Region, fn func(context.Context, Region) error) []error {
	errs := make([]error, len(regions))
	var calls sync.WaitGroup
	for i, r := range regions {
		calls.Go(func() {
			errs[i] = a.call(ctx, r, func(ctx context.Context) error { return fn(ctx, r) })
		})
	}
	calls.Wait()
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// Put implements blobs.Archive. The nearest region that accepts writes decides whether the object exists.
func (a *Regional) Put(ctx context.Context, name string, body []byte) error {
	regions := writable(a.Available(ctx))
	isAudit := strings.HasPrefix(name, objectname.AuditPrefix)
	var failed error
	defer func() { // A comparison that starts before the write has ended may not find the object.
		if failed != nil || a.omitsKnownRegion(regions) {
			a.missed.Store(true)
		}
	}()
	for i, r := range regions {
		err := a.call(ctx, r, func(ctx context.Context) error { return r.Archive.Put(ctx, name, body) })
		if errors.Is(err, blobs.ErrExists) { // An interrupted attempt may have written only this region.
			failed = err
			break
		}
		if err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		if isAudit {
			a.putAuditCopies(ctx, r, regions[i+1:], name, body)
		} else {
			a.putCopies(ctx, regions[i+1:], name, body)
		}
		return nil
	}
	if isAudit {
		a.auditCopied.Store(false)
	}
	return cmp.Or(failed, errNoRegion)
}

// omitsKnownRegion reports whether Run regards a region as writable that is not among targets. Run does not poll while it compares,
// so it may not notice a short outage. The region may also have returned during the write, and have been compared too early.
func (a *Regional) omitsKnownRegion(targets []Region) bool {
	known := a.known.Load()
	return known != nil && !containsAll(targets, writable(*known))
}

// putCopies writes an object to further regions, and reports whether any of them has it.
func (a *Regional) putCopies(ctx context.Context, regions []Region, name string, body []byte) bool {
	errs := a.callAll(ctx, regions, func(ctx context.Context, r Region) error {
		_, err := Copier{To: r.Archive}.putCopy(ctx, name, body)
		return err
	})
	if len(errs) > 0 {
		a.missed.Store(true)
	}
	return len(errs) < len(regions)
}

// Get implements blobs.Archive. It returns the nearest copy.
func (a *Regional) Get(ctx context.Context, name string) (body []byte, err error) {
	var failed, missing, unavailable error
	for _, r := range a.Available(ctx) {
		err = a.call(ctx, r, func(ctx context.Context) (err error) {
			body, err = r.Archive.Get(ctx, name)
			return err
		})
		switch {
		case err == nil:
			return body, nil
		case errors.Is(err, blobs.ErrNotFound):
			missing = err
		case errors.Is(err, errRegionGone):
			unavailable = err
		default:
			failed = err
		}
	}
	return nil, cmp.Or(failed, missing, unavailable, errNoRegion)
}

// Delete implements blobs.Archive. An object that remains in a region is listed again, so a later sweep deletes it.
func (a *Regional) Delete(ctx context.Context, names ...string) error {
	regions := a.Available(ctx)
	errs := a.callAll(ctx, regions, func(ctx context.Context, r Region) error {
		if err := r.Owns(ctx); err != nil {
			return err
		}
		return r.Archive.Delete(ctx, names...)
	})
	if len(errs) == len(regions) {
		return cmp.Or(errors.Join(errs...), errNoRegion)
	}
	if len(errs) > 0 {
		a.Logger.WarnContext(ctx, "expired backups or audit records remain in a region until the next sweep", "error", errors.Join(errs...))
	}
	return nil
}

// regionListing is the listing of one region, which a goroutine reads.
type regionListing struct {
	objects chan blobs.Object
	// err is valid once objects is closed.
	err error
	// head is the next object. Its key is empty at the end.
	head blobs.Object
}

func (l *regionListing) fill(ctx context.Context, objects iter.Seq2[blobs.Object, error]) error {
	for o, err := range objects {
		if err != nil {
			return err
		}
		select {
		case l.objects <- o:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// List implements blobs.Archive. It merges the listings of the regions.
func (a *Regional) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var readers sync.WaitGroup
		defer readers.Wait()
		defer cancel()
		var listings []*regionListing
		for _, r := range a.Available(ctx) {
			l := &regionListing{objects: make(chan blobs.Object)}
			listings = append(listings, l)
			readers.Go(func() {
				defer close(l.objects)
				l.err = a.call(ctx, r, func(ctx context.Context) error { return l.fill(ctx, r.Archive.List(ctx, prefix, after)) })
			})
		}
		for o := nextListed(listings, ""); o.Key != ""; o = nextListed(listings, o.Key) {
			if !yield(o, nil) {
				return
			}
		}
		if err := cmp.Or(context.Cause(ctx), a.listingError(listings)); err != nil {
			yield(blobs.Object{}, err)
		}
	}
}

// listingError returns the error of listings that have ended.
func (a *Regional) listingError(listings []*regionListing) (failed error) {
	if len(listings) == 0 {
		return errNoRegion
	}
	for _, l := range listings {
		if l.err == nil && !a.CompleteListings {
			return nil
		}
		failed = errors.Join(failed, l.err)
	}
	if failed != nil && a.CompleteListings {
		return fmt.Errorf("%w; try again, or remove the region from the regions setting", failed)
	}
	return failed
}

// nextListed advances the listings that are at the key last, and returns the lowest object, or the zero value at the end.
func nextListed(listings []*regionListing, last string) (lowest blobs.Object) {
	for _, l := range listings {
		if l.head.Key == last {
			l.head = <-l.objects
		}
		if l.head.Key != "" && (lowest.Key == "" || l.head.Key < lowest.Key) {
			lowest = l.head
		}
	}
	return lowest
}
