package cache

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"
)

// Tick tells the cache what is free on the disk that it must give way on, and a number that changes when a layer may have become
// unneeded. Call it every second or so, where the node wakes anyway: the cache has no timer of its own (CACHE-7). It does not block.
func (c *Cache) Tick(free int64, revision uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unsure, c.revision = c.unsure || revision != c.revision, revision
	if !c.loaded || len(c.doomed) > 0 && !time.Now().Before(c.sweepAgain) || len(c.entries)+len(c.arrivals) > 0 && free < c.cfg.Keep || c.purgeDue() {
		c.nudge()
	}
}

// GiveWay removes layers until Config.Keep is free, or none is left. It is for a process that cannot start on a full disk.
func GiveWay(ctx context.Context, cfg Config) error {
	c, err := New(cfg)
	if err != nil {
		return err
	}
	defer c.disk.wait()
	c.tidy(ctx)
	return c.sweep(ctx)
}

func (c *Cache) nudge() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// keep tidies at the start, and whenever it is asked to.
func (c *Cache) keep(ctx context.Context) {
	for {
		c.tidy(ctx)
		c.purge(ctx)
		select {
		case <-c.wake:
		case <-ctx.Done():
			return
		}
	}
}

// tidy makes the directory what the index and the file system want it to be. It goes on after a failed write, which a full disk causes.
func (c *Cache) tidy(ctx context.Context) {
	if reads, _ := c.disk.usable(); !reads {
		return
	}
	if err := c.load(ctx); err != nil {
		if ctx.Err() == nil {
			c.disk.rest(err)
		}
		return
	}
	err := c.sweep(ctx)
	if errors.Is(err, errHangs) {
		return
	}
	if c.swept(err) { // such files count, and the rest of the room is used
		c.cfg.Log.WarnContext(ctx, "failed to remove files from the layer cache", "error", err)
	}
	var arrivals int
	if c.locked(func() { arrivals = len(c.arrivals) }); c.cfg.Size == 0 && arrivals == 0 {
		return
	}
	if err := c.look(); err != nil { // what it drops asks for the next round
		c.disk.rest(err)
	}
}

// swept puts off the next round for files that could not be removed, each time for longer, and says whether the failure is news.
func (c *Cache) swept(failed error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if failed == nil {
		c.sweepAgain, c.sweepPause = time.Time{}, 0
	}
	if failed == nil || time.Now().Before(c.sweepAgain) {
		return false
	}
	c.sweepPause = min(max(2*c.sweepPause, restTime), time.Hour)
	c.sweepAgain = time.Now().Add(c.sweepPause)
	return true
}

// sweep removes the files of the doomed. They count until they are gone.
func (c *Cache) sweep(ctx context.Context) (failed error) {
	var doomed []*entry
	c.locked(func() { doomed = slices.Clone(c.doomed) })
	for _, e := range doomed {
		if ctx.Err() != nil {
			break
		}
		err := c.remove(e)
		if errors.Is(err, errHangs) {
			return err
		}
		c.locked(func() {
			c.doomed, c.used = c.doomed[1:], c.used-e.written() // others only append
			if err != nil {
				failed = err
				c.doom(e)
			}
		})
	}
	return failed
}

// remove removes the file of an entry that is gone. One that is open is emptied first, or a client that stands still would keep its
// bytes on the disk.
func (c *Cache) remove(e *entry) error {
	var empty bool
	c.locked(func() { empty = e.readers > 0 })
	return c.disk.do("remove", func() error {
		if empty {
			_ = os.Truncate(c.path(e), 0) // the removal says what is wrong
		}
		if err := os.Remove(c.path(e)); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
}

// look asks the file system how much the cache may take, and drops what is beyond (CACHE-5).
func (c *Cache) look() error {
	var written int64
	var files int
	// Read before the file system answers: what fills write meanwhile then counts twice, and not never.
	c.locked(func() { written, files = c.used-c.unwritten, len(c.entries)-int(c.figures.Fills) })
	free, err := ask(&c.disk, "space", func() (space, error) {
		if err := os.Mkdir(c.cfg.Dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) { // somebody may have deleted it
			return space{}, err
		}
		return c.space(c.cfg.Dir)
	}, nil)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.looked, c.most = time.Now(), maxEntries
	_, arriving := c.inTransit()
	c.spare = min(written, c.used-c.unwritten) + free.bytes - c.cfg.Keep
	c.limit = max(0, min(c.cfg.Size, c.spare-arriving))
	if free.inodes >= 0 {
		c.most = int(max(0, min(maxEntries, int64(files)+free.inodes-spareInodes)))
	}
	c.shrink()
	return nil
}

// load reads the directory, once. Files that are not whole are doomed.
func (c *Cache) load(ctx context.Context) error {
	var loaded bool
	if c.locked(func() { loaded = c.loaded }); loaded {
		return nil
	}
	files, err := c.list(ctx)
	if err != nil && c.cfg.Size > 0 { // without a size there is no directory, as a rule
		return fmt.Errorf("read the directory: %w", err)
	}
	slices.SortFunc(files, func(a, b found) int { return a.written.Compare(b.written) })
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range files {
		if e := (&entry{layout: f.layout, ready: f.blocks()}); f.whole && c.entries[e.digest] == nil {
			c.add(e)
		} else {
			c.doom(e)
		}
	}
	c.loaded = true
	c.shrink()
	return nil
}

// found is a file of an earlier process.
type found struct {
	layout
	whole   bool
	written time.Time
}

func (c *Cache) list(ctx context.Context) (all []found, err error) {
	dir, err := ask(&c.disk, "list", func() (*os.File, error) {
		if c.cfg.Size > 0 {
			if err := os.MkdirAll(c.cfg.Dir, 0o700); err != nil {
				return nil, err
			}
		}
		return os.Open(c.cfg.Dir)
	}, c.disk.close)
	if err != nil {
		return nil, err
	}
	defer c.disk.close(dir)
	for {
		infos, err := ask(&c.disk, "list", func() ([]fs.FileInfo, error) { return dir.Readdir(64) }, nil)
		for _, info := range infos {
			if l, ours := parseLayout(info.Name()); ours && info.Mode().IsRegular() {
				all = append(all, found{l, info.Size() == l.length(), info.ModTime()})
			}
		}
		if errors.Is(err, io.EOF) {
			return all, nil
		}
		if err = errors.Join(err, ctx.Err()); err != nil {
			return nil, err
		}
	}
}

// purgeDue is for who holds mu.
func (c *Cache) purgeDue() bool {
	return c.unsure && c.cfg.Unneeded != nil && len(c.entries) > 0 && time.Since(c.purged) >= purgeEvery
}

// purge drops the layers that are not needed any more, if that is due (CACHE-6).
func (c *Cache) purge(ctx context.Context) {
	var digests []string
	c.locked(func() {
		if c.purgeDue() {
			digests, c.unsure, c.purged = slices.Collect(maps.Keys(c.entries)), false, time.Now()
		}
	})
	for some := range slices.Chunk(digests, 1000) {
		asking, cancel := context.WithTimeout(ctx, patience)
		unneeded, err := c.cfg.Unneeded(asking, some)
		cancel()
		if err != nil {
			c.locked(func() { c.unsure, c.purged = true, time.Now().Add(restTime-purgeEvery) })
			c.cfg.Log.DebugContext(ctx, "the layer cache failed to determine which layers are still needed; retrying", "error", err)
			return
		}
		c.locked(func() {
			for _, digest := range unneeded {
				if e := c.entries[digest]; e != nil {
					c.drop(e, &c.figures.Purged)
				}
			}
		})
	}
}
