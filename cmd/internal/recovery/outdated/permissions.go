package outdated

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/gc"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
)

// Ever is the age at which Require accepts any comparison since the node's start.
const Ever = time.Duration(1<<63 - 1)

// locate returns the location with a role. Without one, it returns the first, which is the nearest regional store.
func (g *Guard) locate(role succession.Role) Location {
	all := g.cfg.Locations()
	i := slices.IndexFunc(all, func(l Location) bool { return l.Role == role })
	return all[max(i, 0)]
}

// permission returns what the cluster may do with a location (OUTDATED-2). It repeats a comparison that is older than maxAge.
func (g *Guard) permission(ctx context.Context, l Location, maxAge time.Duration) (p succession.Permission, err error) {
	s := g.refresh(ctx)
	if f := s.findings.of(l); !s.isOutdated() && (!f.Read || time.Since(f.began) >= maxAge) {
		err = g.compare(ctx, depth{readTimeout, maxAge == 0}, l)
		s = g.state.Load()
	}
	if s.isOutdated() {
		return p, s.rejection()
	}
	if err != nil {
		return p, fmt.Errorf("check for a newer state of this cluster: %w", err)
	}
	return s.findings.Stores[l.Name], nil
}

// Require returns nil if the backups in a location are this cluster's. It repeats a comparison that is older than maxAge. A nil
// Guard allows everything.
func (g *Guard) Require(ctx context.Context, role succession.Role, maxAge time.Duration) error {
	if g == nil {
		return nil
	}
	p, err := g.permission(ctx, g.locate(role), maxAge)
	if err == nil && !p.Write && p.Reason != "" {
		return errors.New(p.Reason)
	}
	return err
}

// RequireDelete returns gc.ErrPostponed while another copy may need what would be deleted from the named store. An unknown name
// selects the first store. The caller must also check the ownership marker.
func (g *Guard) RequireDelete(ctx context.Context, name string, kind succession.Deletion) error {
	if g == nil {
		return nil
	}
	all := g.cfg.Locations()
	l := all[max(0, slices.IndexFunc(all, func(l Location) bool { return l.Name == name }))]
	maxAge := recentAge
	if kind == succession.Layers || g.state.Load().findings.Stores[l.Name].Delete < kind {
		maxAge = retryInterval
	}
	p, err := g.permission(ctx, l, maxAge)
	if err == nil && p.Delete < kind && p.Reason != "" {
		return fmt.Errorf("%w, because %s", gc.ErrPostponed, p.Reason)
	}
	return err
}

// checkWrites returns an error while another copy has priority in a location. The replica counts only if withReplica is set.
func (s *state) checkWrites(withReplica bool) error {
	for _, f := range s.findings.all {
		counts := f.Read && (withReplica || f.Role != succession.Replica)
		if p := s.findings.Stores[f.Name]; counts && !p.Write && p.Reason != "" {
			return errors.New(p.Reason)
		}
	}
	return nil
}

// CheckBackups returns an error if another copy writes the backups, or if a restore would select those of another copy.
func (g *Guard) CheckBackups() error {
	s := g.state.Load()
	if s.findings.Guest {
		return errors.New("the backups of a recovered cluster are not verified until it takes ownership")
	}
	for _, f := range s.findings.all {
		if f.archived.Incarnation > s.self.Incarnation {
			return errors.New("the latest backups belong to another copy of this cluster")
		}
	}
	return s.checkWrites(false)
}

// IsGuest reports whether the cluster must not write audit files, because it was recovered and may be a drill. That is assumed
// until the first comparison, because the node may not have applied the recovery yet.
func (g *Guard) IsGuest(ctx context.Context) bool {
	g.awaitFirstComparison(ctx, pushDelay)
	s := g.state.Load()
	return !s.attempted || s.findings.Guest
}

// Archive returns an archive whose writes and deletes first check the decision for the location.
func (g *Guard) Archive(role succession.Role, archive blobs.Archive) GuardedArchive {
	return GuardedArchive{archive, g, role}
}

// GuardedArchive is the result of Guard.Archive.
type GuardedArchive struct {
	blobs.Archive
	guard *Guard
	role  succession.Role
}

// Put implements blobs.Archive.
func (a GuardedArchive) Put(ctx context.Context, name string, body []byte) error {
	if err := a.guard.Require(ctx, a.role, Ever); err != nil {
		return err
	}
	return a.Archive.Put(ctx, name, body)
}

// Delete implements blobs.Archive.
func (a GuardedArchive) Delete(ctx context.Context, names ...string) error {
	if err := a.guard.Require(ctx, a.role, recentAge); err != nil {
		return err
	}
	return a.Archive.Delete(ctx, names...)
}

// IsGuest implements backup.Config.IsGuest.
func (a GuardedArchive) IsGuest() bool { return a.guard.state.Load().findings.Guest }

// Seen implements backup.OtherCopies.
func (a GuardedArchive) Seen() (through uint64, running bool) {
	fs := a.guard.state.Load().findings
	for _, f := range fs.all {
		if len(f.later) == 0 && fs.Stores[f.Name].Write {
			through = max(through, f.ForeignBackups)
		}
		running = running || f.showsRunningCopy()
	}
	return through, running
}

// MaySupersede implements backup.OtherCopies.
func (a GuardedArchive) MaySupersede(ctx context.Context) error {
	if err := a.guard.Require(ctx, a.role, 0); err != nil {
		return err
	}
	if a.guard.state.Load().findings.of(a.guard.locate(succession.Primary)).Owner == succession.Sibling {
		return errors.New("another recovery of this cluster owns the store and its backups: stop one of the two")
	}
	return nil
}
