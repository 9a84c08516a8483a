package cache

import (
	"container/list"
	"context"
	"errors"
	"hash/maphash"
	"io"
	"path/filepath"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// Cache holds layers on one node's disk. It is safe for concurrent use. While Run is not running, all reads go to the
// source.
type Cache struct {
	cfg     Config
	disk    disk
	space   func(dir string) (space, error)
	buffers sync.Pool
	// batches holds the unused buffers of the type blockBatch, and batchSlots a token for each one in use.
	batches    sync.Pool
	batchSlots chan struct{}
	// admitted holds the fills that Run has yet to start. Its capacity is Config.Fills, so sends never block.
	admitted chan *fill
	// wake triggers a maintenance round.
	wake chan struct{}
	// peerSlots holds a token for each peer request in progress.
	peerSlots chan struct{}

	mu sync.Mutex // guards the fields below and those of all entries; never held while blocking
	index
	// running is true during Run. loaded is true once the directory has been read.
	running, loaded bool
	// lastSpaceCheck is when free space was last checked. lastPurge is when Config.Unneeded was last called.
	lastSpaceCheck, lastPurge time.Time
	// nextSweep is the earliest time at which Tick triggers a retry of failed file removals.
	nextSweep    time.Time
	sweepBackoff time.Duration
	// needsPurge is true if a layer may have become unneeded since lastPurge. revision is the last one passed to Tick.
	needsPurge bool
	revision   uint64
	// peerBackoff maps failed peers to the time until which they are skipped.
	peerBackoff map[string]time.Time
	// claims holds the accepted claims of peers, oldest first.
	claims []claim
	// received is the number of bytes received from each peer.
	received map[string]int64
	stats    Figures
}

// entry is a layer on disk that is complete, being filled or paused.
type entry struct {
	layout
	// arrived is when an Arrival's download started.
	arrived time.Time

	// Cache.mu guards the fields below.
	lruElement *list.Element
	// ready is the number of readable blocks. lastProgress is when the fill last made progress.
	ready        int64
	lastProgress time.Time
	// changed is closed when ready, dropped or paused changes. It is nil if there are no waiters.
	changed chan struct{}
	// dropped is true once the entry has been removed from the index.
	dropped bool
	// resumed is true if the entry's first fill has been replaced by another.
	resumed bool
	// paused is true if the entry is incomplete and has no fill. It keeps the reservation for the whole file.
	paused  bool
	readers int
	// lastUsed is when the entry was added or last opened.
	lastUsed time.Time
	// confirmed is when the source was last known to have the layer.
	confirmed time.Time
	// reserved is the number of bytes that the fill has yet to write. Once the entry is dropped, only the fill that
	// evicted it changes this, by the bytes that it frees.
	reserved int64
	// stop cancels the fill. It is nil if no fill is running.
	stop context.CancelFunc
}

func (e *entry) isComplete() bool { return e.ready == e.blocks() }

// written returns the disk space that the file uses so far.
func (e *entry) written() int64 { return e.diskUsage() - e.reserved }

// notify wakes the goroutines that are waiting for the entry.
func (e *entry) notify() {
	if e.changed != nil {
		close(e.changed)
		e.changed = nil
	}
}

// New returns a Cache. It starts no goroutines and does not access the disk.
func New(cfg Config) (*Cache, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	c := &Cache{
		cfg:         cfg,
		space:       spaceOf,
		admitted:    make(chan *fill, cfg.Fills),
		wake:        make(chan struct{}, 1),
		peerSlots:   make(chan struct{}, maxPeerRequests),
		batchSlots:  make(chan struct{}, maxBatchedReaders),
		peerBackoff: map[string]time.Time{},
		received:    map[string]int64{},
		needsPurge:  true,
		disk:        disk{hook: cfg.Disk, log: cfg.Log, slots: make(chan struct{}, cfg.Fills+readSlots)},
	}
	c.entries, c.requests.seed, c.limit, c.maxFiles = map[string]*entry{}, maphash.MakeSeed(), cfg.Size, maxEntries
	c.arrivals, c.plainLRU = map[*entry]string{}, cfg.LRU
	c.buffers.New = func() any { return new(block) }
	c.batches.New = func() any { return new(blockBatch) }
	return c, nil
}

// readSlots is the number of concurrent disk operations that are allowed in addition to one per fill.
const readSlots = 32

// Run loads the directory, then runs fills and maintenance until ctx is done. Errors do not stop it. Before returning it
// waits for its goroutines, except for hung disk operations.
func (c *Cache) Run(ctx context.Context) error {
	var group sync.WaitGroup
	c.locked(func() { c.running = true })
	group.Go(func() { c.maintainLoop(ctx) })
	for ctx.Err() == nil {
		select {
		case f := <-c.admitted:
			group.Go(func() { f.run(ctx) })
		case <-ctx.Done():
		}
	}
	c.locked(func() { c.running = false })
	for len(c.admitted) > 0 {
		(<-c.admitted).run(ctx) // fails at once and notifies its readers
	}
	group.Wait()
	c.disk.wait()
	return nil
}

// Open returns a stream of length bytes of layer, starting at offset. The stream implements blobs.Checked. Open blocks
// until the first bytes are available. Errors from Open and from the stream are those of the source, or blobs.ErrCorrupt
// if the content does not match the digest.
func (c *Cache) Open(ctx context.Context, layer blobs.Layer, offset, length int64) (io.ReadCloser, error) {
	return c.open(ctx, layer, offset, length, peersFirst)
}

// OpenWithoutPeers is like Open, but a fill that it starts reads only the source. The source is then read once by each node. It
// suits a reader that needs the full rate of the node's link, which a peer would share between its own readers and this node.
func (c *Cache) OpenWithoutPeers(ctx context.Context, layer blobs.Layer, offset, length int64) (io.ReadCloser, error) {
	return c.open(ctx, layer, offset, length, sourceOnly)
}

func (c *Cache) open(ctx context.Context, layer blobs.Layer, offset, length int64, from fillSource) (io.ReadCloser, error) {
	r, err := c.newReader(ctx, layer, offset, length)
	if err != nil {
		return nil, err
	}
	if length > 0 {
		e, confirm := c.acquire(layer, offset, length, from)
		if confirm && isLostAtSource(ctx, layer) { // CACHE-6: let the reader see the source's error
			c.locked(func() { e.readers--; c.drop(e, &c.stats.Purged) })
		} else if e != nil {
			r.file = &file{c: c, entry: e}
		}
	}
	return r.start()
}

const (
	// nearBlocks is how many blocks ahead of a fill a read may start and still wait for it. For a short read, the limit
	// is about its own length.
	nearBlocks = 32
	// requestsToFill is the number of requests for a layer at which a range request also starts a fill.
	requestsToFill = 3
)

// acquire returns the entry for a read and registers the caller as its reader, or returns nil if the read must go to the
// source. If confirm is true, the caller must check that the source still has the layer.
func (c *Cache) acquire(layer blobs.Layer, offset, length int64, from fillSource) (e *entry, confirm bool) {
	reads, fills := c.disk.usable()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.requests.count(layer.Digest, len(c.entries))
	e, counter := c.entries[layer.Digest], &c.stats.Joined
	if e == nil && fills && (length == layer.Size || c.requests.estimate(layer.Digest) >= requestsToFill) {
		e, counter = c.startFill(layer, from), &c.stats.Filled
	} else if e != nil && fills && c.resumeFill(e, layer, from) {
		counter = &c.stats.Filled
	}
	if e == nil || !reads || !c.running || e.size != layer.Size || offset/blockSize > e.ready+min(nearBlocks, length/blockSize+1) {
		c.stats.Passed++
		return nil, false
	}
	if e.isComplete() {
		counter = &c.stats.Hits
		confirm = layer.Stat != nil && time.Since(e.confirmed) >= confirmEvery
		if confirm {
			e.confirmed = time.Now()
		}
	}
	*counter++
	c.addReader(e)
	return e, confirm
}

// isLostAtSource reports whether the source says that the layer is missing or too short. It is false if the source
// does not respond.
func isLostAtSource(ctx context.Context, layer blobs.Layer) bool {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	size, err := layer.Stat(ctx)
	return errors.Is(err, blobs.ErrNotFound) || (err == nil && size < layer.Size)
}

// Has reports whether the cache has or is filling a layer, and whether its file is complete.
func (c *Cache) Has(digest string) (admitted, complete bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[digest]
	return e != nil, e != nil && e.isComplete()
}

// Loaded reports whether Run has read the directory. Until then, the cache admits no layers.
func (c *Cache) Loaded() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.loaded
}

// Figures returns the cache's current statistics.
func (c *Cache) Figures() Figures {
	_, fills := c.disk.usable()
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.stats
	f.Bytes, f.Limit, f.Layers, f.Failing = c.used, c.limit, int64(len(c.entries)), !fills
	return f
}

func (c *Cache) locked(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

func (c *Cache) path(e *entry) string { return filepath.Join(c.cfg.Dir, e.name) }
