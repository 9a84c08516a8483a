package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/internal/objectname"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// compareInterval is how often the regions are compared without a known cause. That finds the failed writes of other nodes.
	compareInterval = time.Hour
)

// Run is the leader job that copies the backups of k and the archived audit log to the regions that lack them. It compares the
// regions at its start, when a region becomes available, after a write that may have missed a region, and every hour. It returns
// when ctx is canceled.
func (a *Regional) Run(ctx context.Context, k *Keeper, keys crypt.Keys) error {
	var due time.Time
	var backoff time.Duration
	var awaited []string // the skipped snapshots for which the comparison is repeated; empty after a failure
	health.Schedule(ctx, time.Time{}, time.Time{})
	a.repaired = map[string]string{}
	a.known.Store(&[]Region{})
	defer a.known.Store(nil)
	defer a.equal.Store(nil)
	defer a.damaged.Store(false)
	for pace.Wait(ctx, pollInterval) {
		regions := a.Available(ctx)
		appeared := !containsAll(*a.known.Load(), regions)
		missed := backoff == 0 && a.missed.Load()
		a.known.Store(&regions)
		if !appeared && !missed && time.Now().Before(due) {
			if backoff == 0 {
				a.equal.Store(&regions)
			}
			continue
		}
		a.equal.Store(nil)
		if missed { // after equal, so that Pending stays true
			a.missed.Store(false)
		}
		if appeared {
			a.damaged.Store(false) // The new region may lack other objects.
		}
		health.Progress(ctx)
		writing, err := a.equalize(ctx, k, keys, regions)
		a.damaged.Store(errors.Is(err, errLatestDamaged))
		if len(awaited) > 0 && !appeared { // Later snapshots are written to all regions, and may follow each other without a pause.
			writing = slices.DeleteFunc(writing, func(id string) bool { return !slices.Contains(awaited, id) })
		}
		awaited = writing
		if err != nil {
			awaited = nil
		}
		if err != nil || len(writing) > 0 {
			backoff = job.Backoff{Initial: retryInitial, Max: retryMax}.Next(backoff)
			due = time.Now().Add(backoff)
		} else {
			backoff, due = 0, time.Now().Add(compareInterval)
		}
		health.Done(ctx, err, due)
	}
	return nil
}

// putAuditCopies is like putCopies, but first gives a second region the earlier segments of this node. The leader does not notice
// that a follower was cut off, so the loss of that follower's region would otherwise leave a gap in its audit log.
func (a *Regional) putAuditCopies(ctx context.Context, from Region, others []Region, name string, body []byte) {
	catchUp := func(to Region) bool {
		err := a.call(ctx, to, func(ctx context.Context) error {
			isEarlier := func(other string) bool { return other != name }
			return Copier{From: from.Archive, To: to.Archive}.CopyMissing(ctx, path.Dir(name)+"/", isEarlier, nil)
		})
		if err != nil {
			a.Logger.WarnContext(ctx, "failed to copy earlier audit records to another region", "error", err)
		}
		return err == nil
	}
	oldestFirst := slices.SortedFunc(slices.Values(others), func(x, y Region) int { return cmp.Compare(x.ID, y.ID) })
	complete := a.auditCopied.Load() || slices.ContainsFunc(oldestFirst, catchUp) // A new store lacks the most.
	copied := a.putCopies(ctx, others, name, body)
	a.auditCopied.Store(complete && copied)
}

// Pending reports whether an available region may lack objects that another has. It is true unless Run is running.
func (a *Regional) Pending(ctx context.Context) bool {
	if a.missed.Load() {
		return true
	}
	equal := a.equal.Load()
	return equal == nil || !containsAll(*equal, a.Available(ctx))
}

// Damaged reports whether copies are pending only because the latest backup is damaged. A verification replaces that backup.
func (a *Regional) Damaged() bool { return a.damaged.Load() }

func containsAll(set, regions []Region) bool {
	return !slices.ContainsFunc(regions, func(r Region) bool { return !slices.ContainsFunc(set, r.is) })
}

// equalize copies the objects that the nearest writable region lacks to it, and then its objects to the others. writing has the
// IDs of the snapshots that it has skipped, because they are still being written.
func (a *Regional) equalize(ctx context.Context, k *Keeper, keys crypt.Keys, regions []Region) (writing []string, err error) {
	if len(regions) < 2 {
		return nil, nil
	}
	s, err := k.readState(ctx, meta.Read{})
	if err != nil {
		return nil, err
	}
	targets := writable(regions)
	hub, others := targets[0], targets[1:]
	var damage atomic.Pointer[error]
	transfer := func(ctx context.Context, from, to Region) error {
		if err := to.Owns(ctx); err != nil { // A damaged copy is deleted.
			return err
		}
		copier := newRegionCopier(from, to, s, keys)
		err := copier.copyNeeded(ctx, s)
		if err == nil && from.Draining && len(others) == 0 {
			a.repaired[from.Name], err = copier.replaceDamaged(ctx, s, a.repaired[from.Name])
		}
		if damaged := copier.checkSkipped(ctx); damaged != nil {
			damage.Store(&damaged)
		}
		return err
	}
	for _, r := range regions {
		if !r.Draining || len(others) > 0 {
			delete(a.repaired, r.Name)
		}
	}
	var errs []error
	for _, r := range slices.DeleteFunc(slices.Clone(regions), hub.is) { // One at a time, so that each object is fetched once.
		errs = append(errs, a.call(ctx, r, func(ctx context.Context) error { return transfer(ctx, r, hub) }))
	}
	errs = append(errs, a.callAll(ctx, others, func(ctx context.Context, r Region) error { return transfer(ctx, hub, r) })...)
	for _, b := range s.rows {
		if b.GetPlace() == PlaceArchive && b.GetState() == metav1.BackupState_BACKUP_STATE_OPEN {
			writing = append(writing, b.ID)
		}
	}
	err = errors.Join(errs...)
	if damaged := damage.Load(); err == nil && damaged != nil {
		err = *damaged
	}
	return writing, err
}

