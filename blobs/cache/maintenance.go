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

	"github.com/pontoon-registry/pontoon/meta/health"
)

// Tick triggers maintenance if it is due. free is the disk's free space in bytes, and revision must change whenever a
// layer may have become unneeded. Call Tick about once a second from an existing timer, because the cache has none of its
// own (CACHE-7). It does not block.
func (c *Cache) Tick(free int64, revision uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.needsPurge, c.revision = c.needsPurge || revision != c.revision, revision
	if !c.loaded ||
		(len(c.toRemove) > 0 && !time.Now().Before(c.nextSweep)) ||
		(len(c.entries)+len(c.arrivals) > 0 && free < c.cfg.Keep) ||
		c.purgeDue() {
		c.triggerMaintenance()
	}
}

// GiveWay removes cached layers until Config.Keep bytes are free or the cache is empty. It lets a process start on a full
// disk.
func GiveWay(ctx context.Context, cfg Config) error {
	c, err := New(cfg)
	if err != nil {
		return err
	}
	defer c.disk.wait()
	c.maintain(ctx)
	return c.sweep(ctx)
}

func (c *Cache) triggerMaintenance() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// maintainLoop runs maintenance at startup and whenever it is triggered.
func (c *Cache) maintainLoop(ctx context.Context) {
	// Every call has a timeout, so a hang is reported as an error.
	health.Watch(ctx, c.disk.check)
	health.Schedule(ctx, time.Time{}, time.Time{})
	for {
		c.maintain(ctx)
		c.purge(ctx)
		select {
		case <-c.wake:
		case <-ctx.Done():
			return
		}
	}
}

// maintain loads the directory, removes dropped files and enforces the space limits. It also runs while fills are
// suspended, because the cause may be a full disk.
func (c *Cache) maintain(ctx context.Context) {
	if reads, _ := c.disk.usable(); !reads {
		return
	}
	if err := c.load(ctx); err != nil {
		if ctx.Err() == nil {
			c.disk.suspend(err)
		}
		return
	}
	err := c.sweep(ctx)
	if errors.Is(err, errDiskTimeout) {
		return
	}
	health.Done(ctx, err, time.Time{})
	if c.recordSweep(err) { // these files still count as used; the remaining space stays usable
		c.cfg.Log.WarnContext(ctx, "failed to remove files from the layer cache", "error", err)
	}
	var arrivals int
	c.locked(func() { arrivals = len(c.arrivals) })
	if c.cfg.Size == 0 && arrivals == 0 {
		return
	}
	if err := c.checkSpace(); err != nil { // dropping entries triggers another round
		c.disk.suspend(err)
	}
}

// recordSweep updates the exponential backoff for failed removals, and reports whether the failure should be logged.
func (c *Cache) recordSweep(err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err == nil {
		c.nextSweep, c.sweepBackoff = time.Time{}, 0
	}
	if err == nil || time.Now().Before(c.nextSweep) {
		return false
	}
	c.sweepBackoff = min(max(2*c.sweepBackoff, failureBackoff), time.Hour)
	c.nextSweep = time.Now().Add(c.sweepBackoff)
	return true
}

// sweep removes the files of dropped entries. They count as used until they are removed.
func (c *Cache) sweep(ctx context.Context) (lastErr error) {
	var pending []*entry
	c.locked(func() { pending = slices.Clone(c.toRemove) })
	for _, e := range pending {
		if ctx.Err() != nil {
			break
		}
		err := c.remove(e)
		if errors.Is(err, errDiskTimeout) {
			return err
		}
		c.locked(func() {
			c.toRemove, c.used = c.toRemove[1:], c.used-e.written() // other goroutines only append
			if err != nil {
				lastErr = err
				c.queueRemoval(e)
			}
		})
	}
	return lastErr
}

