package cache

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"syscall"
	"time"
)

// errDiskTimeout means that the caller stopped waiting for a disk operation.
var errDiskTimeout = fmt.Errorf("the disk has not responded for %v", callTimeout)

// disk runs each system call on the cache's files in its own goroutine. A hung call cannot be interrupted, but its caller
// can time out and fall back to the source (CACHE-1). It is safe for concurrent use.
type disk struct {
	hook func(op string) error
	log  *slog.Logger
	// slots holds a token for each running goroutine.
	slots chan struct{}

	mu sync.Mutex // guards the fields below
	// closing holds files that the next goroutine to finish will close.
	closing []*os.File
	// stuck counts the calls that timed out and are still running.
	stuck int
	// Reads and fills are suspended until noReadsUntil and noFillsUntil. lastLogged is when a failure was last logged.
	noReadsUntil, noFillsUntil, lastLogged time.Time
	// cause is the error of the last suspension.
	cause error
}

// callDisk runs call with a timeout. If call succeeds after the timeout, its result is passed to undo, unless undo is
// nil. After errDiskTimeout, call may still be using its buffers.
func callDisk[T any](d *disk, op string, call func() (T, error), undo func(T)) (T, error) {
	type result struct {
		value T
		err   error
	}
	var none T
	timer := time.NewTimer(callTimeout)
	defer timer.Stop()
	select {
	case d.slots <- struct{}{}:
	case <-timer.C:
		return none, d.timeoutError(op)
	}
	results, abandoned := make(chan result), make(chan struct{})
	go func() {
		defer d.release()
		var res result
		if d.hook != nil {
			res.err = d.hook(op)
		}
		if res.err == nil {
			res.value, res.err = call()
		}
		select {
		case results <- res:
		case <-abandoned:
			if res.err == nil && undo != nil {
				undo(res.value)
			}
			d.countStuck(-1)
		}
	}()
	select {
	case res := <-results:
		return res.value, res.err
	case <-timer.C:
		d.countStuck(1)
		close(abandoned)
		return none, d.timeoutError(op)
	}
}

// do is like callDisk for a call with no result.
func (d *disk) do(op string, call func() error) error {
	_, err := callDisk(d, op, func() (struct{}, error) { return struct{}{}, call() }, nil)
	return err
}

func (d *disk) countStuck(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stuck += n
}

func (d *disk) timeoutError(op string) error {
	err := fmt.Errorf("%s: %w", op, errDiskTimeout)
	d.suspend(err)
	return err
}

// suspend stops using the disk for a while. A timeout suspends reads and fills. Other errors suspend only fills, because
// a full disk can still be read.
func (d *disk) suspend(cause error) {
	now := time.Now()
	d.mu.Lock()
	d.noFillsUntil, d.cause = now.Add(failureBackoff), cause
	if errors.Is(cause, errDiskTimeout) {
		d.noReadsUntil = d.noFillsUntil
	}
	shouldLog := now.Sub(d.lastLogged) >= time.Minute
	if shouldLog {
		d.lastLogged = now
	}
	d.mu.Unlock()
	if shouldLog {
		d.log.Warn("the layer cache disk is failing: layers are served from the store until it recovers", "error", cause)
	}
}

// check returns an error while a call hangs, and for a minute after a suspension, because only a pull tests the disk again.
func (d *disk) check(context.Context) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	recovered := d.stuck == 0 && time.Since(d.noFillsUntil) >= time.Minute
	if d.cause == nil || recovered {
		return nil
	}
	return fmt.Errorf("the layer cache disk is failing, so layers are served from the store: %w", d.cause)
}

// usable reports whether the disk may currently be used for reads and for fills.
func (d *disk) usable() (reads, fills bool) {
	now := time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stuck == 0 && !now.Before(d.noReadsUntil), d.stuck == 0 && !now.Before(d.noFillsUntil)
}

// close closes a file asynchronously, because closing the last descriptor of a removed file writes to the disk.
func (d *disk) close(f *os.File) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closing = append(d.closing, f)
	select {
	case d.slots <- struct{}{}:
		go d.release()
	default:
	}
}

// release closes the queued files and then frees a slot.
func (d *disk) release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.closing) > 0 {
		f := d.closing[0]
		d.closing = d.closing[1:]
		d.mu.Unlock()
		_ = f.Close() // the block checksums detect failed writes
		d.mu.Lock()
	}
	<-d.slots
}

// wait waits for all goroutines, with a timeout so that a hung disk cannot prevent the process from exiting.
func (d *disk) wait() {
	timer := time.NewTimer(callTimeout)
	defer timer.Stop()
	for range cap(d.slots) {
		select {
		case d.slots <- struct{}{}:
			defer d.release()
		case <-timer.C:
			d.log.Warn("operations on the layer cache disk have not finished")
			return
		}
	}
}

// space is the capacity of a file system that is available to this user. inodes is -1 if the file system does not count
// them.
type space struct{ bytes, inodes int64 }

func spaceOf(dir string) (space, error) {
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return space{}, fmt.Errorf("check the free space of %s: %w", dir, err)
	}
	free := space{int64(s.Bavail) * int64(s.Bsize), int64(min(s.Ffree, 1<<40))} //nolint:unconvert // the types differ between systems
	if s.Files == 0 {
		free.inodes = -1
	}
	return free, nil
}
