package kv

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// spareDescriptors is the number of reserved file descriptors: enough for a log, one table being written and a few
	// being read.
	spareDescriptors = 8
	// Once the spares are used up, opening a file is retried every descriptorPoll for at most descriptorWait.
	descriptorWait = 30 * time.Second
	descriptorPoll = 20 * time.Millisecond
)

// reserveFS is a file system that keeps a store working when the process runs out of file descriptors. Pebble panics if
// it cannot create its next log, and a failed read stops the node. reserveFS therefore holds a few spare descriptors, and
// closes one whenever a file cannot be opened for lack of descriptors. If no spare is left, it waits and retries.
//
// It also delays the creation of tables after a background error, because Pebble retries immediately and indefinitely.
type reserveFS struct {
	vfs.FS
	// dir is the directory that is opened to reserve descriptors. If it is empty, none are reserved.
	dir        string
	background *backgroundErrors

	mu       sync.Mutex // guards the fields below
	spare    []*os.File
	released bool
}

// isOutOfDescriptors reports whether err means that the process or the system has no file descriptor left.
func isOutOfDescriptors(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// openWithReserve calls open, and retries for up to descriptorWait while it fails for lack of file descriptors.
func openWithReserve[T any](d *reserveFS, open func() (T, error)) (T, error) {
	f, err := open()
	for start := time.Now(); isOutOfDescriptors(err) && time.Since(start) < descriptorWait; f, err = open() {
		if !d.closeSpare() {
			d.background.record(err)
			time.Sleep(descriptorPoll)
		}
	}
	if err == nil {
		d.refill()
	}
	return f, err
}

// refill reserves as many of the missing spare descriptors as are available.
func (d *reserveFS) refill() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.spare) < spareDescriptors && d.dir != "" && !d.released {
		f, err := os.Open(d.dir)
		if err != nil {
			return // the next successful open tries again
		}
		d.spare = append(d.spare, f)
	}
}

// closeSpare closes a spare descriptor and reports whether there was one.
func (d *reserveFS) closeSpare() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	last := len(d.spare) - 1
	if last < 0 {
		return false
	}
	_ = d.spare[last].Close() // nothing was written
	d.spare = d.spare[:last]
	return true
}

// release closes all spare descriptors and prevents refills.
func (d *reserveFS) release() {
	d.mu.Lock()
	d.released = true
	d.mu.Unlock()
	for d.closeSpare() {
	}
}

// Unwrap implements vfs.FS.
func (d *reserveFS) Unwrap() vfs.FS { return d.FS }

// Create implements vfs.FS.
func (d *reserveFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if filepath.Ext(name) == ".sst" { // logs are never delayed, because commits wait for them
		time.Sleep(d.background.backoff())
	}
	return openWithReserve(d, func() (vfs.File, error) { return d.FS.Create(name, c) })
}

// ReuseForWrite implements vfs.FS.
func (d *reserveFS) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return openWithReserve(d, func() (vfs.File, error) {
		if _, err := d.Stat(oldname); errors.Is(err, os.ErrNotExist) { // an earlier attempt renamed the file but could not open it
			return d.FS.Create(newname, c)
		}
		return d.FS.ReuseForWrite(oldname, newname, c)
	})
}

// Open implements vfs.FS.
func (d *reserveFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return openWithReserve(d, func() (vfs.File, error) { return d.FS.Open(name, opts...) })
}

// OpenReadWrite implements vfs.FS.
func (d *reserveFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return openWithReserve(d, func() (vfs.File, error) { return d.FS.OpenReadWrite(name, c, opts...) })
}

// OpenDir implements vfs.FS.
func (d *reserveFS) OpenDir(name string) (vfs.File, error) {
	return openWithReserve(d, func() (vfs.File, error) { return d.FS.OpenDir(name) })
}

// Lock implements vfs.FS.
func (d *reserveFS) Lock(name string) (io.Closer, error) {
	return openWithReserve(d, func() (io.Closer, error) { return d.FS.Lock(name) })
}

// List implements vfs.FS.
func (d *reserveFS) List(dir string) ([]string, error) {
	return openWithReserve(d, func() ([]string, error) { return d.FS.List(dir) })
}