// remove deletes the file of a dropped entry. A large file is truncated in steps. An open file is truncated to nothing, so
// that a stalled client cannot keep its space allocated.
func (c *Cache) remove(e *entry) error {
	var truncate bool
	var written int64
	c.locked(func() { truncate, written = e.readers > 0, e.written() })
	for rest := written - removeStep; rest > 0; rest -= removeStep {
		if err := c.shorten(e, rest); errors.Is(err, errDiskTimeout) {
			return err
		} else if err != nil {
			break // Remove reports any problem
		}
	}
	return c.disk.do("remove", func() error {
		if truncate {
			_ = os.Truncate(c.path(e), 0) // Remove reports any problem
		}
		if err := os.Remove(c.path(e)); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
}

// shorten truncates the file of a dropped entry, if it exists and is longer than length.
func (c *Cache) shorten(e *entry, length int64) error {
	return c.disk.do("remove", func() error {
		info, err := os.Stat(c.path(e))
		if err == nil && info.Size() > length {
			err = os.Truncate(c.path(e), length)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

// checkSpace recomputes the limits from the file system's free space and drops entries that exceed them (CACHE-5).
func (c *Cache) checkSpace() error {
	var written int64
	var files int
	// Read these before the free space, so that concurrent writes are counted twice rather than missed.
	c.locked(func() { written, files = c.occupied(), len(c.entries)-int(c.stats.Fills) })
	free, err := callDisk(&c.disk, "space", func() (space, error) {
		if err := os.Mkdir(c.cfg.Dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) { // the directory may have been deleted
			return space{}, err
		}
		return c.space(c.cfg.Dir)
	}, nil)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastSpaceCheck, c.maxFiles = time.Now(), maxEntries
	_, arriving := c.inTransit()
	c.spare = min(written, c.occupied()) + free.bytes - c.cfg.Keep
	c.limit = max(0, min(c.cfg.Size, c.spare-arriving))
	if free.inodes >= 0 {
		c.maxFiles = int(max(0, min(maxEntries, int64(files)+free.inodes-spareInodes)))
	}
	c.shrink()
	return nil
}

// load builds the index from the directory on its first successful call. Incomplete files are paused if they are
// resumable, and otherwise scheduled for removal.
func (c *Cache) load(ctx context.Context) error {
	var loaded bool
	c.locked(func() { loaded = c.loaded })
	if loaded {
		return nil
	}
	files, err := c.listFiles(ctx)
	if err != nil && c.cfg.Size > 0 { // a disabled cache usually has no directory
		return fmt.Errorf("read the directory: %w", err)
	}
	slices.SortFunc(files, func(a, b existingFile) int { return a.modTime.Compare(b.modTime) })
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range files {
		e := f.entry()
		if earlier := c.entries[e.digest]; earlier != nil && earlier.ready < e.ready {
			c.drop(earlier, new(uint64))
		}
		if e.ready > 0 && c.entries[e.digest] == nil {
			c.add(e)
		} else {
			c.queueRemoval(e)
		}
	}
	c.loaded = true
	c.shrink()
	return nil
}

// existingFile is a cache file left by an earlier process.
type existingFile struct {
	layout
	fileSize int64
	modTime  time.Time
}

// entry returns the entry for the file, which has no readable blocks if the file is useless. The last blocks of an
// incomplete file are not used, because a power failure may have prevented their writeback.
func (f existingFile) entry() *entry {
	e := &entry{layout: f.layout}
	switch {
	case f.fileSize == f.length():
		e.ready = f.blocks()
	case f.fileSize < f.length() && f.isResumable():
		e.ready, e.paused = max(0, f.fileSize/stride-2*dirtyBytes/blockSize), true
		e.reserved = f.length() - f.fileSize // the unused blocks take space until the fill resumes
	}
	return e
}

func (c *Cache) listFiles(ctx context.Context) (all []existingFile, err error) {
	dir, err := callDisk(&c.disk, "list", func() (*os.File, error) {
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
		infos, err := callDisk(&c.disk, "list", func() ([]fs.FileInfo, error) { return dir.Readdir(64) }, nil)
		for _, info := range infos {
			if l, ok := parseLayout(info.Name()); ok && info.Mode().IsRegular() {
				all = append(all, existingFile{l, info.Size(), info.ModTime()})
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

// purgeDue reports whether purge should run. The caller must hold mu.
func (c *Cache) purgeDue() bool {
	return c.needsPurge && c.cfg.Unneeded != nil && len(c.entries) > 0 && time.Since(c.lastPurge) >= purgeEvery
}

// purge drops the layers that are no longer needed, if a purge is due (CACHE-6).
func (c *Cache) purge(ctx context.Context) {
	var digests []string
	c.locked(func() {
		if c.purgeDue() {
			digests, c.needsPurge, c.lastPurge = slices.Collect(maps.Keys(c.entries)), false, time.Now()
		}
	})
	for batch := range slices.Chunk(digests, 1000) {
		callCtx, cancel := context.WithTimeout(ctx, callTimeout)
		unneeded, err := c.cfg.Unneeded(callCtx, batch)
		cancel()
		if err != nil {
			c.locked(func() { c.needsPurge, c.lastPurge = true, time.Now().Add(failureBackoff-purgeEvery) })
			c.cfg.Log.DebugContext(ctx, "the layer cache failed to determine which layers are still needed; retrying", "error", err)
			return
		}
		c.locked(func() {
			for _, digest := range unneeded {
				if e := c.entries[digest]; e != nil {
					c.drop(e, &c.stats.Purged)
				}
			}
		})
	}
}
