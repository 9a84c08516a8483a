package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	snapshotsFolder = "pontoon-snapshots"
	layersFolder    = "pontoon-layers"
	// unfinishedName is the snapshot file whose layers are being copied.
	unfinishedName = ".unfinished"
	lockName       = ".lock"
)

// savedName matches the name of a complete snapshot in a Directory.
var savedName = regexp.MustCompile(`^(\d{6,18})-(.+)-(\d{1,19})-(\d{1,19})\.tar$`)

// Directory is a self-contained backup: snapshot files, and the layers that they need (BACKUP-8).
//
//	pontoon-snapshots/<sequence number>-<cluster id>-<incarnation>-<index>.tar
//	pontoon-layers/<algorithm>/<first two digits>/<digest in hexadecimal>
type Directory struct {
	path   string
	layers *fs.Store
	// lock is held by the only writer. It is nil for a reader.
	lock *os.File
	// lacking counts the needed layers that SaveLayers could not save.
	lacking int
}

// SavedSnapshot describes a complete snapshot in a Directory from its name alone.
type SavedSnapshot struct {
	Path, ClusterID    string
	Incarnation, Index uint64
	Size               int64
	sequence           uint64
}

// FindDirectory returns the Directory that path is, or of which path is a snapshot file.
func FindDirectory(path string) (dir string, ok bool) {
	if info, err := os.Stat(filepath.Join(path, snapshotsFolder)); err == nil && info.IsDir() {
		return path, true
	}
	path, err := filepath.Abs(path)
	parent := filepath.Dir(path)
	return filepath.Dir(parent), err == nil && filepath.Base(parent) == snapshotsFolder && savedName.MatchString(filepath.Base(path))
}

// OpenDirectory opens a Directory for reading. It writes nothing.
func OpenDirectory(ctx context.Context, path string) (*Directory, error) {
	layers, err := fs.Open(ctx, fs.Config{Root: filepath.Join(path, layersFolder), Existing: true})
	if err != nil {
		return nil, err
	}
	return &Directory{path: path, layers: layers}, nil
}

// LockDirectory opens a Directory for writing, and creates it if its parent exists. It fails if another process writes there.
func LockDirectory(ctx context.Context, path string) (*Directory, error) {
	if _, err := os.Stat(filepath.Join(path, Prefix)); err == nil {
		return nil, fmt.Errorf("%s is a backup location, which has the folder %s: choose another directory", path, Prefix)
	}
	for _, dir := range []string{path, filepath.Join(path, snapshotsFolder), filepath.Join(path, layersFolder)} {
		if err := os.Mkdir(dir, 0o750); err != nil && !errors.Is(err, os.ErrExist) {
			return nil, err
		}
	}
	if err := errors.Join(disk.SyncFolder(path), disk.SyncFolder(filepath.Dir(path))); err != nil && !errors.Is(err, os.ErrPermission) {
		return nil, err
	}
	d, err := OpenDirectory(ctx, path)
	if err != nil {
		return nil, err
	}
	lock, err := os.OpenFile(d.snapshotPath(lockName), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		lockErr := fmt.Errorf("lock %s: is another `pontoon backup save` writing to it? %w", path, err)
		return nil, errors.Join(lockErr, lock.Close(), d.Close())
	}
	d.lock = lock
	return d, nil
}

// Close closes the directory. For a writer, it removes an unfinished snapshot and releases the lock.
func (d *Directory) Close() error {
	if d.lock == nil {
		return d.layers.Close()
	}
	return errors.Join(os.RemoveAll(d.snapshotPath(unfinishedName)), d.lock.Close(), d.layers.Close())
}

func (d *Directory) snapshotPath(name string) string {
	return filepath.Join(d.path, snapshotsFolder, name)
}

// Snapshots lists the complete snapshots, oldest first.
func (d *Directory) Snapshots() (all []SavedSnapshot, err error) {
	entries, err := os.ReadDir(d.snapshotPath(""))
	if err != nil {
		return nil, err
	}
	number := func(digits string) uint64 { n, _ := strconv.ParseUint(digits, 10, 64); return n } // savedName limits the digits
	for _, e := range entries {
		m := savedName.FindStringSubmatch(e.Name())
		if m == nil {
			continue
		}
		info, err := e.Info()
		if err != nil {
			return nil, err
		}
		all = append(all, SavedSnapshot{
			Path:        d.snapshotPath(e.Name()),
			ClusterID:   m[2],
			Incarnation: number(m[3]),
			Index:       number(m[4]),
			Size:        info.Size(),
			sequence:    number(m[1]),
		})
	}
	slices.SortFunc(all, func(a, b SavedSnapshot) int { return cmp.Compare(a.sequence, b.sequence) })
	return all, nil
}

// Newest returns the snapshot that was saved last, or ErrNoSnapshot. A non-empty clusterID restricts it to that cluster.
func (d *Directory) Newest(clusterID string) (SavedSnapshot, error) {
	all, err := d.Snapshots()
	if err != nil {
		return SavedSnapshot{}, err
	}
	for _, s := range slices.Backward(all) {
		if clusterID == "" || s.ClusterID == clusterID {
			return s, nil
		}
	}
	if len(all) > 0 {
		return SavedSnapshot{}, fmt.Errorf("%w: %s has none of cluster %s", ErrNoSnapshot, d.path, clusterID)
	}
	return SavedSnapshot{}, fmt.Errorf("%w: %s has no complete backup, because `pontoon backup save --layers` has not finished",
		ErrNoSnapshot, d.path)
}

