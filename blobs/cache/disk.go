package cache

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"syscall"
	"time"
)

// errHangs is a call to the disk that nobody waits for any more.
var errHangs = fmt.Errorf("the disk has not responded for %v", patience)

// disk makes every system call on the cache's files, each on a goroutine of its own: a call that hangs cannot be interrupted, but its
// caller can leave (CACHE-1). Safe for concurrent use.
type disk struct {
	before func(verb string) error
	log    *slog.Logger
	// slots has one in it for each of those goroutines.
	slots chan struct{}

	mu sync.Mutex // guards what follows
	// closing are files that the next goroutine closes before it ends.
	closing []*os.File
	// stuck counts calls that were left and have not ended.
	stuck int
	// noReads and noFills are until when the disk is left alone; told is when the log last heard of it.
	noReads, noFills, told time.Time
}

// ask makes a call. undo, if not nil, is given the answer of a call that succeeded after its caller had left. After errHangs the call may
// still use what it was given.
func ask[T any](d *disk, verb string, call func() (T, error), undo func(T)) (T, error) {
	type answer struct {
		value T
		err   error
	}
	var none T
	late := time.NewTimer(patience)
	defer late.Stop()
	select {
	case d.slots <- struct{}{}:
	case <-late.C:
		return none, d.hangs(verb)
	}
	answers, left := make(chan answer), make(chan struct{})
	go func() {
		defer d.release()
		var a answer
		if d.before != nil {
			a.err = d.before(verb)
		}
		if a.err == nil {
			a.value, a.err = call()
		}
		select {
		case answers <- a:
		case <-left:
			if a.err == nil && undo != nil {
				undo(a.value)
			}
			d.countStuck(-1)
		}
	}()
	select {
	case a := <-answers:
		return a.value, a.err
	case <-late.C:
		d.countStuck(1)
		close(left)
		return none, d.hangs(verb)
	}
}

// do is ask for a call without an answer.
func (d *disk) do(verb string, call func() error) error {
	_, err := ask(d, verb, func() (struct{}, error) { return struct{}{}, call() }, nil)
	return err
}

func (d *disk) countStuck(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stuck += n
}

func (d *disk) hangs(verb string) error {
	err := fmt.Errorf("%s: %w", verb, errHangs)
	d.rest(err)
	return err
}

// rest leaves the disk alone for a while: altogether if it hangs, else only for fills, since a full one can be read.
func (d *disk) rest(why error) {
	now := time.Now()
	d.mu.Lock()
	d.noFills = now.Add(restTime)
	if errors.Is(why, errHangs) {
		d.noReads = d.noFills
	}
	news := now.Sub(d.told) >= time.Minute
	if news {
		d.told = now
	}
	d.mu.Unlock()
	if news {
		d.log.Warn("the layer cache disk is failing: layers are served from the store until it recovers", "error", why)
	}
}

// usable says what the disk is good for now.
func (d *disk) usable() (reads, fills bool) {
	now := time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stuck == 0 && !now.Before(d.noReads), d.stuck == 0 && !now.Before(d.noFills)
}

// close closes a file without waiting: to close the last descriptor of a removed file is to write to the disk.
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

// release gives a slot back, once no file waits to be closed.
func (d *disk) release() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for len(d.closing) > 0 {
		f := d.closing[0]
		d.closing = d.closing[1:]
		d.mu.Unlock()
		_ = f.Close() // whether its bytes have arrived, the checksums tell
		d.mu.Lock()
	}
	<-d.slots
}

// wait waits for all goroutines, but not for a disk that hangs: the process must be able to end.
func (d *disk) wait() {
	late := time.NewTimer(patience)
	defer late.Stop()
	for range cap(d.slots) {
		select {
		case d.slots <- struct{}{}:
			defer d.release()
		case <-late.C:
			d.log.Warn("operations on the layer cache disk have not finished")
			return
		}
	}
}

// space is what a file system has left for this user. One that does not count inodes has -1 of them.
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
