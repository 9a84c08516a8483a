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

// Cache is the layers on one node's disk. Safe for concurrent use. Before and after Run every read goes to the source.
type Cache struct {
	cfg     Config
	disk    disk
	space   func(dir string) (space, error)
	buffers sync.Pool
	// admitted are fills that Run has still to start. It has room for all that there may be.
	admitted chan *fill
	// wake asks for a round of tidy.
	wake chan struct{}
	// answering has one in it for each question of a peer.
	answering chan struct{}

	mu sync.Mutex // guards what follows, and what entry says. Nobody who holds it waits for anything
	index
	// running is true during Run, loaded once the directory was read.
	running, loaded bool
	// looked is when the file system was last asked for its space, purged when Config.Unneeded was.
	looked, purged time.Time
	// sweepAgain is when files that could not be removed are worth a round of their own.
	sweepAgain time.Time
	sweepPause time.Duration
	// unsure says that a layer may have become unneeded since; revision is the last that Tick was told.
	unsure   bool
	revision uint64
	// shunned are peers that are not asked until then.
	shunned map[string]time.Time
	// given is how many bytes each peer has given.
	given   map[string]int64
	figures Figures
}

// entry is one layer on the disk, whole or on its way.
type entry struct {
	layout

	// The rest is guarded by Cache.mu.
	place *list.Element
	// ready is how many blocks may be read; progressed is when the fill last got one.
	ready      int64
	progressed time.Time
	// moved is closed at the next change of ready or gone; nil while nobody waits.
	moved chan struct{}
	// gone: it has left the index.
	gone    bool
	readers int
	// confirmed is when the source was last seen to have the layer.
	confirmed time.Time
	// reserved is what its fill has not written, in bytes. It stays as it is once the entry is gone.
	reserved int64
	// stop ends its fill; nil without one.
	stop context.CancelFunc
}

func (e *entry) whole() bool { return e.ready == e.blocks() }

// written is what its file takes so far.
func (e *entry) written() int64 { return e.takes() - e.reserved }

// tell wakes who waits for the entry.
func (e *entry) tell() {
	if e.moved != nil {
		close(e.moved)
		e.moved = nil
	}
}

// New makes a Cache. It starts nothing, and does not touch the disk.
func New(cfg Config) (*Cache, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	c := &Cache{
		cfg: cfg, space: spaceOf, admitted: make(chan *fill, cfg.Fills), wake: make(chan struct{}, 1),
		answering: make(chan struct{}, maxAnswers), shunned: map[string]time.Time{}, given: map[string]int64{}, unsure: true,
		disk: disk{before: cfg.Disk, log: cfg.Log, slots: make(chan struct{}, cfg.Fills+readSlots)},
	}
	c.entries, c.asked.seed, c.limit, c.most = map[string]*entry{}, maphash.MakeSeed(), cfg.Size, maxEntries
	c.arrivals = map[*entry]string{}
	c.buffers.New = func() any { return new(block) }
	return c, nil
}

// readSlots is how many calls to the disk there may be at once besides one for each fill.
const readSlots = 32

// Run reads the directory, then fills and tidies until ctx ends. It waits for all that it started, except for calls to a disk that
// hangs. Nothing that fails ends it.
func (c *Cache) Run(ctx context.Context) error {
	var group sync.WaitGroup
	c.locked(func() { c.running = true })
	group.Go(func() { c.keep(ctx) })
	for ctx.Err() == nil {
		select {
		case f := <-c.admitted:
			group.Go(func() { f.run(ctx) })
		case <-ctx.Done():
		}
	}
	c.locked(func() { c.running = false })
	for len(c.admitted) > 0 {
		(<-c.admitted).run(ctx) // only ends, and tells its readers
	}
	group.Wait()
	c.disk.wait()
	return nil
}

// Open reads length bytes of a layer from offset, as blobs.Store does; the stream is a blobs.Checked. It answers when the first bytes
// are there. Its errors, and those of the stream, are the source's, or blobs.ErrCorrupt for a layer with another digest.
func (c *Cache) Open(ctx context.Context, layer blobs.Layer, offset, length int64) (io.ReadCloser, error) {
	r, err := c.newReader(ctx, layer, offset, length)
	if err != nil {
		return nil, err
	}
	if length > 0 {
		e, confirm := c.enter(layer, offset, length)
		if confirm && lost(ctx, layer) { // CACHE-6: its reader meets what the source has to say
			c.locked(func() { e.readers--; c.drop(e, &c.figures.Purged) })
		} else if e != nil {
			r.file = &file{c: c, entry: e}
		}
	}
	return r.begin()
}

const (
	// nearBlocks is how far ahead of a fill a read may begin and wait for it. A short one waits for about its own length.
	nearBlocks = 32
	// partsToFill is how often parts of a layer are asked for before all of it is fetched.
	partsToFill = 3
)

// enter answers the entry for a read, of which the caller is then a reader; nil: it goes to the source. confirm says that it is the
// caller's turn to ask whether the source has the layer.
func (c *Cache) enter(layer blobs.Layer, offset, length int64) (e *entry, confirm bool) {
	reads, fills := c.disk.usable()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.asked.count(layer.Digest, len(c.entries))
	e, how := c.entries[layer.Digest], &c.figures.Joined
	if e == nil && fills && (length == layer.Size || c.asked.of(layer.Digest) >= partsToFill) {
		e, how = c.begin(layer), &c.figures.Filled
	}
	if e == nil || !reads || !c.running || e.size != layer.Size || offset/blockSize > e.ready+min(nearBlocks, length/blockSize+1) {
		c.figures.Passed++
		return nil, false
	}
	if e.whole() {
		how = &c.figures.Hits
		if confirm = layer.Stat != nil && time.Since(e.confirmed) >= confirmEvery; confirm {
			e.confirmed = time.Now()
		}
	}
	*how++
	c.use(e)
	return e, confirm
}

// lost says whether the source is known not to have a layer as it should. One that does not answer has lost nothing.
func lost(ctx context.Context, layer blobs.Layer) bool {
	ctx, cancel := context.WithTimeout(ctx, confirmTime)
	defer cancel()
	size, err := layer.Stat(ctx)
	return errors.Is(err, blobs.ErrNotFound) || err == nil && size != layer.Size
}

// Figures answers where the cache stands.
func (c *Cache) Figures() Figures {
	_, fills := c.disk.usable()
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.figures
	f.Bytes, f.Limit, f.Layers, f.Failing = c.used, c.limit, int64(len(c.entries)), !fills
	return f
}

func (c *Cache) locked(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

func (c *Cache) path(e *entry) string { return filepath.Join(c.cfg.Dir, e.name) }
