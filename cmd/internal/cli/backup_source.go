package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/cmd/verb"
)

// latestSource is the SRC that selects the newest snapshot in the configured backup location.
const latestSource = "latest"

// splitArchivePath splits a path into the root of a backup location and a selector for the part that starts with
// pontoon-backup. If there is no such part, it returns the whole path and false.
func splitArchivePath(p string) (root string, sel backup.Selector, cut bool) {
	e := strings.Split(strings.TrimRight(p, "/"), "/")
	at := slices.Index(e, strings.TrimSuffix(backup.Prefix, "/"))
	if at < 0 {
		return p, sel, false
	}
	root = strings.Join(e[:at], "/")
	if root == "" && strings.HasPrefix(p, "/") {
		root = "/"
	}
	if at+1 < len(e) {
		rest := backup.SplitName(path.Join(e[at+1:]...))
		sel.ClusterID = rest[0]
		if len(rest) > 1 {
			sel.Incarnation, _ = strconv.ParseUint(rest[1], 10, 64) // 0 selects any incarnation
		}
		if len(rest) > 3 {
			sel.Name = path.Join(e[at:]...)
		}
	}
	return root, sel, true
}

// open opens the snapshot from which the target can be reached. The caller must close it.
func (s *snapshotSource) open(ctx context.Context, selection snapshotSelection, to backup.Target) (*backup.Snapshot, error) {
	clusterID := selection.cluster
	if s.directory != nil && s.file == "" {
		newest, err := s.directory.Newest(clusterID)
		if err != nil {
			return nil, err
		}
		s.file = newest.Path
	}
	if s.file != "" {
		return backup.OpenFileWithKeys(s.file, s.keys)
	}
	sel := s.selector
	if clusterID != "" {
		sel.ClusterID = clusterID
	}
	sel.MaxIndex, sel.MaxWallTime, sel.Lineage = to.Index, to.WallTime, true
	sel.IgnoreGuests = selection.ignoreRecovered
	marker := s.readReplicaMarker(ctx)
	if sel.ClusterID == "" && sel.Name == "" {
		sel.ClusterID = s.currentCluster(ctx, marker)
	}
	if sel.ClusterID == "" && sel.Name == "" {
		sel.ClusterID = s.lastActiveCluster(ctx, selection.unattended)
	}
	snap, err := backup.OpenBucket(ctx, s.archive, sel)
	if err == nil {
		expectCopiedLog(snap, marker)
	}
	if errors.Is(err, backup.ErrNoSnapshot) {
		return nil, s.notFoundError(ctx, sel, to)
	}
	return snap, err
}

// notFoundError returns an error that describes which snapshots exist instead.
func (s *snapshotSource) notFoundError(ctx context.Context, sel backup.Selector, to backup.Target) error {
	all, err := backup.List(ctx, s.archive, sel.ClusterID)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(s backup.Stored) bool { return !s.Complete })
	if len(all) == 0 {
		return fmt.Errorf("%w: there is no complete backup", backup.ErrNoSnapshot)
	}
	first, err := backup.OpenStored(ctx, s.archive, all[0].Place)
	if err != nil {
		return err
	}
	defer func() { _ = first.Close() }() // nothing was written
	m := first.Manifest()
	return fmt.Errorf("%w for %s: there are %d, the oldest of index %d, %s, of cluster %s%s", backup.ErrNoSnapshot,
		to, len(all), m.Index, time.Unix(0, m.WallTime).UTC().Format(time.RFC3339), m.ClusterID, s.suggestEarlierClusters(ctx, m))
}

// suggestEarlierClusters names the clusters in the location that may have preceded that of m. It returns "" if there are none.
func (s *snapshotSource) suggestEarlierClusters(ctx context.Context, m *backup.Manifest) string {
	all, _ := backup.List(ctx, s.archive, "") // The caller's error is complete without advice.
	var ids []string
	for _, stored := range all {
		if stored.Complete && !stored.IsGuest() && stored.ClusterID != m.ClusterID && stored.Incarnation < m.Incarnation {
			ids = append(ids, stored.ClusterID)
		}
	}
	if len(ids) == 0 {
		return ""
	}
	return ". For a time before a restore or failover, add --cluster with an earlier cluster: " + strings.Join(slices.Compact(ids), ", ")
}

// parseRestoreTarget parses --to: a log index, a time, a duration before now, or "latest".
func parseRestoreTarget(s string, now time.Time) (backup.Target, error) {
	if s == "" || s == latestSource {
		return backup.Target{}, nil
	}
	if index, err := strconv.ParseUint(s, 10, 64); err == nil && index > 0 {
		return backup.Target{Index: index}, nil
	}
	at, ok := verb.ParseTimeOrAge(s, now, now.Location())
	if ok && !at.Equal(now) && at.Unix() > 0 && at.Before(time.Unix(0, math.MaxInt64)) {
		return backup.Target{WallTime: at.UnixNano()}, nil
	}
	message := fmt.Sprintf("--to: got %q, expected an index such as 48213, "+
		"a time such as 2026-11-26T09:30:00Z, an age such as 10m, or latest", s)
	return backup.Target{}, &usageError{text: message}
}