// copyNeeded copies the kept snapshots, their log and the audit log. It skips expired backups, which a region still has after an
// outage. A snapshot may be spread over several regions, so the originals cannot be verified as a whole.
func (c Copier) copyNeeded(ctx context.Context, s *backupState) error {
	isNeeded := s.neededFiles()
	var manifests []string
	err := c.CopyMissing(ctx, Prefix+c.ClusterID+"/", func(name string) bool {
		if !isNeeded(name) {
			return false
		}
		if p, _ := parseName(name); p.File == manifestName { // It marks the snapshot as complete, so it is copied last.
			manifests = append(manifests, name)
			return false
		}
		return true
	}, nil)
	all := func(string) bool { return true }
	for i := 0; i < len(manifests) && err == nil; i++ {
		err = c.CopyMissing(ctx, manifests[i], all, nil)
	}
	return errors.Join(err, c.CopyMissing(ctx, objectname.AuditPrefix, all, nil))
}

// neededFiles returns a test for the files of the kept snapshots and their log.
func (s *backupState) neededFiles() func(name string) bool {
	var oldest uint64
	for _, b := range s.rows {
		p, ok := parseName(b.GetName() + manifestName)
		kept := ok && p.Incarnation == s.incarnation && b.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE
		if kept && (oldest == 0 || p.Index < oldest) {
			oldest = p.Index
		}
	}
	return func(name string) bool {
		p, ok := parseName(name)
		switch {
		case !ok:
			return false
		case p.First > 0:
			return p.Incarnation != s.incarnation || p.Last > oldest
		}
		return !s.isUnneeded(Stored{Place: p}) && s.isRestorable(Stored{Place: p})
	}
}

// OnlyIn counts the files that Run copies, and that no available region has except the named one. It lists the regions, so it also
// works on a follower. It returns 0 for an unavailable region. After an error, the count covers the files that were listed.
func (a *Regional) OnlyIn(ctx context.Context, k *Keeper, region string) (int, error) {
	regions := a.Available(ctx)
	i := slices.IndexFunc(regions, func(r Region) bool { return r.Name == region })
	if i < 0 {
		return 0, nil
	}
	s, err := k.readState(ctx, meta.Read{})
	if err != nil {
		return 0, err
	}
	list := func(r Region, visit func(name string)) error {
		return a.call(ctx, r, func(ctx context.Context) error {
			for _, prefix := range []string{Prefix + s.clusterID + "/", objectname.AuditPrefix} {
				for o, err := range r.Archive.List(ctx, prefix, "") {
					if err != nil {
						return err
					}
					visit(o.Key)
				}
			}
			return nil
		})
	}
	isNeeded, only := s.neededFiles(), map[string]bool{}
	err = list(regions[i], func(name string) {
		if strings.HasPrefix(name, objectname.AuditPrefix) || isNeeded(name) {
			only[name] = true
		}
	})
	for _, r := range regions {
		if r.Name != region && len(only) > 0 {
			err = errors.Join(err, list(r, func(name string) { delete(only, name) }))
		}
	}
	return len(only), err
}

// RepairFrom compares the named region's files with their copies in the oldest other store, and replaces the damaged copies.
// It fails if a file of the latest backup is damaged in both stores, in different ways.
func (a *Regional) RepairFrom(ctx context.Context, k *Keeper, keys crypt.Keys, region string) error {
	regions := slices.SortedFunc(slices.Values(a.Available(ctx)), func(x, y Region) int { return cmp.Compare(x.ID, y.ID) })
	from := slices.IndexFunc(regions, func(r Region) bool { return r.Name == region })
	to := slices.IndexFunc(regions, func(r Region) bool { return r.Name != region && !r.Draining })
	if from < 0 || to < 0 {
		return errRegionGone
	}
	s, err := k.readState(ctx, meta.Read{})
	if err := cmp.Or(err, regions[to].Owns(ctx)); err != nil {
		return err
	}
	copier := newRegionCopier(regions[from], regions[to], s, keys)
	return a.call(ctx, regions[from], func(ctx context.Context) error {
		if _, err := copier.replaceDamaged(ctx, s, ""); err != nil {
			return err
		}
		if err := copier.checkSkipped(ctx); err != nil {
			return fmt.Errorf("%w; %s", err, latestDamagedAdvice)
		}
		return nil
	})
}
