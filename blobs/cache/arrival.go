package cache

import (
	"context"
	"fmt"
	"io"
	"time"

	godigest "github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Arrival is a download from a source that must be read only once, such as an upstream registry. It differs from other
// fills (CACHE-8) as follows:
//
//   - It counts against Config.Transit instead of Config.Size, so it also works on a node with no cache.
//   - It is never looked up by digest and never reuses a cached file, because its source may claim any digest.
//   - Its readers wait however slow it is, and fall back only if it fails.
//   - A read withholds its last bytes until the whole layer's digest is verified. A range that ends before the layer's
//     last block does so only during the first five seconds of the download.
//
// When its last reader closes, the file is added to the cache if it is complete and fits, and is removed otherwise. An
// Arrival is safe for concurrent use.
type Arrival struct {
	c *Cache
	// e is nil if the download could not be started.
	e *entry
}

// Arrive starts downloading a layer if the disk is usable and has space. The caller must close the result.
func (c *Cache) Arrive(layer blobs.Layer) *Arrival {
	a := &Arrival{c: c}
	_, fills := c.disk.usable()
	if !fills || layer.Size <= 0 || layer.Size > c.cfg.Transit || godigest.Digest(layer.Digest).Validate() != nil {
		return a
	}
	if err := c.checkSpace(); err != nil {
		c.disk.suspend(err)
		return a
	}
	e := &entry{layout: newLayout(layer.Digest, layer.Size), arrived: time.Now(), lastProgress: time.Now(), readers: 1}
	e.reserved = e.length()
	c.mu.Lock()
	defer c.mu.Unlock()
	needed, unwritten := c.inTransit()
	if !c.canFill() || needed+e.diskUsage() > c.cfg.Transit || unwritten+e.diskUsage() > c.spare {
		return a
	}
	a.e, c.arrivals[e] = e, ""
	c.stats.Fills++
	c.admitted <- &fill{c: c, entry: e, layer: layer, arrival: true}
	return a
}

// Alive reports whether the download was started and has not failed or been evicted.
func (a *Arrival) Alive() (alive bool) {
	a.c.locked(func() { alive = a.e != nil && !a.e.dropped })
	return alive
}

// Open is like Cache.Open for this layer. Bytes that the arrival cannot supply are read from rest. Open may be called
// after Close.
func (a *Arrival) Open(ctx context.Context, rest blobs.Layer, offset, length int64) (io.ReadCloser, error) {
	r, err := a.c.newReader(ctx, rest, offset, length)
	if err != nil {
		return nil, err
	}
	a.c.locked(func() {
		if a.e != nil && !a.e.dropped {
			a.e.readers++
			r.file = &file{c: a.c, entry: a.e, arrival: true}
		}
	})
	return r.start()
}

// Wait blocks until the download completes or fails, or until ctx is done.
func (a *Arrival) Wait(ctx context.Context) {
	if a.e != nil {
		_ = (&file{c: a.c, entry: a.e, arrival: true}).await(ctx, a.e.blocks()-1) // readers receive the error
	}
}

// Lend makes the download available under name to Borrow on all nodes, replacing any earlier arrival with that name.
func (a *Arrival) Lend(name string) {
	a.c.mu.Lock()
	defer a.c.mu.Unlock()
	if earlier := a.c.arrivalByName(name); earlier != nil {
		a.c.arrivals[earlier] = ""
	}
	if _, ok := a.c.arrivals[a.e]; ok {
		a.c.arrivals[a.e] = name
	}
}

// Close releases the caller's reference; open readers continue. It must be called exactly once.
func (a *Arrival) Close() {
	if a.e != nil {
		a.c.locked(func() { a.c.release(a.e) })
	}
}

// Borrow returns the next bytes, starting at offset, of the arrival that node has lent under name. node may be this node.
// Borrow waits a few seconds at most.
func (c *Cache) Borrow(ctx context.Context, node, name string, offset int64) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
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
	c.locked(func() { c.stats.FromPeers += uint64(len(piece)) })
	return piece, nil
}

// The functions below require Cache.mu to be held.

// inTransit returns the disk space that arrivals need, and how much of it they have yet to write.
func (x *index) inTransit() (needed, unwritten int64) {
	for e := range x.arrivals {
		needed, unwritten = needed+e.diskUsage(), unwritten+e.reserved
	}
	return needed, unwritten
}

func (x *index) isArrival(e *entry) bool {
	_, ok := x.arrivals[e]
	return ok
}

func (x *index) arrivalByName(name string) *entry {
	for e, lent := range x.arrivals {
		if lent == name {
			return e
		}
	}
	return nil
}

// release removes a reader from e. When the last reader of an arrival leaves, the arrival is cached or dropped.
func (c *Cache) release(e *entry) {
	e.readers--
	if e.readers > 0 || !c.isArrival(e) {
		return
	}
	c.requests.count(e.digest, len(c.entries))
	victims, fits := c.findVictims(e.layout)
	if !fits || !e.isComplete() || e.size > c.cfg.Size/2 || c.entries[e.digest] != nil {
		c.drop(e, new(uint64))
		return
	}
	for _, victim := range victims {
		c.drop(victim, &c.stats.Evicted)
	}
	delete(c.arrivals, e)
	c.add(e)
	c.needsPurge = true
}