// openSnapshotSource opens the location that SRC names, without reading a snapshot.
func openSnapshotSource(ctx context.Context, c *config.Config, src string) (*snapshotSource, error) {
	s := &snapshotSource{cfg: c, close: func() error { return nil }}
	var stored storage.StoredBackups
	var err error
	switch {
	case src == latestSource:
		stored, err = storage.OpenBackups(ctx, c)
	case snapshotName.MatchString(src):
		if _, selected, ok := splitArchivePath(src); ok {
			s.selector = selected
		}
		s.selector.Name = src
		stored, err = storage.OpenBackups(ctx, c)
	case bucketDriverOf(src) != "":
		stored, s.selector, err = openBucketSource(ctx, c, src)
	default:
		stored, err = s.openPath(ctx, src)
	}
	if err != nil {
		return nil, withReplicaAdvice(c, src, fmt.Errorf("open %s: %w", src, err))
	}
	if stored.Archive != nil {
		s.archive, s.objects, s.close = stored.Archive, stored.Objects, stored.Close
	}
	return s, nil
}

// bucketDriverOf returns the storage driver that the scheme of a URL selects, or "".
func bucketDriverOf(src string) string {
	scheme, _, isURL := strings.Cut(src, "://")
	if !isURL {
		return ""
	}
	return map[string]string{"s3": "s3", "gs": "gcs", "gcs": "gcs", "azure": "azure"}[scheme]
}

// openBucketSource opens SCHEME://BUCKET/PREFIX. All other settings come from the driver's section in backup, which defaults
// to that in storage.
func openBucketSource(ctx context.Context, c *config.Config, src string) (storage.StoredBackups, backup.Selector, error) {
	u, err := url.Parse(src)
	if err != nil || u.Host == "" {
		scheme, _, _ := strings.Cut(src, "://")
		message := fmt.Sprintf("got %q, expected %s://BUCKET or %[2]s://BUCKET/PREFIX", src, scheme)
		return storage.StoredBackups{}, backup.Selector{}, &usageError{text: message}
	}
	root, sel, _ := splitArchivePath(strings.Trim(u.Path, "/"))
	stored, err := storage.OpenBucketArchive(ctx, c.Backup.Bucket(bucketDriverOf(src)).At(u.Host, root))
	return stored, sel, err
}

// openPath opens a file or a directory, and returns it if it is a backup location. It checks that the path exists, because opening
// a store would create it.
func (s *snapshotSource) openPath(ctx context.Context, src string) (none storage.StoredBackups, _ error) {
	root, sel, _ := splitArchivePath(filepath.ToSlash(src))
	info, err := os.Stat(src)
	if err != nil {
		return none, err
	}
	if !info.IsDir() {
		s.file = src
	}
	if dir, ok := backup.FindDirectory(src); ok {
		if s.directory, err = backup.OpenDirectory(ctx, dir); err == nil {
			s.close = s.directory.Close
		}
		return none, err
	}
	if s.file != "" {
		return none, nil
	}
	s.selector = sel
	return storage.OpenDirectoryArchive(ctx, filepath.FromSlash(cmp.Or(root, ".")))
}

// snapshotSourceHelp explains SRC in the help of the snapshot commands.
const snapshotSourceHelp = "SRC is one of:\n" +
	"  latest                    the newest backup in the configured backup location, and the log that follows it\n" +
	"  NAME                      a backup in that location, as shown by `pontoon backup list`\n" +
	"  s3://BUCKET[/PREFIX]      the newest backup in another bucket; PREFIX is its rootdirectory, other settings are unchanged\n" +
	"  gs://BUCKET[/PREFIX]      the same for Google Cloud Storage, and azure://CONTAINER[/PREFIX] for Azure\n" +
	"  DIRECTORY                 the newest backup in a backup directory, or in one from `pontoon backup save --layers`\n" +
	"  FILE.tar                  a backup that was saved to a file\n" +
	"A bucket or directory can be followed by /pontoon-backup/CLUSTER[/INCARNATION[/full/BACKUP]].\n"

// snapshotSource is a snapshot file, a self-contained backup or a backup location.
type snapshotSource struct {
	cfg *config.Config
	// file is the path of a snapshot file. If it is empty, the snapshots are in directory or archive.
	file string
	// directory is the self-contained backup that the source is or belongs to, or nil.
	directory *backup.Directory
	keys      crypt.Keys
	archive   blobs.Archive
	copies    []blobs.Archive
	objects   blobs.Objects
	selector  backup.Selector
	close     func() error
}

// decryptWith makes s decrypt what it reads.
func (s *snapshotSource) decryptWith(keys crypt.Keys) {
	s.keys = keys
	if s.archive != nil {
		fallback := backup.Fallback{Archive: keys.Archive(s.archive)}
		for _, other := range s.copies {
			fallback.Copies = append(fallback.Copies, keys.Archive(other))
		}
		s.archive = fallback
	}
}

// snapshotName matches a name from `pontoon backup list`: a folder in the backup location, or its last element.
var snapshotName = regexp.MustCompile(`^(pontoon-backup/.*/)?[0-9]{20}-[0-9a-zA-Z]+/?$`)
