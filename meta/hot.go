package meta

import (
	"sync"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// hotBytes bounds the rows that are kept, as weigh counts them: a thousand images or so.
	hotBytes = 8 << 20
	// hotSlots is how many places there are for them. Each takes 16 bytes.
	hotSlots = 1 << 14
)

// hotRows are decoded rows of one store that Views have looked up, absent ones too, for the Views of any index.
//
// A key has one slot, which it shares with others. Apply notes there the index of each write, before a View can have that
// index. A row that was read at one index holds at another if the slot was last written at or before both: nothing lies
// between them then. So a push costs only the rows in the slots that it writes, and nobody who reads waits for anybody.
type hotRows struct {
	slots [hotSlots]struct {
		row     atomic.Pointer[hotRow]
		written atomic.Uint64
	}

	mu    sync.Mutex // is held to change a slot's row, and guards what follows
	bytes int
	// hand is the slot that is emptied next when room is needed.
	hand int
}

// hotRow is what a key had at an index. Immutable.
type hotRow struct {
	key   string
	index uint64
	row   proto.Message
	bytes int
}

// slotOf hashes a key by FNV-1a.
func slotOf[Key string | []byte](key Key) uint32 {
	sum := uint32(2166136261)
	for i := range len(key) {
		sum = (sum ^ uint32(key[i])) * 16777619
	}
	return (sum ^ sum>>16) % hotSlots
}

// written is told by Apply what a command writes, with an index above that of every View.
func (h *hotRows) written(writes []write, index uint64) {
	for _, w := range writes {
		h.slots[slotOf(w.key)].written.Store(index)
	}
}

// get answers the row that key has at index, if that is known.
func (h *hotRows) get(key []byte, index uint64) (proto.Message, bool) {
	slot := &h.slots[slotOf(key)]
	kept := slot.row.Load() // first: the writes that it has seen must be among those that are looked at
	if kept == nil || kept.key != string(key) || slot.written.Load() > min(index, kept.index) {
		return nil, false
	}
	return kept.row, true
}

// keep takes the row that key has at index, unless that is outdated or somebody else is at it.
func (h *hotRows) keep(key []byte, index uint64, row proto.Message, encoded int) {
	slot, bytes := &h.slots[slotOf(key)], weigh(key, row, encoded)
	if bytes > hotBytes/8 || slot.written.Load() > index || !h.mu.TryLock() {
		return
	}
	defer h.mu.Unlock()
	h.bytes += bytes
	h.forget(slot.row.Swap(&hotRow{string(key), index, row, bytes}))
	for ; h.bytes > hotBytes; h.hand = (h.hand + 1) % hotSlots {
		h.forget(h.slots[h.hand].row.Swap(nil))
	}
}

func (h *hotRows) forget(kept *hotRow) {
	if kept != nil {
		h.bytes -= kept.bytes
	}
}

// weigh answers what a row of so many encoded bytes takes in memory, on the high side.
func weigh(key []byte, row proto.Message, encoded int) int {
	const structs, item = 640, 112
	items := 0
	switch row := row.(type) {
	case *metav1.Manifest:
		items = len(row.GetAnnotations()) + len(row.GetBlobs()) + len(row.GetOptionalBlobs()) + len(row.GetChildren())
	case *metav1.Secret:
		items = len(row.GetLimit().GetRepositories())
	case *metav1.Verdict:
		items = 4*(len(row.GetJudgements())+len(row.GetFormer())) + len(row.GetSeen()) + len(row.GetSigners())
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

// SkipHotRows has the view read every row from the store. It is for who verifies or collects: a hot row would hide damage to
// the store, and a pass over all rows would push out those of pulls.
func (v *View) SkipHotRows() { v.hot = nil }

// lookup answers the row at key, nil when there is none. A View's is shared with other Views; Apply gets one of its own. It is
// for rows that only commands write.
func lookup[T any, Row interface {
	*T
	proto.Message
}](r *rows, key []byte) Row {
	if r.hot != nil && r.err == nil {
		if kept, ok := r.hot.get(key, r.hotAt); ok {
			row, _ := kept.(Row) // a key has rows of one type
			return row
		}
	}
	row := Row(new(T))
	if !r.read(key, row) {
		row = nil
	}
	if r.hot != nil && r.err == nil {
		r.hot.keep(key, r.hotAt, row, len(r.val))
	}
	return row
}
