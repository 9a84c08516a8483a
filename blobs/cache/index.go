package cache

import (
	"container/list"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// index tracks the cached layers and implements the eviction policy. It does not access the disk. All functions in this
// file require Cache.mu to be held.
type index struct {
	entries map[string]*entry
	// arrivals maps each arrival to the name under which it is lent, or "". Arrivals are not included in entries or used.
	arrivals map[*entry]string
	// recent lists the entries, most recently used first.
	recent   list.List
	requests frequency
	// plainLRU is Config.LRU.
	plainLRU bool
	// toRemove holds dropped entries whose files have yet to be removed.
	toRemove []*entry
	// used is the space of entries and toRemove, in bytes. unwritten is the part of it that fills have yet to write.
	used, unwritten int64
	// evicting is the space of evicted files that fills have yet to remove. It is not included in used.
	evicting int64
	// limit and maxFiles bound used and the number of entries, based on the last check of the file system.
	limit    int64
	maxFiles int
	// spare is the space that would have been available at that check if all entries were evicted.
	spare int64
}

// occupied returns the disk space that the files of cached and evicted layers take now.
func (x *index) occupied() int64 { return x.used - x.unwritten + x.evicting }

func (x *index) add(e *entry) {
	e.lastUsed = time.Now()
	x.entries[e.digest], e.lruElement = e, x.recent.PushFront(e)
	x.used, x.unwritten = x.used+e.diskUsage(), x.unwritten+e.reserved
}

// recordWrite reduces the reservation of e by the bytes that its fill has written.
func (x *index) recordWrite(e *entry, bytes int64) {
	if x.isArrival(e) {
		e.reserved -= bytes
	} else if !e.dropped {
		e.reserved, x.unwritten = e.reserved-bytes, x.unwritten-bytes
	}
}

// addReader registers a reader of e and marks e as recently used.
func (x *index) addReader(e *entry) {
	e.readers, e.lastUsed = e.readers+1, time.Now()
	x.recent.MoveToFront(e.lruElement)
}

// detach removes e from the index and cancels its fill. The caller must remove its file.
func (x *index) detach(e *entry) {
	if x.isArrival(e) {
		delete(x.arrivals, e)
	} else {
		delete(x.entries, e.digest)
		x.recent.Remove(e.lruElement)
		x.used, x.unwritten = x.used-e.diskUsage(), x.unwritten-e.reserved
	}
	e.dropped = true
	e.notify()
	if e.stop != nil {
		e.stop()
	}
}

// queueRemoval schedules the removal of a detached entry's file.
func (x *index) queueRemoval(e *entry) {
	x.toRemove = append(x.toRemove, e)
	x.used += e.written()
}

// drop detaches e, schedules the removal of its file and increments counter.
func (c *Cache) drop(e *entry, counter *uint64) {
	if e.dropped {
		return
	}
	*counter++
	c.detach(e)
	c.queueRemoval(e)
	c.triggerMaintenance()
}

// maxSkipped is how many entries findVictims may skip before it gives up.
const maxSkipped = 128

// isLarge reports whether a file takes more than a sixteenth of the cache.
func (x *index) isLarge(l layout) bool { return l.size > x.limit/16 }

// isProtected reports whether e is small and was used recently. Config.LRU protects nothing.
func (x *index) isProtected(e *entry) bool {
	return !x.plainLRU && !x.isLarge(e.layout) && time.Since(e.lastUsed) < keepSmall
}

// evictableSmall returns how many bytes of protected entries a new file may evict. A large layer leaves them half of the
// cache.
func (x *index) evictableSmall(l layout) int64 {
	if !x.isLarge(l) {
		return x.used
	}
	bytes := -x.limit / 2
	for _, e := range x.entries {
		if x.isProtected(e) {
			bytes += e.diskUsage()
		}
	}
	return bytes
}

// findVictims returns the entries to evict to make room for a new file. It picks the least recently used, skipping those
// that are in use or were requested more often than the new layer. A scan of the whole registry therefore does not evict
// popular layers, and a series of large layers does not evict all small ones (CACHE-9).
func (x *index) findVictims(l layout) (victims []*entry, ok bool) {
	bytes, files := x.used+l.diskUsage()-x.limit, len(x.entries)+1-x.maxFiles
	if bytes <= 0 && files <= 0 {
		return nil, true
	}
	popularity, skipped, small := x.requests.estimate(l.digest), 0, x.evictableSmall(l)
	for element := x.recent.Back(); bytes > 0 || files > len(victims); element = element.Prev() {
		if element == nil || skipped > maxSkipped {
			return nil, false
		}
		e := element.Value.(*entry)
		isSmall := x.isProtected(e)
		if isSmall && small <= 0 && bytes > 0 {
			continue
		}
		if e.readers > 0 || (!e.isComplete() && !e.paused) || (!x.plainLRU && x.requests.estimate(e.digest) > popularity) {
			skipped++
			continue
		}
		if isSmall {
			small -= e.diskUsage()
		}
		victims, bytes = append(victims, e), bytes-e.diskUsage()
	}
	return victims, true
}

// canFill reports whether Run accepts another fill.
func (c *Cache) canFill() bool { return c.running && c.loaded && c.stats.Fills < int64(c.cfg.Fills) }

// startFill adds an entry for an uncached layer and passes its fill to Run. It returns nil if the layer is not admitted.
func (c *Cache) startFill(layer blobs.Layer, from fillSource) *entry {
	if !c.canFill() || layer.Size <= 0 || layer.Size > c.cfg.Size/2 {
		return nil
	}
	e := &entry{layout: newFillLayout(layer.Digest, layer.Size), lastProgress: time.Now()}
	victims, ok := c.findVictims(e.layout)
	if !ok {
		if time.Since(c.lastSpaceCheck) >= failureBackoff { // the disk may have more space by now
			c.triggerMaintenance()
		}
		return nil
	}
	f := &fill{c: c, entry: e, layer: layer, from: from, victims: victims}
	for _, victim := range victims {
		c.detach(victim)
		f.victimBytes += victim.written()
	}
	c.evicting += f.victimBytes
	e.reserved = e.length()
	c.add(e)
	c.needsPurge = true
	c.stats.Evicted += uint64(len(victims))
	c.stats.Fills++
	c.admitted <- f
	return e
}

// pause keeps the readable blocks of an entry whose fill has ended early, so that resumeFill can continue after them.
func (c *Cache) pause(e *entry) {
	c.stats.FailedFills++
	e.paused = true
	e.notify()
}

// resumeFill passes the fill of a paused entry to Run, and reports whether it did.
func (c *Cache) resumeFill(e *entry, layer blobs.Layer, from fillSource) bool {
	if !e.paused || !c.canFill() || e.size != layer.Size {
		return false
	}
	e.paused, e.resumed, e.lastProgress = false, true, time.Now()
	c.stats.Fills++
	c.admitted <- &fill{c: c, entry: e, layer: layer, from: from, first: e.ready}
	return true
}

// shrink drops entries, even those in use, until the cache is within its limits.
func (c *Cache) shrink() {
	for e := range c.arrivals {
		if c.spare < 0 {
			c.drop(e, &c.stats.GivenWay)
		}
	}
	over := c.used - c.limit
	for _, e := range c.toRemove {
		over -= e.written()
	}
	for c.recent.Len() > 0 && (over > 0 || len(c.entries) > c.maxFiles) {
		e := c.recent.Back().Value.(*entry)
		over -= e.diskUsage()
		c.drop(e, &c.stats.GivenWay)
	}
}
