package outdated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
)

// versionOfResume is the first command version that can resume an outdated cluster.
const versionOfResume = 11

// depth says how a comparison reads its locations.
type depth struct {
	timeout time.Duration
	// thorough reads the end of the backups even if nothing suggests that another copy has written them.
	thorough bool
}

// firstReading is for comparisons for which jobs or an operator wait.
var firstReading, laterReading = depth{firstTimeout, true}, depth{readTimeout, false}

// examine reads and evaluates one location. confirm makes sure that the node has every entry that was committed before.
func (g *Guard) examine(ctx context.Context, d depth, l Location, before finding, confirm bool) (finding, error) {
	readCtx, cancel := context.WithTimeout(ctx, d.timeout)
	defer cancel()
	r, err := g.read(readCtx, l, before, d.thorough || confirm)
	if err != nil {
		return finding{}, err
	}
	if confirm { // A read waits only for acknowledged commands.
		if err := g.proposeAsNode(ctx, backup.Tick()); err != nil {
			return finding{}, fmt.Errorf("%w: %w", errNoQuorum, err)
		}
	}
	own, err := g.readHistory(ctx, meta.Read{})
	if err != nil {
		return finding{}, err
	}
	// A follower does not read the stores regularly. If its leader has missed a takeover, the leader pauses the cluster.
	watching := before.isRecent() || own.system.GetLeader() != g.cfg.Node.ID()
	f := evaluate(l, r, own, before, watching)
	needsOthers := f.Successor.Cause.IsTakeover() || d.thorough || !before.isRecent() || before.othersUnread
	if needsOthers && l.Heads != nil && l.Role != succession.Backups {
		f.addOtherClusters(readCtx, l.Heads, own, before)
	}
	return f, nil
}

// compareOne returns the new finding of a location. After an error, it has the facts of the previous one.
func (g *Guard) compareOne(ctx context.Context, d depth, l Location) finding {
	before := g.state.Load().findings.of(l)
	d.thorough = d.thorough || !before.Read || before.err != nil || before.showsCopy()
	f, err := g.examine(ctx, d, l, before, false)
	if err == nil && f.showsCopy() && !f.showsSameAs(before) {
		f, err = g.examine(ctx, d, l, before, true)
	}
	if err != nil {
		f = before
	}
	f.tried, f.err = time.Now(), err
	if f.Successor.Witnessed && f.witnessed != before.witnessed && g.leads.Load() {
		g.publisherOf(l).recordWitness(ctx, l, f)
	}
	return f
}

// compare reads locations concurrently, stores the new decision, and records a pause. The error is that of the locations that
// could not be compared.
func (g *Guard) compare(ctx context.Context, d depth, locations ...Location) error {
	before := g.refresh(ctx)
	found, errs := make([]finding, len(locations)), make([]error, len(locations))
	var readers sync.WaitGroup
	for i, l := range locations {
		readers.Go(func() {
			found[i] = g.compareOne(ctx, d, l)
			errs[i] = found[i].err
		})
	}
	readers.Wait()
	if err := context.Cause(ctx); err != nil {
		return err
	}
	all := g.cfg.Locations()
	pause := before.findings.with(before.cluster, all, found).Pause
	if pause != "" && !before.isOutdated() && len(locations) < len(all) {
		// Another location may explain the finding, or have a newer state for the advice.
		return g.compare(ctx, depth{max(d.timeout, firstTimeout), true}, all...)
	}
	g.refresh(ctx)
	s := g.update(func(s *state) {
		if s.self == before.self {
			s.findings = s.findings.with(s.cluster, all, found)
			s.compared = s.compared || slices.Contains(errs, nil)
		}
	})
	switch {
	case s.self != before.self: // The findings refer to another incarnation.
		return g.compare(ctx, d, locations...)
	case s.isOutdated():
		return g.recordPause(ctx, s)
	}
	return errors.Join(errs...)
}

// recordPause puts the pause into the replicated state, corrects its cause, or adds that a revocation is missing (OUTDATED-4).
// It records no pause that could not be ended.
func (g *Guard) recordPause(ctx context.Context, s *state) error {
	cause, since := s.findings.Pause, s.since
	if cause == "" {
		cause = succession.NewerMarker
	} else if since.IsZero() {
		since = s.findings.Conflict.Successor.Since
	}
	supported := s.version >= versionOfResume || cause == succession.FailedOver
	if cause.Rank() < s.cause.Rank() {
		cause = s.cause
	}
	expires := !s.lacksRevocation && s.findings.missingRevocation() != 0
	inCopiedStore := s.keepsCopySuffix()
	isRecorded := cause == s.cause && inCopiedStore == s.inCopiedStore && !expires
	if !supported || isRecorded {
		return nil
	}
	age := time.Since(cmp.Or(since, time.Now()))
	if inCopiedStore {
		cause += copySuffix
	}
	if expires || s.lacksRevocation {
		cause += revocationSuffix
	}
	if err := g.proposeAsNode(ctx, meta.PauseOutdated(string(cause), int64(age))); err != nil {
		return fmt.Errorf("record that %s: %w", cause, err)
	}
	g.cfg.Log.ErrorContext(ctx, "paused the cluster, because "+string(cause))
	g.refresh(ctx)
	return nil
}

// findings holds the last finding of each location, and the decision that follows from them. It is immutable.
type findings struct {
	succession.Decision
	all []finding
}

func newFindings(c succession.Cluster, all []finding) *findings {
	var stores []succession.Store
	for _, f := range all {
		stores = append(stores, f.Store)
	}
	return &findings{succession.Decide(c, stores), all}
}

// of returns the finding of a location in its current role.
func (fs *findings) of(l Location) finding {
	for _, f := range fs.all {
		if f.Name == l.Name && f.Role == l.Role {
			return f
		}
	}
	return finding{Store: succession.Store{Name: l.Name, Role: l.Role}}
}

// with returns the findings of the given locations after a comparison.
func (fs *findings) with(c succession.Cluster, locations []Location, found []finding) *findings {
	updates := findings{all: found}
	var all []finding
	for _, l := range locations {
		f, update := fs.of(l), updates.of(l)
		if !update.tried.IsZero() && !update.began.Before(f.began) {
			f = update
		}
		all = append(all, f)
	}
	return newFindings(c, all)
}