// CreateSnapshot creates the file for the next snapshot, which readers ignore until Publish.
func (d *Directory) CreateSnapshot() (*os.File, error) {
	return os.OpenFile(d.snapshotPath(unfinishedName), os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
}

// CheckCluster returns ErrOtherCluster unless the newest snapshot, if any, is of the given cluster or of one from which it was
// restored.
func (d *Directory) CheckCluster(s *metav1.System) error {
	newest, err := d.Newest("")
	if errors.Is(err, ErrNoSnapshot) {
		return nil
	}
	if err == nil && !meta.InLineage(s, newest.ClusterID) {
		return fmt.Errorf("%s %w, %s: choose another directory", d.path, ErrOtherCluster, newest.ClusterID)
	}
	return err
}

// CheckContinues is CheckCluster for the state that v sees. It also returns an error if that state may lack changes of the newest
// snapshot, which it would hide from restores, and which Prune would delete.
func (d *Directory) CheckContinues(v *meta.View, keys crypt.Keys) error {
	system, err := v.System()
	if err := cmp.Or(err, d.CheckCluster(system)); err != nil {
		return err
	}
	newest, err := d.Newest("")
	if errors.Is(err, ErrNoSnapshot) {
		return nil
	}
	if err != nil {
		return err
	}
	if cause, _ := v.Outdated(); cause != "" || system.GetRecovered().GetPaused() {
		return errors.New("this cluster is outdated or recovered, and is paused: see `pontoon status`, or choose another directory")
	}
	if newest.ClusterID != system.GetClusterId() || newest.Incarnation < system.GetIncarnation() {
		return nil // An operator has chosen this history.
	}
	lacks := newest.Incarnation > system.GetIncarnation() || newest.Index > v.Index()
	if s, openErr := OpenFileWithKeys(newest.Path, keys); openErr == nil { // A damaged snapshot must stay replaceable.
		diverged, readErr := v.LacksBackup(newest.Index, s.Manifest().WallTime)
		lacks, err = lacks || diverged, errors.Join(readErr, s.Close())
	}
	if err == nil && lacks {
		return fmt.Errorf("%s has a state that this cluster lacks, as after a revert to a disk snapshot: "+
			"restore that backup, or choose another directory", newest.Path)
	}
	return err
}

// Publish makes the file of CreateSnapshot, which has the manifest m, the newest snapshot and returns its path. Call it after the
// file is synced and SaveLayers has succeeded.
func (d *Directory) Publish(m *Manifest) (string, error) {
	newest, err := d.Newest("")
	if err != nil && !errors.Is(err, ErrNoSnapshot) {
		return "", err
	}
	path := d.snapshotPath(fmt.Sprintf("%06d-%s-%d-%d.tar", newest.sequence+1, filepath.Base(m.ClusterID), m.Incarnation, m.Index))
	if err := os.Rename(d.snapshotPath(unfinishedName), path); err != nil {
		return "", err
	}
	return path, disk.SyncFolder(d.snapshotPath(""))
}

// Prune deletes all snapshots but the newest, whose state v sees, and then the layers that this state lacks. It returns the
// number of deleted layers. It deletes nothing if an older snapshot may be the better backup; see checkPrunable.
func (d *Directory) Prune(ctx context.Context, v *meta.View) (deleted int64, err error) {
	all, err := d.Snapshots()
	if err != nil || len(all) == 0 {
		return 0, err
	}
	if err := d.checkPrunable(v, all[:len(all)-1]); err != nil {
		return 0, err
	}
	for _, s := range all[:len(all)-1] {
		if err := os.Remove(s.Path); err != nil {
			return 0, err
		}
	}
	if err := disk.SyncFolder(d.snapshotPath("")); err != nil {
		return 0, err
	}
	for _, algorithm := range []string{"sha256", "sha384", "sha512"} {
		for o, err := range d.layers.List(ctx, algorithm+"/", "") {
			if err != nil {
				return deleted, err
			}
			digest, err := meta.ParseDigest(algorithm + ":" + o.Key[strings.LastIndexByte(o.Key, '/')+1:])
			if err != nil {
				continue // It is not a layer.
			}
			blob, err := v.StoredBlob(digest)
			if err == nil && blob == nil {
				err = d.layers.Delete(ctx, o.Key)
				deleted++
			}
			if err != nil {
				return deleted, err
			}
		}
	}
	return deleted, nil
}

// checkPrunable returns an error if the newest snapshot, whose state v sees, cannot replace the older ones: it lacks layers, or it
// may be from a drill while the older ones are from the real cluster.
func (d *Directory) checkPrunable(v *meta.View, older []SavedSnapshot) error {
	if d.lacking > 0 && len(older) > 0 {
		return fmt.Errorf("the new backup lacks %d layers, and an older one may be complete: "+
			"push the layers again, or delete their images", d.lacking)
	}
	system, systemErr := v.System()
	paused, err := v.Paused()
	if err := errors.Join(systemErr, err); err != nil {
		return err
	}
	if paused && slices.ContainsFunc(older, func(s SavedSnapshot) bool { return s.ClusterID != system.GetClusterId() }) {
		return errors.New("this cluster was restored and is paused, and older backups belong to another cluster: " +
			"unless this is a drill, run `pontoon cluster resume`")
	}
	return nil
}
