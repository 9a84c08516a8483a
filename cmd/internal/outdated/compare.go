package outdated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Role is the purpose of a location.
type Role int

// The roles. Backups applies only to a backup location outside the primary store.
const (
	Primary Role = iota
	Backups
	Replica
	roles
)

// Location is a store or a backup location.
type Location struct {
	// Check returns an error if the location is known to be unmounted or the wrong one. It may be nil.
	Check func(context.Context) error
	// Archive holds the decrypted backups.
	Archive blobs.Archive
	// Markers holds the ownership markers, and Objects the position. Both are nil for the role Backups.
	Markers, Objects blobs.Objects
}

// record is a backup or a marker that a location has of the cluster. cause applies if the cluster's log lacks its position.
type record struct {
	backup.Position
	role  Role
	cause cause
	// successor is the cluster that owns the location instead of this one, and since is the time of a failover.
	successor string
	since     time.Time
}

// read returns the records in a location.
func (g *Guard) read(ctx context.Context, role Role, l Location, system *metav1.System) (records []record, err error) {
	if l.Check != nil {
		if err := l.Check(ctx); err != nil {
			return nil, err
		}
	}
	archived := record{role: role, cause: newerBackups}
	switch {
	case l.Markers == nil:
	case role == Primary:
		records, err = g.readPrimary(ctx, l, system)
	case role == Replica:
		archived.cause = newerReplica
		records, err = readReplica(ctx, l, system)
	}
	if err != nil || l.Archive == nil {
		return records, err
	}
	own := backup.Position{Incarnation: system.GetIncarnation()}
	own.Index, _ = g.cfg.Node.State()
	archived.Position, err = backup.LastPosition(ctx, l.Archive, system.GetClusterId(), own)
	if role == Primary && !errors.Is(err, blobs.ErrUnavailable) {
		err = context.Cause(ctx) // The credentials of a store without backups need not allow this listing.
	}
	return append(records, archived), err
}

func (g *Guard) readPrimary(ctx context.Context, l Location, system *metav1.System) ([]record, error) {
	p, _, err := readPosition(ctx, l.Objects, system.GetClusterId())
	if err != nil {
		return nil, err
	}
	records := []record{{Position: p, cause: newerMarker}}
	// Without a readable marker, garbage collection deletes nothing and reports that.
	o, _ := owner.MarkIn(l.Markers, g.cfg.Log).Contents(ctx)
	switch {
	case o.Incarnation <= system.GetIncarnation():
	case o.Cluster == system.GetClusterId():
		records = append(records, record{Position: backup.Position{Incarnation: o.Incarnation, Life: o.Life}, cause: newerMarker})
	case system.GetRestored() != nil && !system.GetRestored().GetFailover(): // This cluster may never have owned the store.
	case g.state.Load().compared[Primary].IsZero(): // A cluster that was running is newer than a copy that takes its store.
		records = append(records, record{cause: replaced, successor: o.Cluster})
	}
	return records, nil
}

func readReplica(ctx context.Context, l Location, system *metav1.System) ([]record, error) {
	m, _, err := replica.ReadMarker(ctx, l.Markers)
	failover := m.FailoverFrom(system.GetClusterId())
	switch {
	case errors.Is(err, blobs.ErrNotFound), errors.Is(err, blobs.ErrCorrupt): // The replica's job reports this.
		return nil, nil
	case failover != nil:
		return []record{{role: Replica, cause: failedOver, since: failover.Time}}, nil
	case m.HasPredecessor(system.GetClusterId()):
		return []record{{role: Replica, cause: replaced, successor: m.Owner.Cluster}}, nil
	case m.Owner.Cluster == system.GetClusterId():
		p := backup.Position{Incarnation: m.Owner.Incarnation, Life: m.Owner.Life, Index: m.Log.Index}
		return []record{{Position: p, role: Replica, cause: newerMarker}}, nil
	}
	return nil, err
}

