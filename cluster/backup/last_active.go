package backup

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/pontoon-registry/pontoon/blobs"
)

// activity is the period that the backups of one cluster cover, in Unix nanoseconds.
type activity struct {
	clusterID   string
	first, last int64
}

// LastActive returns the cluster with the most recent state in an archive, or "" if the archive has no complete snapshot.
// concurrent is true if another cluster was running when the backups of that cluster began, as during a drill.
func LastActive(ctx context.Context, archive blobs.Archive) (clusterID string, concurrent bool, err error) {
	all, err := List(ctx, archive, "")
	if err != nil {
		return "", false, err
	}
	snapshots := map[string][]Place{}
	for _, s := range all {
		if s.Complete && !s.IsGuest() {
			clusterID = s.ClusterID
			snapshots[clusterID] = append(snapshots[clusterID], s.Place)
		}
	}
	if len(snapshots) < 2 {
		return clusterID, false, nil
	}
	var periods []activity
	for _, id := range slices.Sorted(maps.Keys(snapshots)) {
		period, err := readActivity(ctx, archive, snapshots[id])
		if err != nil {
			return "", false, err
		}
		periods = append(periods, period)
	}
	latest := slices.MaxFunc(periods, func(a, b activity) int { return cmp.Compare(a.last, b.last) })
	concurrent = slices.ContainsFunc(periods, func(a activity) bool { return a.first < latest.first && latest.first < a.last })
	return latest.clusterID, concurrent, nil
}

// readActivity reads the times from the contents of the objects, because copying a bucket changes their modification times.
func readActivity(ctx context.Context, archive blobs.Archive, snapshots []Place) (a activity, err error) {
	newest := snapshots[len(snapshots)-1]
	a.clusterID = newest.ClusterID
	if a.first, err = readWallTime(ctx, archive, snapshots[0]); err != nil {
		return a, err
	}
	if a.last, err = readWallTime(ctx, archive, newest); err != nil {
		return a, err
	}
	log := OpenLog(archive, newest.ClusterID, newest.Incarnation)
	segments, err := log.Segments(ctx)
	if err != nil || len(segments) == 0 {
		return a, err
	}
	segment, err := log.Read(ctx, segments[len(segments)-1])
	if err != nil {
		return a, err
	}
	a.last = max(a.last, segment.WallTime)
	return a, nil
}

func readWallTime(ctx context.Context, archive blobs.Archive, place Place) (int64, error) {
	s, err := OpenStored(ctx, archive, place)
	if err != nil {
		return 0, err
	}
	return s.Manifest().WallTime, s.Close()
}
