package outdated

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/succession"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// versionOfTimelines is the first command version whose state has timelines and the last client change.
	versionOfTimelines = 12
	// scanEntries is the number of log entries in one step of the search for the last client change.
	scanEntries = 256
	// scanBytes limits the entries that the search holds in memory.
	scanBytes = 64 << 10
)

var errNoQuorum = errors.New("the cluster has no quorum")

// ownHistory is the cluster's own history at one index.
type ownHistory struct {
	succession.History
	system *metav1.System
	log    backup.Entries
	// paused is meta.View.Paused, and backupsOff is Config.BackupsOff.
	paused, backupsOff bool
	// revoked and firstRevoked are the values for the head.
	revoked      int64
	firstRevoked []int64
}

func (g *Guard) readHistory(ctx context.Context, read meta.Read) (own ownHistory, err error) {
	err = g.cfg.Node.View(ctx, read, func(v *meta.View) error {
		if v.Stale() && !read.Local {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "this node's state may be stale")
		}
		own, err = historyOf(v)
		return err
	})
	own.log, own.backupsOff = g.cfg.Node, g.cfg.BackupsOff
	switch {
	case err != nil:
		return own, fmt.Errorf("%w: %w", errNoQuorum, err)
	case len(own.Timelines) == 0:
		own.Changed = g.changes.last(own.log, own.Last.Index, backup.DescribeEntry)
	case own.Changed.Index <= own.Timelines[0].Index:
		if earlier := g.changes.last(own.log, own.Timelines[0].Index, backup.DescribeEntry); earlier.Index > own.Changed.Index {
			own.Changed = earlier
		}
	}
	return own, nil
}

// historyOf returns the history that a state records, without a log.
func historyOf(v *meta.View) (own ownHistory, err error) {
	own.paused, _ = v.Paused() // The next call returns the error.
	clock, timelines, err := v.Timelines()
	if err != nil {
		return own, err
	}
	own.Last = succession.Moment{Index: cmp.Or(clock.GetIndex(), v.Index()), Time: clock.GetWallTime()}
	own.Changed = succession.Moment{Index: clock.GetChangedIndex(), Time: clock.GetChangedWallTime()}
	own.revoked = clock.GetRevokedWallTime()
	for _, t := range timelines {
		start := succession.Moment{Index: t.GetAfter(), Time: t.GetWallTime()}
		timeline := succession.Timeline{Moment: start, Previous: t.GetAfterWallTime(), Changed: t.GetChangedIndex()}
		own.Timelines = append(own.Timelines, timeline)
		if first := t.GetFirstRevokedWallTime(); first != 0 {
			own.firstRevoked = append(own.firstRevoked, first)
		}
	}
	own.system, err = v.System()
	return own, err
}

// entryTest returns the wall time of an entry, and whether it is a change that a search looks for.
type entryTest func(meta.LogEntry) (wall int64, isChange bool)

// changeSearch finds the last change of a kind in the log, for the entries whose command version does not record it in the state.
type changeSearch struct {
	mu sync.Mutex
	// found is the last change up to the index searched.
	searched uint64
	found    succession.Moment
}

// last searches backwards from an index. A compacted entry counts as a change. All calls must pass the same test.
func (c *changeSearch) last(log backup.Entries, through uint64, test entryTest) succession.Moment {
	c.mu.Lock()
	defer c.mu.Unlock()
	for end, step := through, uint64(scanEntries); end > c.searched; {
		after := end - min(step, end-c.searched)
		change, err := lastChangeIn(log, after, end, test)
		if err != nil && step > 1 {
			step /= 2
			continue
		}
		if err != nil {
			change.Index = end
		}
		if change.Index != 0 {
			c.found = change
			break
		}
		end = after
	}
	c.searched = max(c.searched, through)
	return c.found
}

func lastChangeIn(log backup.Entries, after, through uint64, test entryTest) (change succession.Moment, err error) {
	for after < through {
		entries, _, err := log.Entries(after, scanBytes)
		if err != nil || len(entries) == 0 {
			return change, err
		}
		for _, e := range entries {
			if wall, isChange := test(e); isChange && e.Index <= through {
				change = succession.Moment{Index: e.Index, Time: wall}
			}
			after = e.Index
		}
	}
	return change, nil
}

// entryFrom returns the first applied entry at or above an index. It is zero if there is none, or if it was compacted.
func (o ownHistory) entryFrom(index uint64) meta.LogEntry {
	entries, _, _ := o.log.Entries(index-1, 1)
	if len(entries) == 0 {
		return meta.LogEntry{}
	}
	return entries[0]
}

func (o ownHistory) isSameIncarnation(p backup.Position) bool {
	return p.Incarnation == o.system.GetIncarnation() && (p.Life == "" || p.Life == o.system.GetLife())
}

// lacks reports whether the log is known to lack an entry of the same incarnation.
func (o ownHistory) lacks(p backup.Position) bool {
	applied, _ := o.log.State()
	if p.Index == 0 || p.Index > applied {
		return p.Index != 0
	}
	entry := o.entryFrom(p.Index)
	wall, _ := backup.DescribeEntry(entry)
	switch {
	case entry.Index == 0:
		return false
	case p.Entry != "":
		return p.Entry != backup.EntryHash(entry)
	}
	return p.WallTime != 0 && wall != 0 && p.WallTime != wall
}

// compareHead returns the branch that a head of the same incarnation describes. See branchAt for ranBeside.
func (o ownHistory) compareHead(h head, ranBeside bool) (_ succession.Branch, diverged bool) {
	haveTimelines := len(o.Timelines) > 0 && len(h.Timelines) > 0
	if o.SharesTimeline(h.History) || (haveTimelines && !o.lacks(h.position())) {
		return succession.Compare(o.History, h.History)
	}
	if o.lacks(backup.Position{Index: h.Changed.Index, WallTime: h.Changed.Time}) {
		return o.branchAt(h.Changed, ranBeside), true
	}
	b := o.branchAt(h.Last, ranBeside)
	b.Theirs = succession.Moment{}
	return b, o.lacks(h.position())
}

// branchAt returns the branch of a copy without a common timeline, which has a change that this log lacks. Changes of this
// cluster count only if they are later. ranBeside is true if this process has compared the store before that change.
func (o ownHistory) branchAt(theirs succession.Moment, ranBeside bool) succession.Branch {
	b := succession.Branch{Theirs: theirs}
	if o.Changed.Index >= theirs.Index || (theirs.Time != 0 && o.Changed.Time > theirs.Time) {
		b.Ours = o.Changed
	}
	reached, _ := backup.DescribeEntry(o.entryFrom(theirs.Index))
	reachedFirst := reached != 0 && reached < theirs.Time
	b.Earlier = !ranBeside && !reachedFirst
	return b
}
