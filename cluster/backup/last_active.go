package backup

import (
	"context"
	"maps"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Activity describes the backups of one cluster.
type Activity struct {
	ClusterID string
	// Incarnation is that of the newest snapshot. A restored cluster has a higher one than its source had.
	Incarnation uint64
	// First and Last are the period that the backups cover, in Unix nanoseconds. Err is set if that could not be read.
	First, Last int64
	Err         error
}

// ListActivity describes each cluster that has a complete snapshot in an archive. It reads periods only if there are several.
func ListActivity(ctx context.Context, archive blobs.Archive) (clusters []Activity, _ error) {
	all, err := List(ctx, archive, "")
	if err != nil {
		return nil, err
	}
	snapshots := map[string][]Place{}
	for _, s := range all {
		if s.Complete && !s.IsGuest() {
			snapshots[s.ClusterID] = append(snapshots[s.ClusterID], s.Place)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(snapshots)) {
		places := snapshots[id]
		a := Activity{ClusterID: id, Incarnation: places[len(places)-1].Incarnation}
		if len(snapshots) > 1 {
			a.Err = a.readPeriod(ctx, archive, places[0], places[len(places)-1])
		}
		clusters = append(clusters, a)
	}
	return clusters, nil
}

// readPeriod reads the times from the contents of the objects, because copying a bucket changes their modification times.
func (a *Activity) readPeriod(ctx context.Context, archive blobs.Archive, oldest, newest Place) (err error) {
	if a.First, err = readWallTime(ctx, archive, oldest); err != nil {
		return err
	}
	if a.Last, err = readWallTime(ctx, archive, newest); err != nil {
		return err
	}
	log := OpenLog(archive, newest.ClusterID, newest.Incarnation)
	segments, err := log.Segments(ctx)
	if err != nil || len(segments) == 0 {
		return err
	}
	segment, err := log.Read(ctx, segments[len(segments)-1])
	if err != nil {
		return err
	}
	a.Last = max(a.Last, segment.WallTime)
	return nil
}

func readWallTime(ctx context.Context, archive blobs.Archive, place Place) (int64, error) {
	s, err := OpenStored(ctx, archive, place)
	if err != nil {
		return 0, err
	}
	return s.Manifest().WallTime, s.Close()
}
