package meta

import (
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// cacheBytes limits the cached rows, as measured by estimateSize. It fits about a thousand images.
	cacheBytes = 8 << 20
	// cacheSlots is the number of slots in the cache. Each takes 16 bytes.
	cacheSlots = 1 << 14
)

// rowCache caches the decoded rows of one store, and the absence of rows, for Views at any index.
//
// Each key hashes to one slot, which it shares with other keys. Apply records the index of each write in the slot before
// any View can have that index. A row read at one index is valid at another if the slot was last written at or before
// both. A push therefore invalidates only the slots that it writes, and readers never block.
type rowCache struct {
	slots [cacheSlots]struct {
		row     atomic.Pointer[cachedRow]
		written atomic.Uint64
	}

	mu    sync.Mutex // held to change a slot's row; guards the fields below
	bytes int
	// hand is the next slot to evict.
	hand int
}

// cachedRow is the row that a key had at an index. It is immutable.
type cachedRow struct {
	key   string
	index uint64
	row   proto.Message
	bytes int
}

// slotOf hashes a key with FNV-1a.
func slotOf[Key string | []byte](key Key) uint32 {
	sum := uint32(2166136261)
	for i := range len(key) {
		sum = (sum ^ uint32(key[i])) * 16777619
	}
	return (sum ^ sum>>16) % cacheSlots
}

// invalidate records the writes of a command. index must be above that of every View.
func (c *rowCache) invalidate(writes []write, index uint64) {
	for _, w := range writes {
		c.slots[slotOf(w.key)].written.Store(index)
	}
}

// invalidateAll is like invalidate, for a command that changes how all rows are decoded.
func (c *rowCache) invalidateAll(index uint64) {
	for i := range c.slots {
		c.slots[i].written.Store(index)
	}
}

// get returns the row that key has at index, if it is cached.
func (c *rowCache) get(key []byte, index uint64) (proto.Message, bool) {
	slot := &c.slots[slotOf(key)]
	cached := slot.row.Load() // load the row first, so that written includes every write that the row reflects
	if cached == nil || cached.key != string(key) || slot.written.Load() > min(index, cached.index) {
		return nil, false
	}
	return cached.row, true
}

// put caches the row that key has at index. It does nothing if the row is outdated or too large, or if another goroutine
// holds the lock.
func (c *rowCache) put(key []byte, index uint64, row proto.Message, encoded int) {
	slot, bytes := &c.slots[slotOf(key)], estimateSize(key, row, encoded)
	if bytes > cacheBytes/8 || slot.written.Load() > index || !c.mu.TryLock() {
		return
	}
	defer c.mu.Unlock()
	c.bytes += bytes
	c.uncount(slot.row.Swap(&cachedRow{string(key), index, row, bytes}))
	for ; c.bytes > cacheBytes; c.hand = (c.hand + 1) % cacheSlots {
		c.uncount(c.slots[c.hand].row.Swap(nil))
	}
}

func (c *rowCache) uncount(cached *cachedRow) {
	if cached != nil {
		c.bytes -= cached.bytes
	}
}

// estimateSize returns a generous estimate of the memory that a cached row uses, given its encoded size.
func estimateSize(key []byte, row proto.Message, encoded int) int {
	const structs, item = 640, 112
	items := 0
	switch row := row.(type) {
	case *metav1.Manifest:
		items = len(row.GetAnnotations()) + len(row.GetBlobs()) + len(row.GetOptionalBlobs()) + len(row.GetChildren())
	case *metav1.Secret:
		items = len(row.GetLimit().GetRepositories())
	case *metav1.Verdict:
		items = 4*(len(row.GetJudgements())+len(row.GetFormer())) + len(row.GetSeen()) + len(row.GetSigners())
	case *metav1.VerdictPolicy:
		items = 4 * (len(row.GetSigners()) + len(row.GetRequirements()) + len(row.GetGates()))
	case *metav1.Report:
		items = len(row.GetCounts()) + len(row.GetCovered()) + 2*len(row.GetDocuments())
	case *metav1.AttachmentReport:
		items = 2 * (len(row.GetDocuments()) + len(row.GetStatements()))
	case *metav1.Exemptions:
		items = 3 * len(row.GetExemptions())
	case *metav1.Revocations:
		items = 3 * len(row.GetRevocations())
	case *metav1.Account:
		items = len(row.GetGroups())
	}
	return structs + (len(key)+encoded)*5/4 + items*item
}

// SkipHotRows makes the view bypass the row cache. Verification and garbage collection use it, because a cached row would
// hide damage to the store, and a pass over all rows would evict those that pulls need.
func (v *View) SkipHotRows() { v.cache = nil }

// lookup returns the row at key, or nil if there is none. In a View the row is shared with other Views; Apply gets its
// own copy. Use it only for rows that are written by commands alone.
func lookup[T any, Row interface {
	*T
	proto.Message
}](r *rows, key []byte) Row {
	if r.cache != nil && r.err == nil {
		if cached, ok := r.cache.get(key, r.cacheIndex); ok {
			row, _ := cached.(Row) // a key always holds the same type of row
			return row
		}
	}
	row := Row(new(T))
	if !r.read(key, row) {
		row = nil
	}
	if r.cache != nil && r.err == nil {
		r.cache.put(key, r.cacheIndex, row, len(r.val))
	}
	return row
}

// allRows returns the rows whose keys start with prefix. It bypasses the row cache.
func allRows[T any, Row interface {
	*T
	proto.Message
}](r *rows, prefix []byte) (all []Row) {
	r.scan(prefix, nil, func(k, value []byte) bool {
		row := Row(new(T))
		all = append(all, row)
		return r.decode(k, value, row)
	})
	return all
}
