package storage

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
)

// maxBackupDirectoryCalls limits the threads that a hanging mount can block.
const maxBackupDirectoryCalls = 64

const backupDirectoryCloseTimeout = 10 * time.Second

// backupDirectory is the blobs.Archive of backup.directory, which may be a hanging network mount. Like a bucket, it is not contacted
// before the first call, a call returns when its context ends, and such a call may still take effect.
type backupDirectory struct {
	path    string
	archive blobs.Archive
	slots   chan struct{}

	mu    sync.Mutex
	store *fs.Store // nil until the directory has been opened
}

func newBackupDirectory(ctx context.Context, path string) *backupDirectory {
	d := &backupDirectory{path: path, slots: make(chan struct{}, maxBackupDirectoryCalls)}
	opened := &selectedArchive{func() (blobs.Archive, error) { return d.store.Archive(), nil }}
	d.archive = withChecks(opened, func() error { return d.open(context.WithoutCancel(ctx)) })
	return d
}

// open switches to the directory that is now at the path. Only the first successful call may create the directory.
func (d *backupDirectory) open(ctx context.Context) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.store != nil {
		_, err := d.store.Follow()
		return err
	}
	store, err := fs.Open(ctx, fs.Config{Root: d.path})
	if err == nil {
		d.store = store
	}
	return err
}

// close waits for all calls, and releases the directory. It gives up on a hanging mount, so that the process can exit.
func (d *backupDirectory) close() error {
	timeout := time.After(backupDirectoryCloseTimeout)
	for range cap(d.slots) {
		select {
		case d.slots <- struct{}{}:
		case <-timeout:
			return fmt.Errorf("close backup.directory %s: a call has not returned within %v", d.path, backupDirectoryCloseTimeout)
		}
	}
	for range cap(d.slots) {
		<-d.slots
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.store == nil {
		return nil
	}
	return d.store.Close()
}

// call runs fn, and waits for it until ctx ends. After an error, fn may still be running.
func (d *backupDirectory) call(ctx context.Context, fn func() error) error {
	done := make(chan error, 1)
	select {
	case d.slots <- struct{}{}:
		go func() {
			done <- fn()
			<-d.slots
		}()
	case <-ctx.Done():
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return fmt.Errorf("wait for backup.directory %s: %w: %w", d.path, blobs.ErrUnavailable, context.Cause(ctx))
	}
}

// Put implements blobs.Archive.
func (d *backupDirectory) Put(ctx context.Context, name string, body []byte) error {
	body = slices.Clone(body) // The caller may reuse it.
	return d.call(ctx, func() error { return d.archive.Put(ctx, name, body) })
}

// Delete implements blobs.Archive.
func (d *backupDirectory) Delete(ctx context.Context, names ...string) error {
	names = slices.Clone(names)
	return d.call(ctx, func() error { return d.archive.Delete(ctx, names...) })
}

// Get implements blobs.Archive.
func (d *backupDirectory) Get(ctx context.Context, name string) ([]byte, error) {
	var body []byte
	err := d.call(ctx, func() (err error) {
		body, err = d.archive.Get(ctx, name)
		return err
	})
	if err != nil {
		return nil, err
	}
	return body, nil
}

// List implements blobs.Archive. Its pages grow, because each page reads the directories again.
func (d *backupDirectory) List(ctx context.Context, prefix, after string) iter.Seq2[blobs.Object, error] {
	return func(yield func(blobs.Object, error) bool) {
		for last, size := after, 1024; ; size *= 4 {
			var page []blobs.Object
			err := d.call(ctx, func() error {
				for o, err := range d.archive.List(ctx, prefix, last) {
					if err != nil || len(page) == size {
						return err
					}
					page = append(page, o)
				}
				return nil
			})
			if err != nil {
				yield(blobs.Object{}, err)
				return
			}
			for _, o := range page {
				if !yield(o, nil) {
					return
				}
				last = o.Key
			}
			if len(page) < size {
				return
			}
		}
	}
}