// lacks reports whether this node's log lacks a record that was read before system.
func (g *Guard) lacks(r record, system *metav1.System) bool {
	applied, _ := g.cfg.Node.State()
	switch {
	case r.cause.isTakeover():
		return true
	case r.Incarnation != system.GetIncarnation():
		return r.Incarnation > system.GetIncarnation()
	case r.Index == 0, r.Life != "" && r.Life != system.GetLife():
		return false
	case r.Index > applied:
		return true
	}
	entries, _, err := g.cfg.Node.Entries(r.Index-1, 1)
	if err != nil || len(entries) == 0 {
		return false
	}
	if r.Entry != "" {
		return r.Entry != backup.EntryHash(entries[0])
	}
	// Only the leader writes records of its term, and its jobs have not started yet.
	ownTerm := system.GetLeader() == g.cfg.Node.ID() && entries[0].Term == system.GetTerm() && r.Index > g.startIndex
	return ownTerm && !g.state.Load().attempted
}

// findNewerIn returns the records of a location that the cluster's log lacks.
func (g *Guard) findNewerIn(ctx context.Context, timeout time.Duration, role Role, l Location, system *metav1.System) ([]record, error) {
	readCtx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	records, readErr := g.read(readCtx, role, l, system)
	for confirmed := false; ; confirmed = true {
		current, err := g.system(ctx)
		if err != nil {
			return nil, err
		}
		records = slices.DeleteFunc(records, func(r record) bool { return !g.lacks(r, current) })
		if len(records) == 0 {
			return nil, readErr
		}
		if confirmed || g.state.Load().suspect >= current.GetIncarnation() { // The pause of an earlier incarnation proves nothing.
			g.update(func(s *state) { s.suspect = max(s.suspect, current.GetIncarnation()) })
			return records, nil
		}
		// A read waits only for acknowledged commands. After a no-op of its own, this node has every committed entry.
		err = g.proposeAsNode(ctx, &metav1.Command{Kind: &metav1.Command_TrimEvents{TrimEvents: &metav1.TrimEvents{Limit: 1}}})
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errNoQuorum, err)
		}
	}
}

// findNewer reads the locations concurrently, and returns the records that the cluster's log lacks. The record that decides
// the advice is first. The error is that of the locations that could not be compared.
func (g *Guard) findNewer(ctx context.Context, timeout time.Duration, locations map[Role]Location) ([]record, error) {
	system, err := g.system(ctx)
	if err != nil {
		return nil, err
	}
	var found [roles][]record
	var errs [roles]error
	var readers sync.WaitGroup
	for role, l := range locations {
		readers.Go(func() {
			found[role], errs[role] = g.findNewerIn(ctx, timeout, role, l, system)
			if len(found[role]) == 0 && errs[role] == nil {
				g.update(func(s *state) { s.compared[role] = time.Now() })
			}
		})
	}
	readers.Wait()
	all := slices.Concat(found[:]...)
	slices.SortStableFunc(all, func(a, b record) int { return cmp.Or(b.cause.rank()-a.cause.rank(), b.Compare(a.Position)) })
	return all, errors.Join(errs[:]...)
}

// compare pauses the cluster if one of the locations is newer. It also corrects the cause of an existing pause.
func (g *Guard) compare(ctx context.Context, timeout time.Duration, locations map[Role]Location) error {
	newer, err := g.findNewer(ctx, timeout, locations)
	if all := g.cfg.Locations(); len(newer) > 0 && len(locations) < len(all) {
		return g.compare(ctx, firstTimeout, all) // The advice must name the newest location.
	}
	s := g.refresh(ctx)
	if !s.isOutdated() {
		return err
	}
	first := record{cause: newerMarker}
	if len(newer) > 0 {
		first = newer[0]
	}
	if first.cause == s.cause || first.cause.rank() < s.cause.rank() {
		return nil
	}
	age := time.Since(cmp.Or(s.since, first.since, time.Now()))
	if err := g.proposeAsNode(ctx, meta.PauseOutdated(string(first.cause), int64(age))); err != nil {
		return fmt.Errorf("record that %s: %w", first.cause, err)
	}
	g.cfg.Log.ErrorContext(ctx, "paused the cluster, because "+string(first.cause), "found_index", first.Index, "start_index", g.startIndex)
	g.refresh(ctx)
	return nil
}
