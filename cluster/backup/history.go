package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxNewerSegments limits the segments beyond the caller's index that LastPosition lists.
const maxNewerSegments = 5000

// Position identifies an entry of a cluster's log. It is stored as JSON, so fields may only be added.
type Position struct {
	Incarnation uint64 `json:"incarnation"`
	// Life is empty in the first incarnation, and if it is unknown.
	Life  string `json:"life,omitempty"`
	Index uint64 `json:"index"`
	// Entry is the entry's EntryHash, or empty if that is unknown.
	Entry string `json:"entry,omitempty"`
	// WallTime is the time of the last entry with commands up to Index, or 0 if that is unknown.
	WallTime int64 `json:"wall_time,omitempty"`
	// ChangedIndex and ChangedWallTime identify the last client change in the log segment that ends at Index, if it has one.
	ChangedIndex    uint64 `json:"-"`
	ChangedWallTime int64  `json:"-"`
}

// Compare orders positions by incarnation and index.
func (p Position) Compare(o Position) int {
	return cmp.Or(cmp.Compare(p.Incarnation, o.Incarnation), cmp.Compare(p.Index, o.Index))
}

// EntryHash returns a value that differs between the entries that two copies of a cluster have logged at one index.
func EntryHash(e meta.LogEntry) string {
	return fmt.Sprintf("%d-%d-%x", e.Index, e.Term, sha256.Sum256(e.Data))
}

// DescribeEntry returns the wall time of an entry, or 0 if it has no commands, and whether it has a client change.
func DescribeEntry(e meta.LogEntry) (wall int64, isChange bool) {
	var entry metav1.Entry
	if proto.Unmarshal(e.Data, &entry) != nil {
		return 0, true
	}
	return entry.GetWallTime(), slices.ContainsFunc(entry.GetCommands(), meta.IsClientChange)
}

// OnlyTicks reports whether all entries are clock ticks or internal to Raft.
func OnlyTicks(entries []meta.LogEntry) bool {
	_, idle := summarizeEntries(entries)
	return idle
}

// LastPosition returns the end of a cluster's backups, or the zero value if there are none. own is the caller's position.
// Earlier incarnations are ignored, and a log that ends far beyond own is not listed to its end. For an object that is
// damaged or cannot be decrypted, the position comes from its name.
func LastPosition(ctx context.Context, archive blobs.Archive, clusterID string, own Position) (Position, error) {
	all, err := List(ctx, archive, clusterID)
	if err != nil {
		return Position{}, err
	}
	snapshot := Place{Incarnation: own.Incarnation}
	for _, s := range all {
		if s.Complete && s.Incarnation >= own.Incarnation {
			snapshot = s.Place
		}
	}
	log := OpenLog(archive, clusterID, snapshot.Incarnation)
	segment, err := log.lastSegment(ctx, own.Index)
	p := Position{Incarnation: snapshot.Incarnation, Index: max(snapshot.Index, segment.Last)}
	if err != nil || p.Index == 0 {
		return Position{}, err
	}
	if segment.Last == p.Index {
		err = p.readSegment(ctx, log, segment)
	} else {
		err = p.readManifest(ctx, archive, snapshot)
	}
	if errors.Is(err, blobs.ErrUnavailable) {
		return Position{}, err
	}
	return p, context.Cause(ctx)
}

func (p *Position) readSegment(ctx context.Context, log *Log, listed Listed) error {
	s, err := log.Read(ctx, listed)
	if err != nil {
		return err
	}
	p.Life = s.Life
	for _, e := range s.Entries {
		wall, isChange := DescribeEntry(e)
		p.WallTime = cmp.Or(wall, p.WallTime)
		if isChange {
			p.ChangedIndex, p.ChangedWallTime = e.Index, wall
		}
	}
	if n := len(s.Entries); n > 0 && s.Entries[n-1].Index == p.Index {
		p.Entry = EntryHash(s.Entries[n-1])
	}
	return nil
}

func (p *Position) readManifest(ctx context.Context, archive blobs.Archive, place Place) error {
	s, err := OpenStored(ctx, archive, place)
	if err != nil {
		return err
	}
	p.Life, p.WallTime = s.Manifest().Life, s.Manifest().WallTime
	return s.Close()
}

// lastSegment returns the segment that reaches farthest, or the zero value. It searches backwards from the index near, because
// a week's log has too many segments to list at each start.
func (l *Log) lastSegment(ctx context.Context, near uint64) (last Listed, err error) {
	prefix := logFolder(l.clusterID, l.incarnation)
	for window := uint64(512); ; window *= 16 {
		from, newer := near-min(near, window), 0
		for o, err := range l.archive.List(ctx, prefix, prefix+segmentName(from, 0)) {
			if err != nil {
				return Listed{}, fmt.Errorf("list log: %w", err)
			}
			p, ok := parseName(o.Key)
			if ok && p.Last > last.Last {
				last = Listed{Name: o.Key, First: p.First, Last: p.Last, Object: o}
			}
			if p.First > near {
				newer++
			}
			if newer == maxNewerSegments {
				break
			}
		}
		if last.Last > 0 || from == 0 {
			return last, nil
		}
	}
}
