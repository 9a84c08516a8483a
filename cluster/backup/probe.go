package backup

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// Extent identifies the objects that a restore of the newest backup reads.
type Extent struct {
	// Snapshot is the folder of the snapshot, and Size is the size of its objects.
	Snapshot string `json:"snapshot,omitempty"`
	Size     int64  `json:"size,omitempty"`
	// Segment is the log segment at which the next listing starts.
	Segment string `json:"segment,omitempty"`
}

// Probe checks from two short listings that the archive still has the backup last, or a newer one, and that the log continues it
// without a gap up to the index of ExpectThrough. It returns the argument for the next call. With the zero Extent, it lists the
// whole log. It reads no object.
func (l *Log) Probe(ctx context.Context, last Extent) (Extent, error) {
	newest, err := l.newestSnapshot(ctx, strings.TrimSuffix(last.Snapshot, "/"))
	if err != nil {
		return last, err
	}
	next := last
	if newest.Folder != last.Snapshot {
		next.Snapshot, next.Size = newest.Folder, newest.Size
	}
	if newest.Size != next.Size {
		return last, fileError(newest.Folder, ErrAltered, "it has %d bytes, expected %d", newest.Size, next.Size)
	}
	tail, chooser := *l, segmentChooser{at: newest.Index}
	if p, ok := parseName(next.Segment); ok {
		tail.after, tail.through = strings.TrimSuffix(next.Segment, ".zst"), max(l.through, p.Last)
		chooser.at = max(newest.Index, p.First-1)
	}
	chooser.all, err = tail.Segments(ctx)
	if err != nil {
		return last, err
	}
	for _, s := range chooser.all {
		if s.Last <= newest.Index { // The next listing can start here, although the snapshot does not need the segment.
			next.Segment = s.Name
		}
	}
	for chooser.at < tail.through {
		segment, gap := chooser.next()
		if gap != nil || segment == nil {
			return last, fileError(logFolder(l.clusterID, l.incarnation), ErrGap, "entry %d is in no segment", chooser.at+1)
		}
		next.Segment = segment.Name
	}
	return next, nil
}

// newestSnapshot returns the last complete snapshot of the log's incarnation whose name sorts after the given name.
func (l *Log) newestSnapshot(ctx context.Context, after string) (Stored, error) {
	var all []Stored
	for o, err := range l.archive.List(ctx, fullFolder(l.clusterID, l.incarnation), after) {
		if err != nil {
			return Stored{}, fmt.Errorf("list backups: %w", err)
		}
		if p, ok := parseName(o.Key); ok {
			all = addStored(all, p, o)
		}
	}
	for _, s := range slices.Backward(all) {
		if s.Complete {
			return s, nil
		}
	}
	return Stored{}, fmt.Errorf("the latest backup %w", ErrMissing)
}
