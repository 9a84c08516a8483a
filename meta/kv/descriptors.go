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
func openWithReserve[T any](r *reserveFS, open func() (T, error)) (T, error) {
	f, err := open()
	for start := time.Now(); isOutOfDescriptors(err) && time.Since(start) < descriptorWait; f, err = open() {
		if !r.closeSpare() {
			r.background.record(err)
			time.Sleep(descriptorPoll)
		}
	}
	if err == nil {
		r.refill()
	}
	return f, err
}

// refill reserves as many of the missing spare descriptors as are available.
func (r *reserveFS) refill() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.spare) < spareDescriptors && r.dir != "" && !r.released {
		f, err := os.Open(r.dir)
		if err != nil {
			return // the next successful open tries again
		}
		r.spare = append(r.spare, f)
	}
}

// closeSpare closes a spare descriptor and reports whether there was one.
func (r *reserveFS) closeSpare() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := len(r.spare) - 1
	if last < 0 {
		return false
	}
	_ = r.spare[last].Close() // nothing was written
	r.spare = r.spare[:last]
	return true
}

// release closes all spare descriptors and prevents refills.
func (r *reserveFS) release() {
	r.mu.Lock()
	r.released = true
	r.mu.Unlock()
	for r.closeSpare() {
	}
}

// Unwrap implements vfs.FS.
func (r *reserveFS) Unwrap() vfs.FS { return r.FS }

// Create implements vfs.FS.
func (r *reserveFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if filepath.Ext(name) == ".sst" { // logs are never delayed, because commits wait for them
		time.Sleep(r.background.backoff())
	}
	return openWithReserve(r, func() (vfs.File, error) { return r.FS.Create(name, c) })
}

// ReuseForWrite implements vfs.FS.
func (r *reserveFS) ReuseForWrite(oldname, newname string, c vfs.DiskWriteCategory) (vfs.File, error) {
	return openWithReserve(r, func() (vfs.File, error) {
		if _, err := r.Stat(oldname); errors.Is(err, os.ErrNotExist) { // an earlier attempt renamed the file but could not open it
			return r.FS.Create(newname, c)
		}
		return r.FS.ReuseForWrite(oldname, newname, c)
	})
}

// Open implements vfs.FS.
func (r *reserveFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return openWithReserve(r, func() (vfs.File, error) { return r.FS.Open(name, opts...) })
}

// OpenReadWrite implements vfs.FS.
func (r *reserveFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return openWithReserve(r, func() (vfs.File, error) { return r.FS.OpenReadWrite(name, c, opts...) })
}

// OpenDir implements vfs.FS.
func (r *reserveFS) OpenDir(name string) (vfs.File, error) {
	return openWithReserve(r, func() (vfs.File, error) { return r.FS.OpenDir(name) })
}

// Lock implements vfs.FS.
func (r *reserveFS) Lock(name string) (io.Closer, error) {
	return openWithReserve(r, func() (io.Closer, error) { return r.FS.Lock(name) })
}

// List implements vfs.FS.
func (r *reserveFS) List(dir string) ([]string, error) {
	return openWithReserve(r, func() ([]string, error) { return r.FS.List(dir) })
}
