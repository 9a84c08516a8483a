package cache

import (
	"container/list"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// index says which layers there are, and decides which stay. It does not touch the disk. All functions of this file are for who holds
// Cache.mu.
type index struct {
	entries map[string]*entry
	// arrivals are none of the entries, and no part of used. Each has the name under which it is lent, or none.
	arrivals map[*entry]string
	// recent has the entries, the one that was used last in front.
	recent list.List
	asked  frequency
	// doomed have left the index, and their files wait for tidy.
	doomed []*entry
	// used is what entries and doomed take, in bytes. unwritten is the part of it that fills have still to write.
	used, unwritten int64
	// limit and most bound used and the number of entries, as the file system was seen last.
	limit int64
	most  int
	// spare is what could be written then, if all entries gave way.
	spare int64
}

func (x *index) add(e *entry) {
	x.entries[e.digest], e.place = e, x.recent.PushFront(e)
	x.used, x.unwritten = x.used+e.takes(), x.unwritten+e.reserved
}

// wrote notes that the fill of e has that many bytes less to write.
func (x *index) wrote(e *entry, bytes int64) {
	if x.arriving(e) {
		e.reserved -= bytes
	} else if !e.gone {
		e.reserved, x.unwritten = e.reserved-bytes, x.unwritten-bytes
	}
}

// use makes the caller a reader of e.
func (x *index) use(e *entry) {
	e.readers++
	x.recent.MoveToFront(e.place)
}

// take takes an entry out, and ends its fill. Its file is the caller's to remove.
func (x *index) take(e *entry) {
	if x.arriving(e) {
		delete(x.arrivals, e)
	} else {
		delete(x.entries, e.digest)
		x.recent.Remove(e.place)
		x.used, x.unwritten = x.used-e.takes(), x.unwritten-e.reserved
	}
	e.gone = true
	e.tell()
	if e.stop != nil {
		e.stop()
	}
}

// doom leaves the file of an entry that is out to tidy.
func (x *index) doom(e *entry) {
	x.doomed = append(x.doomed, e)
	x.used += e.written()
}

// drop takes an entry out and has its file removed. why is the figure that counts it.
func (c *Cache) drop(e *entry, why *uint64) {
	if e.gone {
		return
	}
	*why++
	c.take(e)
	c.doom(e)
	c.nudge()
}

// spared is how many layers the search for room passes over before it gives up.
const spared = 128

// room answers what must go for a new file: the layers that were used longest ago, except those that are in use or were asked for more
// often than the new one. So a scan of the whole registry displaces nothing that is pulled again and again.
func (x *index) room(l layout) (victims []*entry, ok bool) {
	wanted, passed := x.asked.of(l.digest), 0
	bytes, files := x.used+l.takes()-x.limit, len(x.entries)+1-x.most
	for at := x.recent.Back(); bytes > 0 || files > len(victims); at = at.Prev() {
		if at == nil || passed > spared {
			return nil, false
		}
		e := at.Value.(*entry)
		if e.readers > 0 || !e.whole() || x.asked.of(e.digest) > wanted {
			passed++
			continue
		}
		victims, bytes = append(victims, e), bytes-e.takes()
	}
	return victims, true
}

// begin admits a layer that is not there, and hands its fill to Run; nil: it is not admitted.
func (c *Cache) begin(layer blobs.Layer) *entry {
	if !c.running || !c.loaded || c.figures.Fills >= int64(c.cfg.Fills) || layer.Size <= 0 || layer.Size > c.cfg.Size/2 {
		return nil
	}
	e := &entry{layout: newLayout(layer.Digest, layer.Size), progressed: time.Now()}
	victims, ok := c.room(e.layout)
	if !ok {
		if time.Since(c.looked) >= restTime { // the disk may have more room by now
			c.nudge()
		}
		return nil
	}
	for _, victim := range victims {
		c.take(victim)
	}
	e.reserved = e.length()
	c.add(e)
	c.unsure = true
	c.figures.Evicted += uint64(len(victims))
	c.figures.Fills++
	c.admitted <- &fill{c: c, entry: e, layer: layer, victims: victims}
	return e
}

// shrink drops layers, in use or not, until the rest is within the bounds.
func (c *Cache) shrink() {
	for e := range c.arrivals {
		if c.spare < 0 {
			c.drop(e, &c.figures.GivenWay)
		}
	}
	over := c.used - c.limit
	for _, e := range c.doomed {
		over -= e.written()
	}
	for c.recent.Len() > 0 && (over > 0 || len(c.entries) > c.most) {
		e := c.recent.Back().Value.(*entry)
		over -= e.takes()
		c.drop(e, &c.figures.GivenWay)
	}
}
