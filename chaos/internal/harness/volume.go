package harness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Volume is an ext4 file system on a loop device that holds one node's data. Tests can cut its power, fill it, and replace
// it with an empty one.
type Volume struct {
	Path      string // mount point
	File      string // image file
	mebibytes int
}

// NewVolume creates and mounts a volume. It is unmounted when the test ends; the image file stays next to the mount point.
func NewVolume(t testing.TB, path string, mebibytes int) (*Volume, error) {
	v := &Volume{Path: path, File: path + ".img", mebibytes: mebibytes}
	if err := os.MkdirAll(path, 0o700); err != nil {
		return nil, err
	}
	if err := v.format(); err != nil {
		return nil, err
	}
	t.Cleanup(func() {
		if err := v.unmount(); err != nil {
			t.Error(err)
		}
	})
	return v, nil
}

// CheckVolumeSupport returns an error if this machine cannot create volumes.
func CheckVolumeSupport(t testing.TB) error {
	if os.Geteuid() != 0 {
		return errors.New("only root mounts an image")
	}
	v := &Volume{Path: t.TempDir(), File: filepath.Join(t.TempDir(), "probe.img"), mebibytes: 8}
	if err := v.format(); err != nil {
		return err
	}
	_, err := v.writeStats()
	return errors.Join(err, v.unmount())
}

// format replaces the file system with an empty one and mounts it.
func (v *Volume) format() error {
	if err := v.unmount(); err != nil {
		return err
	}
	if err := os.RemoveAll(v.File); err != nil {
		return err
	}
	f, err := os.OpenFile(v.File, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Truncate(int64(v.mebibytes)*MiB), f.Close()); err != nil {
		return err
	}
	// Lazy initialization is off, because the kernel's background writes would be mistaken for the node's.
	if err := RunCommand("mkfs.ext4", "-q", "-F", "-m", "0", "-N", "4096", "-E", "lazy_itable_init=0,lazy_journal_init=0", v.File); err != nil {
		return err
	}
	return v.mount()
}

func (v *Volume) mount() error { return RunCommand("mount", "-o", "loop", v.File, v.Path) }

// unmount waits until the volume is unused and unmounts it. It does nothing if the volume is not mounted.
func (v *Volume) unmount() error {
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(20 * time.Millisecond) {
		err := syscall.Unmount(v.Path, 0)
		switch {
		case err == nil, errors.Is(err, syscall.EINVAL), errors.Is(err, syscall.ENOENT), errors.Is(err, syscall.EPERM) && os.Geteuid() != 0:
			return nil
		case time.Now().After(deadline):
			return fmt.Errorf("unmount %s: %w", v.Path, err)
		}
	}
}

// Snapshot copies the image as a power cut would leave it: without the data that is still in the page cache. The caller
// must have stopped all users of the volume. If the file system writes by itself meanwhile, the copy could be torn in a
// way that no power cut causes, so it is repeated.
func (v *Volume) Snapshot(to string) error {
	for range 50 {
		before, err := v.writeStats()
		if err != nil {
			return err
		}
		if err := RunCommand("cp", "--sparse=always", "--reflink=never", v.File, to); err != nil {
			return err
		}
		after, err := v.writeStats()
		if err != nil {
			return err
		}
		if before == after && before.inFlight == "0" {
			return nil
		}
		time.Sleep(10 * time.Millisecond)
	}
	return fmt.Errorf("the file system of %s never stood still for as long as a copy takes", v.File)
}

// RestoreFrom replaces the image with a snapshot and mounts it, which replays the journal as after a power cut.
func (v *Volume) RestoreFrom(file string) error {
	if err := v.unmount(); err != nil {
		return err
	}
	if err := os.Rename(file, v.File); err != nil {
		return err
	}
	return v.mount()
}

// writeStats holds the numbers of completed and in-flight writes of a loop device.
type writeStats struct{ done, inFlight string }

// writeStats reads /sys/block/loopN/stat of the volume's device.
func (v *Volume) writeStats() (writeStats, error) {
	devices, err := filepath.Glob("/sys/block/loop*/loop/backing_file")
	if err != nil {
		return writeStats{}, err
	}
	for _, device := range devices {
		backing, err := os.ReadFile(device)
		if err != nil || strings.TrimSpace(string(backing)) != v.File {
			continue // another device, or one that was just unmounted
		}
		stat, err := os.ReadFile(filepath.Join(filepath.Dir(filepath.Dir(device)), "stat"))
		if err != nil {
			return writeStats{}, err
		}
		// See Documentation/block/stat.rst: field 5 counts completed writes, and field 9 requests in flight.
		if fields := strings.Fields(string(stat)); len(fields) > 8 {
			return writeStats{fields[4], fields[8]}, nil
		}
		return writeStats{}, fmt.Errorf("%s has too few fields: %s", device, stat)
	}
	return writeStats{}, fmt.Errorf("no loop device has %s", v.File)
}

// volumeFor returns the volume for a node name, or nil if the cluster has no volumes. A node that replaces another of the
// same name gets the same volume.
func (d *Cluster) volumeFor(name string) *Volume {
	d.T.Helper()
	if d.Options.VolumeMiB == 0 {
		return nil
	}
	v := d.volumes[name]
	if v == nil {
		var err error
		if v, err = NewVolume(d.T, filepath.Join(d.DataDir, name), d.Options.VolumeMiB); err != nil {
			d.T.Fatal(err)
		}
		d.volumes[name] = v
	}
	return v
}
