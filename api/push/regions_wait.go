package push

import (
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/await"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxCopyWait limits how long a request waits for second copies. containerd waits 30 seconds for a response header.
	maxCopyWait = 20 * time.Second
	// copyRetryPause is the pause after a failed request for a copy.
	copyRetryPause = 250 * time.Millisecond
	// concurrentCopies limits the copies that one request asks for at a time.
	concurrentCopies = 8
	// deadlineReserve is the time that a wait leaves for the proposal that follows it.
	deadlineReserve = 3 * time.Second
)

// withReserve returns a context that ends deadlineReserve before ctx, but not before half of its time.
func withReserve(ctx context.Context) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return context.WithCancel(ctx)
	}
	return context.WithDeadline(ctx, deadline.Add(-min(deadlineReserve, time.Until(deadline)/2)))
}

// copyState describes the copies of a blob according to this node's state.
type copyState struct {
	blob                *metav1.Blob
	stores              meta.RegionStores
	lacking, unreadable bool
}

func readCopies(ctx context.Context, ledger meta.Ledger, d meta.Digest) (s copyState, err error) {
	err = ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		if s.blob, err = v.BlobLocation(d); err == nil {
			s.stores, s.lacking = v.RegionStores(), v.LacksCopies(s.blob)
			s.unreadable = v.Unreadable(d)
		}
		return err
	})
	return s, err
}

// AwaitCopies waits until a committed blob has the copies that the cluster requires. If that takes too long, the error is
// KIND_UNAVAILABLE, and copying continues.
func (p *Pusher) AwaitCopies(ctx context.Context, d meta.Digest) error {
	if p.cfg.Regions == nil || p.cfg.OneCopy {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, maxCopyWait)
	defer cancel()
	return copyWaiter{p.cfg.Ledger, p.cfg.Regions}.await(ctx, d)
}

// WaitingLedger wraps a ledger for commands that add images without a push, such as promotions. If one is rejected because a layer is
// in only one region, Propose has the layer copied and tries again. regions may be nil.
func WaitingLedger(inner meta.Ledger, regions Regions) meta.Ledger {
	if regions == nil {
		return inner
	}
	return copyWaiter{inner, regions}
}

// copyWaiter waits for second copies.
type copyWaiter struct {
	meta.Ledger
	regions Regions
}

func (w copyWaiter) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	return w.proposeWith(ctx, c, w.Ledger.Propose)
}

// proposeWith calls propose. If the command is rejected for missing copies, it waits for them and tries again.
func (w copyWaiter) proposeWith(ctx context.Context, c *metav1.Command, propose await.Proposer) (*metav1.Result, error) {
	result, err := propose(ctx, c)
	if w.regions == nil || err == nil {
		return result, err
	}
	waitCtx, cancel := withReserve(ctx)
	defer cancel()
	waitCtx, cancel = context.WithTimeout(waitCtx, maxCopyWait)
	defer cancel()
	// A rejection names a limited number of layers, so there may be several rounds.
	var previous []meta.Digest
	for {
		missing := meta.Uncopied(err)
		if len(missing) == 0 || slices.Equal(missing, previous) {
			return result, err
		}
		group, groupCtx := errgroup.WithContext(waitCtx)
		group.SetLimit(concurrentCopies)
		for _, d := range missing {
			group.Go(func() error { return w.await(groupCtx, d) })
		}
		if err := group.Wait(); err != nil {
			return nil, err
		}
		previous, c = missing, proto.CloneOf(c)
		if c.GetEnvelope() != nil {
			c.Envelope.Origin = nil // otherwise the retry would be deduplicated and get the first result
		}
		result, err = propose(ctx, c)
	}
}

// errCopied ends the request for a copy that is no longer needed.
var errCopied = errors.New("the blob has enough copies")

// await asks the regions that lack a blob in turn, until it has enough copies or ctx ends.
func (w copyWaiter) await(ctx context.Context, d meta.Digest) error {
	for turn := 0; ; turn++ {
		state, err := w.checkWaiting(ctx, d)
		if errors.Is(err, errCopied) {
			return nil
		}
		if err != nil {
			return err
		}
		stores := slices.DeleteFunc(targets(ctx, w.regions), func(s RegionStore) bool { return state.stores.Has(state.blob, s.Region) })
		if len(stores) > 0 {
			w.fetch(ctx, stores[turn%len(stores)], d, state.blob)
		}
		if _, err := w.checkWaiting(ctx, d); err == nil {
			select {
			case <-ctx.Done():
			case <-time.After(copyRetryPause):
			}
		}
	}
}

// checkWaiting returns nil while there is a reason to wait for a copy of the blob, and errCopied once it has enough.
func (w copyWaiter) checkWaiting(ctx context.Context, d meta.Digest) (copyState, error) {
	local := context.WithoutCancel(ctx)
	state, err := readCopies(local, w.Ledger, d)
	switch {
	case err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN:
		return state, err
	case err == nil && !state.lacking:
		return state, errCopied
	case err != nil || !w.regions.Reachable(local, state.blob):
		return state, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_COPIES,
			"blob %s: no reachable region has it; push the image again, which uploads the blob", d)
	case ctx.Err() != nil:
		return state, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_COPIES,
			"blob %s: is not in a second region yet; try again later. An administrator can see the stores with `pontoon region list`", d)
	}
	return state, nil
}

// fetch asks one region for a copy. It returns early if another region is faster, or if the source or the target stops responding.
func (w copyWaiter) fetch(ctx context.Context, to RegionStore, d meta.Digest, blob *metav1.Blob) {
	check := func(ctx context.Context) error {
		_, err := w.checkWaiting(ctx, d)
		return errors.Join(err, watchedStore{to, w.regions}.check(ctx))
	}
	// The copier reports its own errors, and the state shows the outcome.
	_, _ = runWhile(ctx, check, func(ctx context.Context) error { return w.regions.Fetch(ctx, to.Region, d, blob) }, nil)
}
