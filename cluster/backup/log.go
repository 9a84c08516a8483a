package backup

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// Log is the archived log of one incarnation of a cluster.
type Log struct {
	archive     blobs.Archive
	clusterID   string
	incarnation uint64
	// after is the name after which segments are listed. Only Follow sets it.
	after string
	// through is an index that the log is known to have reached, or 0.
	through uint64
}

// ExpectThrough records that the log has been archived up to index. Entries then reports an earlier end as a gap.
func (l *Log) ExpectThrough(index uint64) { l.through = index }

// OpenLog returns the archived log of a cluster's incarnation. It performs no I/O.
func OpenLog(archive blobs.Archive, clusterID string, incarnation uint64) *Log {
	return &Log{archive: archive, clusterID: clusterID, incarnation: incarnation}
}

// Listed describes a segment from the listing alone.
type Listed struct {
	Name        string
	First, Last uint64
	Object      blobs.Object
}

// Entry is one entry of the archived log.
type Entry struct {
	meta.LogEntry
	// Chain is the head of the hash chain after this entry (META-9), or nil if none was recorded.
	Chain []byte
}

// Segments lists all segments, ordered by first index and then by last index.
func (l *Log) Segments(ctx context.Context) ([]Listed, error) {
	all, err := l.segmentsIn(ctx, l.archive)
	if err != nil {
		return nil, err
	}
	for _, archive := range copiesOf(l.archive) {
		copied, _ := l.segmentsIn(ctx, archive) // A copy that fails must not prevent a restore.
		all = append(all, copied...)
		slices.SortFunc(all, func(a, b Listed) int { return cmp.Compare(a.Name, b.Name) })
		all = slices.CompactFunc(all, func(a, b Listed) bool { return a.Name == b.Name })
	}
	return all, nil
}

func (l *Log) segmentsIn(ctx context.Context, archive blobs.Archive) ([]Listed, error) {
	var all []Listed
	for o, err := range archive.List(ctx, logFolder(l.clusterID, l.incarnation), l.after) {
		if err != nil {
			return nil, fmt.Errorf("list log: %w", err)
		}
		health.Progress(ctx)
		if p, ok := parseName(o.Key); ok && p.First > 0 {
			all = append(all, Listed{Name: o.Key, First: p.First, Last: p.Last, Object: o})
		}
	}
	return all, nil
}

// Entries yields the entries in the range (from, to] in order. If to is 0, there is no upper limit. Reaching the end of
// the archive is not an error. A damaged segment or a gap (ErrGap) ends the sequence with a FileError.
//
// Entries reads a limited number of segments ahead (BACKUP-4), because reading one day of segments sequentially would
// take half an hour.
func (l *Log) Entries(ctx context.Context, from, to uint64) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		all, err := l.Segments(ctx)
		if err != nil {
			yield(Entry{}, err)
			return
		}
		ahead := readAhead{log: l, chooser: segmentChooser{all: all, at: from}, to: to}
		var stop context.CancelFunc
		ahead.ctx, stop = context.WithCancel(ctx)
		defer ahead.reads.Wait()
		defer stop()
		for {
			s, after, err := ahead.next()
			if at := ahead.chooser.at; s == nil && err == nil && to == 0 && at < l.through {
				err = fileError(logFolder(l.clusterID, l.incarnation), ErrGap, "its last entries, %d to %d, are missing", at+1, l.through)
			}
			if err != nil {
				yield(Entry{}, err)
				return
			}
			if s == nil || !s.entries(after, to, yield) {
				return
			}
		}
	}
}

// segmentChooser chooses segments that together cover a range. Of the segments that continue from the current index, it
// takes the one that reaches farthest, so it never needs a segment whose range others contain.
type segmentChooser struct {
	all []Listed // ordered by first index
	at  uint64
}

// chosenSegment is a segment and the index up to which the preceding segments reach.
type chosenSegment struct {
	Listed
	from uint64
}

// next returns the next segment, nil at the end, or an error at a gap.
func (c *segmentChooser) next() (*chosenSegment, error) {
	var best *Listed
	for len(c.all) > 0 && c.all[0].First <= c.at+1 {
		if s := &c.all[0]; s.Last > c.at && (best == nil || s.Last > best.Last) {
			best = s
		}
		c.all = c.all[1:] // Skipped segments reach no farther than best.
	}
	switch {
	case best != nil:
		out := &chosenSegment{Listed: *best, from: c.at}
		c.at = best.Last
		return out, nil
	case len(c.all) > 0:
		return nil, fmt.Errorf("entries %d to %d are in no segment", c.at+1, c.all[0].First-1)
	}
	return nil, nil
}

// entries yields the segment's entries in the range (from, to]. It returns false if the iteration should stop.
func (s *Segment) entries(from, to uint64, yield func(Entry, error) bool) bool {
	chain, _ := hex.DecodeString(s.Chain) // validated by check
	for _, e := range s.Entries {
		switch {
		case e.Index <= from:
			continue
		case to != 0 && e.Index > to:
			return false
		}
		entry := Entry{LogEntry: e}
		if e.Index == s.Through && len(chain) > 0 {
			entry.Chain = chain
		}
		if !yield(entry, nil) {
			return false
		}
	}
	return true
}

// Read reads a whole segment and checks that its contents match its name.
func (l *Log) Read(ctx context.Context, s Listed) (*Segment, error) {
	return firstIntact(ctx, l.archive, copiesOf(l.archive), func(from blobs.Archive) (*Segment, error) { return l.readFrom(ctx, from, s) })
}

func (l *Log) readFrom(ctx context.Context, archive blobs.Archive, s Listed) (*Segment, error) {
	body, err := archive.Get(ctx, s.Name)
	if errors.Is(err, blobs.ErrNotFound) {
		return nil, &FileError{File: s.Name, Err: ErrMissing}
	}
	if err != nil {
		return nil, readError(s.Name, err)
	}
	out, err := decodeSegment(s.Name, body)
	if err != nil {
		return nil, fmt.Errorf("read log: %w", err)
	}
	if out.ClusterID != l.clusterID || out.Incarnation != l.incarnation {
		mismatch := fileError(s.Name, ErrOtherCluster, "it names cluster %s, incarnation %d", out.ClusterID, out.Incarnation)
		return nil, fmt.Errorf("read log: %w", mismatch)
	}
	if out.After+1 != s.First || out.Through != s.Last {
		return nil, fmt.Errorf("read log: %w", fileError(s.Name, ErrAltered, "it holds entries %d to %d", out.After+1, out.Through))
	}
	return out, nil
}
