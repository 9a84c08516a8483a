package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Selector selects a snapshot in an archive: the latest complete snapshot that matches all non-zero fields.
type Selector struct {
	// ClusterID may be empty if only one cluster has matching snapshots.
	ClusterID string
	// Name is the snapshot's folder, as in Stored, or the last element of the folder.
	Name string
	// Incarnation selects one incarnation of the cluster. By default, the highest with a snapshot is used.
	Incarnation uint64
	// MaxIndex and MaxWallTime (Unix nanoseconds) are upper limits for the snapshot's state. Zero means no limit.
	MaxIndex    uint64
	MaxWallTime int64
	// Lineage extends ClusterID to the snapshots of ListLineage.
	Lineage bool
	// IgnoreGuests omits the guests that have not taken ownership from the lineage.
	IgnoreGuests bool
}

// Stored describes a snapshot in an archive from the listing alone, without reading its manifest.
type Stored struct {
	Place
	// Complete is true if the snapshot has a manifest, in any copy of a Fallback.
	Complete bool
	// Size and Objects are the total size and the number of its objects.
	Size    int64
	Objects int
}

// List returns the snapshots in an archive, ordered by cluster, incarnation and index. A non-empty clusterID restricts it
// to that cluster.
func List(ctx context.Context, archive blobs.Archive, clusterID string) ([]Stored, error) {
	prefix := Prefix
	if clusterID != "" {
		prefix += clusterID + "/"
	}
	var all []Stored
	for after, more := "", true; more; {
		more = false
		for o, err := range archive.List(ctx, prefix, after) {
			if err != nil {
				return nil, fmt.Errorf("list backups: %w", err)
			}
			p, ok := parseName(o.Key)
			if ok && p.First > 0 {
				// Skip the many objects of the log. A tilde sorts after digits and dots.
				after, more = logFolder(p.ClusterID, p.Incarnation)+"~", true
				break
			}
			if ok {
				all = addStored(all, p, o)
			}
		}
	}
	for i, s := range all {
		all[i].Complete = s.Complete || slices.ContainsFunc(copiesOf(archive), func(other blobs.Archive) bool {
			_, err := other.Get(ctx, s.Folder+manifestName)
			return err == nil
		})
	}
	return all, nil
}

func addStored(all []Stored, p Place, o blobs.Object) []Stored {
	if n := len(all); n == 0 || all[n-1].Folder != p.Folder {
		all = append(all, Stored{Place: p})
	}
	last := &all[len(all)-1]
	last.Size += o.Size
	last.Objects++
	last.Complete = last.Complete || p.File == manifestName
	last.File = ""
	return all
}

// OpenBucket opens the snapshot that sel selects, with the log of the same incarnation. The caller must close it.
func OpenBucket(ctx context.Context, archive blobs.Archive, sel Selector) (*Snapshot, error) {
	all, err := sel.list(ctx, archive)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(s Stored) bool {
		named := sel.Name == "" || strings.TrimSuffix(s.Folder, "/") == strings.TrimSuffix(sel.Name, "/") ||
			strings.HasSuffix(strings.TrimSuffix(s.Folder, "/"), "/"+strings.Trim(sel.Name, "/"))
		otherIncarnation := sel.Incarnation != 0 && s.Incarnation != sel.Incarnation
		tooNew := sel.MaxIndex != 0 && s.Index > sel.MaxIndex
		return !s.Complete || !named || otherIncarnation || tooNew
	})
	if err := checkSingleCluster(all); err != nil {
		return nil, err
	}
	for i, s := range slices.Backward(all) {
		snap, err := OpenStored(ctx, archive, s.Place)
		if err != nil {
			return nil, err // Never fall back to an older snapshot silently; it can be selected by name.
		}
		m := snap.Manifest()
		if sel.MaxWallTime == 0 || (m.WallTime <= sel.MaxWallTime && !m.mayBeLater(ctx, archive, all[:i], sel.MaxWallTime)) {
			snap.selector = sel
			return snap, nil
		}
		if err := snap.Close(); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("open backup: %w", ErrNoSnapshot)
}

func (sel Selector) list(ctx context.Context, archive blobs.Archive) ([]Stored, error) {
	if sel.Lineage && sel.ClusterID != "" {
		l, err := ListLineage(ctx, archive, sel)
		return l.Snapshots, err
	}
	all, err := List(ctx, archive, sel.ClusterID)
	if sel.ClusterID == "" && sel.Name == "" {
		all = slices.DeleteFunc(all, Stored.IsGuest)
	}
	return all, err
}

func checkSingleCluster(all []Stored) error {
	var clusters []string
	for _, s := range all {
		if !s.IsGuest() && !slices.Contains(clusters, s.ClusterID) {
			clusters = append(clusters, s.ClusterID)
		}
	}
	if len(clusters) > 1 {
		return fmt.Errorf("open backup: found backups of %d clusters, specify one of %s, as in "+
			"`pontoon backup inspect latest --cluster %s`; `pontoon backup list latest` lists their backups",
			len(clusters), strings.Join(clusters, ", "), clusters[0])
	}
	return nil
}

// OpenStored opens the snapshot at p and checks that its manifest matches p.
func OpenStored(ctx context.Context, archive blobs.Archive, p Place) (*Snapshot, error) {
	s, err := firstIntact(ctx, archive, copiesOf(archive), func(from blobs.Archive) (*Snapshot, error) { return openAt(ctx, from, p) })
	if err != nil {
		return nil, err
	}
	s.source = &bucketSource{archive: archive, folder: p.Folder}
	for _, other := range copiesOf(archive) {
		s.copies = append(s.copies, &bucketSource{archive: other, folder: p.Folder})
	}
	s.log = OpenLog(archive, p.ClusterID, p.Incarnation)
	return s, nil
}

func readStoredManifest(ctx context.Context, archive blobs.Archive, p Place) (*Manifest, error) {
	s, err := OpenStored(ctx, archive, p)
	if err != nil {
		return nil, err
	}
	return s.Manifest(), s.Close()
}

func openAt(ctx context.Context, archive blobs.Archive, p Place) (*Snapshot, error) {
	s, err := open(ctx, &bucketSource{archive: archive, folder: p.Folder})
	if err != nil {
		return nil, err
	}
	m := s.Manifest()
	sameCluster := m.ClusterID == p.ClusterID || isGuestID(p.ClusterID, m.ClusterID)
	if !sameCluster || m.Incarnation != p.Incarnation {
		return nil, fmt.Errorf("open backup: %w", fileError(p.Folder+manifestName, ErrOtherCluster,
			"it names cluster %s, incarnation %d", m.ClusterID, m.Incarnation))
	}
	if m.Index != p.Index {
		return nil, fmt.Errorf("open backup: %w", fileError(p.Folder+manifestName, ErrAltered, "it names index %d", m.Index))
	}
	return s, nil
}

// bucketSource reads the files of a snapshot from its folder in an archive.
type bucketSource struct {
	archive blobs.Archive
	folder  string
}

func (b *bucketSource) get(ctx context.Context, file string, _ int64) ([]byte, error) {
	body, err := b.archive.Get(ctx, b.folder+file)
	if errors.Is(err, blobs.ErrNotFound) {
		return nil, &FileError{File: b.fullName(file), Err: ErrMissing}
	}
	if err != nil {
		return nil, readError(b.fullName(file), err)
	}
	return body, nil
}

func (b *bucketSource) fullName(file string) string { return b.folder + file }

func (b *bucketSource) Close() error { return nil }
