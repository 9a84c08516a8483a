package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var (
	errOtherHistory = errors.New("it is from a copy of this cluster, and would overwrite writes that this node may have acknowledged")
	errContinued    = errors.New("this node has run since an earlier recovery, and would lose the writes of that time")
)

// ArchivedSegments yields segments of the archived log: the index before the segment, and its entries without Raft's no-ops.
type ArchivedSegments = iter.Seq2[uint64, []meta.LogEntry]

// replayPlan is the result of comparing a backup with the log.
type replayPlan struct {
	needed bool
	// conflict is the first index at which they differ, or 0. end is the last index before an unapplied recovery.
	conflict, end uint64
}

// planReplay returns an error if the backup that ends at w would overwrite entries that may have been acknowledged.
func (r *Recovery) planReplay(w *metav1.Witness, archived timelines, segments ArchivedSegments) (replayPlan, error) {
	end, continued, err := r.findRecovery()
	contained := w.GetIndex() <= r.Applied || (w.GetIndex() <= end && r.logs.Continues(w))
	if err != nil || contained {
		return replayPlan{}, err
	}
	if continued {
		return replayPlan{}, errContinued
	}
	plan := replayPlan{needed: true, end: end}
	plan.conflict, err = r.findConflict(segments, end)
	if err == nil && plan.conflict == 0 {
		plan.conflict, err = r.findOtherTimeline(archived, min(end, w.GetIndex()))
	}
	if plan.conflict == 0 && w.GetIndex() <= end {
		plan.conflict = w.GetIndex()
	}
	if err != nil || plan.conflict == 0 {
		return plan, err
	}
	var last raft.Log
	log, err := r.summarizeLogThrough(end)
	if err := errors.Join(err, r.logs.GetLog(end, &last)); err != nil {
		return plan, err
	}
	// Raft overwrites only uncommitted entries, and only for another leader with a later term.
	if plan.conflict <= r.Applied || len(voters(log.configuration)) == 1 || w.GetTerm() <= last.Term {
		return plan, errOtherHistory
	}
	return plan, nil
}

// findRecovery returns the last index before the first unapplied recovery, and whether ordinary entries follow that recovery.
func (r *Recovery) findRecovery() (end uint64, continued bool, err error) {
	const entriesPerRecovery = 2
	end = r.LastIndex
	var recoveries uint64
	for index := r.Applied + 1; index <= r.LastIndex; index++ {
		_, entry, err := r.readEntry(index)
		if err != nil {
			return 0, false, err
		}
		if slices.ContainsFunc(entry.GetCommands(), func(c *metav1.Command) bool { return c.GetRaiseIncarnation() != nil }) {
			end = min(end, index-entriesPerRecovery)
			recoveries++
		}
	}
	return end, r.LastIndex > end+recoveries*entriesPerRecovery, nil
}

// findConflict returns the first index up to end at which a segment has other commands than the log, or 0.
func (r *Recovery) findConflict(segments ArchivedSegments, end uint64) (conflict uint64, err error) {
	first, err := r.logs.FirstIndex() // It is not compared, because it may be the stub of a snapshot.
	if err != nil {
		return 0, fmt.Errorf("read first index of the log: %w", err)
	}
	for after, entries := range segments {
		for _, e := range entries {
			for index := max(after, first) + 1; index <= min(e.Index, end); index++ {
				var l raft.Log
				if err := r.logs.GetLog(index, &l); err != nil {
					return 0, fmt.Errorf("read entry %d: %w", index, err)
				}
				var archived []byte
				if index == e.Index {
					archived = e.Data
				}
				switch {
				case bytes.Equal(commandData(&l), archived):
				case l.Term == e.Term: // A term has only one leader.
					return 0, errOtherHistory
				case conflict == 0 || index < conflict:
					conflict = index
				}
			}
			after = e.Index
		}
	}
	return conflict, nil
}

// timelines lists the timelines of a state, oldest first (META-25).
type timelines []*metav1.Timeline

func readTimelines(s *meta.State) (clock *metav1.Clock, all timelines, err error) {
	v := s.View()
	defer v.Close()
	return v.Timelines()
}

// at returns the timeline that has an index, or nil if that is not recorded.
func (all timelines) at(index uint64) *metav1.Timeline {
	for _, t := range slices.Backward(all) {
		if t.GetAfter() < index {
			return t
		}
	}
	return nil
}

// findOtherTimeline returns an applied index, or else the first index up to end, whose entry the backup has from another leader.
// It returns 0 if there is none. Unlike segments, timelines do not expire, and they prove the history of a snapshot.
func (r *Recovery) findOtherTimeline(archived timelines, end uint64) (uint64, error) {
	clock, own, err := readTimelines(r.state)
	if err != nil {
		return 0, err
	}
	term, began := clock.GetTerm(), own.at(clock.GetIndex()).GetWallTime()
	if t := archived.at(clock.GetIndex()); t != nil && t.GetWallTime() != began {
		return clock.GetIndex(), nil
	}
	for index := r.Applied + 1; index <= end; index++ {
		l, entry, err := r.readEntry(index)
		if err != nil {
			return 0, err
		}
		if l.Type != raft.LogCommand {
			continue
		}
		t := archived.at(index)
		isFirst := t != nil && t == archived[0] && t.GetAfter() == index-1 // An upgrade starts a timeline within a term.
		if l.Term != term || (isFirst && len(own) == 0) {
			term, began = l.Term, entry.GetWallTime()
		}
		if t != nil && t.GetWallTime() != began {
			return index, nil
		}
	}
	return 0, nil
}

// readEntry returns an entry of the log with its decoded commands.
func (r *Recovery) readEntry(index uint64) (*raft.Log, *metav1.Entry, error) {
	var l raft.Log
	if err := r.logs.GetLog(index, &l); err != nil {
		return nil, nil, fmt.Errorf("read entry %d: %w", index, err)
	}
	var entry metav1.Entry
	if err := proto.Unmarshal(commandData(&l), &entry); err != nil {
		return nil, nil, fmt.Errorf("decode entry %d: %w", index, err)
	}
	return &l, &entry, nil
}

// commandData returns the encoded commands of an entry, or nil for Raft's internal entries.
func commandData(l *raft.Log) []byte {
	if l.Type != raft.LogCommand {
		return nil
	}
	return l.Data
}
