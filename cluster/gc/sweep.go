package gc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// sweeper is the state of the sweep phase, which deletes the keys that are marked for deletion and due (GC-6):
//
//	view ─► raise the ownership marker (GC-9) ─► abort multipart uploads ─► delete ─► remove the rows
//
// If the phase is interrupted between two steps, the key is still marked and is processed again. A key that is due stays
// due, because a backup that starts later cannot need it.
type sweeper struct {
	*cycleRun
	kept *metav1.CycleKept
	// stores are the stores that may have the keys.
	stores []*sweptStore
	// halted is true once the phase no longer deletes keys from the current store. notOwner is true once a store is found not
	// to belong to this cluster.
	halted, notOwner bool
}

// sweptStore keeps the sweeper's state for one store between batches.
type sweptStore struct {
	collector    *Collector
	halted       bool
	failedInARow int
}

func (r *cycleRun) runSweep(ctx context.Context) error {
	at := string(r.loadCursor().Key)
	s := &sweeper{cycleRun: r, kept: &metav1.CycleKept{}}
	if at != "" && r.row.GetKept() != nil {
		s.kept = proto.CloneOf(r.row.GetKept())
	}
	for _, c := range r.perStore(ctx) {
		s.stores = append(s.stores, &sweptStore{collector: c})
	}
	for {
		page, err := r.findCondemned(ctx, at)
		if err != nil {
			return err
		}
		if err := s.sweepPage(ctx, page.rows, page.foreign); err != nil {
			return err
		}
		if page.done {
			if err := s.sweepDecommissioned(ctx); err != nil {
				return err
			}
		}
		r.kept = proto.CloneOf(s.kept)
		if page.done {
			return r.enterPhase(ctx, metav1.CyclePhase_CYCLE_PHASE_ORPHANS)
		}
		at = page.next
		if err := r.checkpointIfDue(ctx, cursor{Key: []byte(at)}); err != nil {
			return err
		}
	}
}

// condemnedPage is a page of keys marked for deletion, as seen by one view.
type condemnedPage struct {
	rows []meta.CondemnedKey
	// next is the position at which to continue, unless done.
	next string
	done bool
	// clock is the cluster time of the view, in nanoseconds.
	clock   int64
	foreign foreignKeys
}

func (c *Collector) findCondemned(ctx context.Context, at string) (p condemnedPage, err error) {
	p.next = at
	bursts := 0
	err = c.scan(ctx, func(v *meta.View) (more bool, err error) {
		bursts++
		if bursts == 1 {
			p.clock = v.ClusterTime()
			if p.foreign, err = loadForeignKeys(v); err != nil {
				return false, err
			}
			p.foreign.noEpochs = c.imported
		}
		rows, next, done, err := v.Condemned(c.cfg.StoreName, p.next, c.limits.page-len(p.rows))
		if err == nil {
			rows, err = c.withoutSharedKeys(v, rows)
		}
		p.rows, p.next, p.done = append(p.rows, rows...), next, done
		return !done && len(p.rows) < c.limits.page && bursts < keyBurstsPerView, err
	})
	return p, err
}

// foreignKeys identifies keys under another cluster's epoch. A restored cluster may mark such keys for deletion, but the
// cluster that wrote them may still be running and need them. They are therefore deleted only after an operator releases
// that epoch. A restore drill thus cannot harm the original cluster, even after it takes ownership of the store.
type foreignKeys struct {
	own       string
	forgotten []string
	// noEpochs is true for an imported store, whose keys have no epochs.
	noEpochs bool
}

func loadForeignKeys(v *meta.View) (f foreignKeys, err error) {
	system, err := v.System()
	if err != nil {
		return f, err
	}
	row, err := v.Collection()
	return foreignKeys{own: system.GetEpoch(), forgotten: row.GetForgotten()}, err
}

func (f foreignKeys) has(key string) bool {
	epoch, _, _ := strings.Cut(key, "/")
	return !f.noEpochs && epoch != f.own && !slices.Contains(f.forgotten, epoch)
}

// sweepPage deletes the keys of a page that are due and counts the others.
func (s *sweeper) sweepPage(ctx context.Context, rows []meta.CondemnedKey, foreign foreignKeys) error {
	var due []meta.CondemnedKey
	for _, row := range rows {
		switch {
		case foreign.has(row.Key):
			s.kept.ForEpoch++
		case row.Stay.Backup != "":
			s.kept.ForBackup++
		case row.Stay.Leftover:
			s.count.LeftoverKeys++
			s.count.LeftoverBytes += row.GetSize()
			continue
		case !row.Stay.IsDue():
			s.kept.ForDelay++
		default:
			due = append(due, row)
			continue
		}
		s.countKept(row)
	}
	for chunk := range slices.Chunk(due, s.batchSize()) {
		if err := s.sweepBatch(ctx, chunk); err != nil {
			return err
		}
	}
	return nil
}

