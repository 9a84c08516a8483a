package cache

import (
	"context"
	"fmt"
	"io"
	"time"

	godigest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Arrival is a fill from a source that is to be read once, such as another registry. It differs from other fills (CACHE-8):
//
//   - It needs room within Config.Transit, not within Config.Size, so a node without a cache has arrivals too.
//   - Nobody finds it by its digest, and it finds no file by that: its source may claim any.
//   - Its readers wait however slow it is. They leave only when it has failed.
//   - The last bytes of every read, also of a part, wait until the whole layer has its digest.
//
// When its last reader has gone it becomes a layer of the cache if it is whole and there is room, or is removed. Safe for concurrent use.
type Arrival struct {
	c *Cache
	// e is nil for one that found no room.
	e *entry
}

// Arrive begins to fill a layer, if the disk works and has room. The caller closes what it answers.
func (c *Cache) Arrive(layer blobs.Layer) *Arrival {
	a := &Arrival{c: c}
	if _, fills := c.disk.usable(); !fills || layer.Size <= 0 || layer.Size > c.cfg.Transit || godigest.Digest(layer.Digest).Validate() != nil {
		return a
	}
	if err := c.look(); err != nil {
		c.disk.rest(err)
		return a
	}
	e := &entry{layout: newLayout(layer.Digest, layer.Size), progressed: time.Now(), readers: 1}
	e.reserved = e.length()
	c.mu.Lock()
	defer c.mu.Unlock()
	taken, unwritten := c.inTransit()
	if !c.running || !c.loaded || c.figures.Fills >= int64(c.cfg.Fills) || taken+e.takes() > c.cfg.Transit || unwritten+e.takes() > c.spare {
		return a
	}
	a.e, c.arrivals[e] = e, ""
	c.figures.Fills++
	c.admitted <- &fill{c: c, entry: e, layer: layer, arrival: true}
	return a
}

// Alive says whether it has a file, which its fill has not given up.
func (a *Arrival) Alive() (alive bool) {
	a.c.locked(func() { alive = a.e != nil && !a.e.gone })
	return alive
}

// Open is Cache.Open for this layer. What the arrival does not give is read from rest. It may be called after Close.
func (a *Arrival) Open(ctx context.Context, rest blobs.Layer, offset, length int64) (io.ReadCloser, error) {
	r, err := a.c.newReader(ctx, rest, offset, length)
	if err != nil {
		return nil, err
	}
	a.c.locked(func() {
		if a.e != nil && !a.e.gone {
			a.e.readers++
			r.file = &file{c: a.c, entry: a.e, arrival: true}
		}
	})
	return r.begin()
}

// Wait returns when the layer is whole, or will not become so, or ctx ends.
func (a *Arrival) Wait(ctx context.Context) {
	if a.e != nil {
		_ = (&file{c: a.c, entry: a.e, arrival: true}).await(ctx, a.e.blocks()-1) // its readers hear why
	}
}

// Lend lets all nodes Borrow its bytes under a name, in the place of an earlier arrival of that name.
func (a *Arrival) Lend(name string) {
	a.c.mu.Lock()
	defer a.c.mu.Unlock()
	if earlier := a.c.lent(name); earlier != nil {
		a.c.arrivals[earlier] = ""
	}
	if _, here := a.c.arrivals[a.e]; here {
		a.c.arrivals[a.e] = name
	}
}

// Close leaves the arrival to its readers. Call it once.
func (a *Arrival) Close() {
	if a.e != nil {
		a.c.locked(func() { a.c.leave(a.e) })
	}
}

// Borrow answers the next bytes from offset of what a node lends, which may be this one. It waits for them for a few seconds.
func (c *Cache) Borrow(ctx context.Context, node, name string, offset int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	q := Question{Arrival: name, Offset: offset}
	if c.cfg.Peers == nil {
		return c.Answer(ctx, q)
	}
	if self, _ := c.cfg.Peers.Nodes(); node == self {
		return c.Answer(ctx, q)
	}
	piece, err := c.cfg.Peers.Ask(ctx, node, q)
	if err != nil {
		return nil, fmt.Errorf("ask node %s: %w", node, err)
	}
	c.locked(func() { c.figures.FromPeers += uint64(len(piece)) })
	return piece, nil
}

// The rest of this file is for who holds Cache.mu.

// inTransit is what arrivals take on the disk, and how much of that they have still to write.
func (x *index) inTransit() (taken, unwritten int64) {
	for e := range x.arrivals {
		taken, unwritten = taken+e.takes(), unwritten+e.reserved
	}
	return taken, unwritten
}

func (x *index) arriving(e *entry) bool {
	_, is := x.arrivals[e]
	return is
}

func (x *index) lent(name string) *entry {
	for e, lent := range x.arrivals {
		if lent == name {
			return e
		}
	}
	return nil
}

// leave ends a read of e. The last one of an arrival decides what becomes of it.
func (c *Cache) leave(e *entry) {
	if e.readers--; e.readers > 0 || !c.arriving(e) {
		return
	}
	c.asked.count(e.digest, len(c.entries))
	victims, room := c.room(e.layout)
	if !room || !e.whole() || e.size > c.cfg.Size/2 || c.entries[e.digest] != nil {
		c.drop(e, new(uint64))
		return
	}
	for _, victim := range victims {
		c.drop(victim, &c.figures.Evicted)
	}
	delete(c.arrivals, e)
	c.add(e)
	c.unsure = true
}