// countKept counts keys that remain in the store for now.
func (s *sweeper) countKept(rows ...meta.CondemnedKey) {
	for _, row := range rows {
		s.kept.Keys++
		s.kept.Bytes += row.GetSize()
	}
}

// sweepBatch deletes a batch of due keys with one call to each store, and removes the rows of the keys that no store has left.
func (s *sweeper) sweepBatch(ctx context.Context, due []meta.CondemnedKey) error {
	deletions := map[string]int{}
	for _, store := range s.stores {
		deleted, err := s.deleteFrom(ctx, store, due)
		if err != nil {
			return err
		}
		for _, key := range deleted {
			deletions[key]++
		}
	}
	if s.notOwner {
		s.kept.ForMark += int64(len(due))
	}
	var gone []string
	for _, row := range due {
		if deletions[row.Key] == len(s.stores) {
			gone = append(gone, row.Key)
		} else {
			s.countKept(row)
		}
	}
	return s.forget(ctx, gone)
}

// deleteFrom deletes due keys from one store, and returns the keys that are certainly deleted.
func (s *sweeper) deleteFrom(ctx context.Context, store *sweptStore, due []meta.CondemnedKey) ([]string, error) {
	if store.halted {
		return nil, nil
	}
	original := s.Collector
	s.Collector, s.halted, s.failedInARow = store.collector, false, store.failedInARow
	defer func() { s.Collector, store.halted, store.failedInARow = original, s.halted, s.failedInARow }()
	if err := s.raiseMarker(ctx, due); err != nil || s.halted {
		return nil, err
	}
	ready, err := s.abortAll(ctx, due)
	if err != nil || s.halted {
		return nil, err
	}
	deleted, err := s.deleteKeys(ctx, ready)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	if err != nil {
		s.recordTrouble("delete keys marked for deletion", err)
	}
	s.halted = s.countFailedDeletes(len(ready), len(deleted), err)
	return deleted, nil
}

// raiseMarker raises the ownership marker to the highest log index of the keys that are about to be deleted (GC-9). If
// that fails, it halts the phase.
func (s *sweeper) raiseMarker(ctx context.Context, due []meta.CondemnedKey) error {
	var highest uint64
	for _, row := range due {
		highest = max(highest, row.GetIndex())
	}
	err := s.raise(ctx, highest)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, ErrNotOwner):
		s.recordTrouble("skip all deletions (`pontoon gc take-ownership` takes ownership of the store)", err)
		s.halted, s.notOwner = true, true
	case errors.Is(err, errCutOff), errors.Is(err, ErrPostponed):
		s.recordTrouble("postpone deletions", err)
		s.halted = true
	case err != nil:
		s.recordTrouble("update the ownership marker", err)
		s.halted = true
	}
	return nil
}

// abortAll aborts the multipart uploads that the metadata records under the keys, because some servers do not list them
// by prefix. It returns the keys that may now be deleted.
func (s *sweeper) abortAll(ctx context.Context, due []meta.CondemnedKey) (ready []string, err error) {
	for _, row := range due {
		err := s.abortForKey(ctx, row)
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case err == nil:
			ready = append(ready, row.Key)
			continue
		}
		s.count.Failed++
		s.recordTrouble("abort a multipart upload", err)
		s.halted = isStoreUnavailable(err)
		if s.halted {
			return nil, nil
		}
	}
	return ready, nil
}

func (s *sweeper) abortForKey(ctx context.Context, row meta.CondemnedKey) error {
	for _, id := range row.GetMultipartIds() {
		if err := s.abortMultipart(ctx, row.Key, id); err != nil {
			return err
		}
		if s.Collector == s.stores[0].collector { // The upload is in only one of the stores.
			s.count.AbortedMultiparts++
		}
	}
	return nil
}

// forget removes the rows of deleted keys. Apply checks again that they were due (GC-6), and counts them.
func (s *sweeper) forget(ctx context.Context, deleted []string) error {
	for batch := range slices.Chunk(deleted, s.limits.keysPerForget) {
		_, err := s.proposeAction(ctx, fmt.Sprintf("remove the records of %d keys from %s", len(batch), batch[0]), &metav1.Command{
			Kind: &metav1.Command_ForgetKeys{ForgetKeys: &metav1.ForgetKeys{
				Store: s.cfg.StoreName, Keys: batch, Cycle: s.row.GetBegun().GetIndex(),
			}}})
		if err != nil {
			return err
		}
	}
	return nil
}
