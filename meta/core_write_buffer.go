package meta

import (
	"maps"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/kv"
)

// writeBuffer holds the writes of one command on top of the current batch (META-3). Reads see the buffered writes. The
// buffer is discarded if the command is rejected or panics.
type writeBuffer struct {
	base   kv.Reader
	writes map[string]write
	// earlier lies between writes and base. It is nil except in a Draft.
	earlier *draftWrites
	// index has the keys of writes. It is nil until a scan finds more than maxUnindexedWrites.
	index *keyIndex
	// room holds, for each key range that isFull has counted, a number of rows that can still be added.
	room map[byte]int
}

// isFull reports whether count, which counts rows of a key range, has reached the limit of that range. It calls count again only
// after enough writes to reach the limit, so that adding many rows takes linear time.
func (b *writeBuffer) isFull(in byte, limit int, count func() int) bool {
	if b.room == nil {
		b.room = map[byte]int{}
	}
	if b.room[in] <= 0 {
		b.room[in] = limit - count()
	}
	return b.room[in] <= 0
}

// maxUnindexedWrites is the number of writes up to which a scan looks at each of them.
const maxUnindexedWrites = 512

// keyIndex holds the sorted keys of each key range.
type keyIndex [256][]string

func (x *keyIndex) add(key string) {
	if i, found := slices.BinarySearch(x[key[0]], key); !found {
		x[key[0]] = slices.Insert(x[key[0]], i, key)
	}
}

// within returns the sorted keys in [low, high).
func (x *keyIndex) within(low, high []byte) (out []string) {
	first, last := 0, len(x)-1
	if len(low) > 0 {
		first = int(low[0])
	}
	if len(high) > 0 {
		last = int(high[0])
	}
	for prefix := first; prefix <= last; prefix++ {
		keys := x[prefix]
		for i, _ := slices.BinarySearch(keys, string(low)); i < len(keys) && (high == nil || keys[i] < string(high)); i++ {
			out = append(out, keys[i])
		}
	}
	return out
}

func (b *writeBuffer) get(key, buf []byte) ([]byte, bool, error) {
	w, ok := b.writes[string(key)]
	if !ok && b.earlier != nil {
		w, ok = b.earlier.rows[string(key)]
	}
	if ok {
		if w.del {
			return buf, false, nil
		}
		return append(buf, w.value...), true, nil
	}
	return b.base.Get(key, buf)
}

// scan merges the buffered writes with the underlying rows. fn may write, and sees the rows as they were when the scan
// began.
func (b *writeBuffer) scan(low, high []byte, fn func(key, value []byte) bool) (err error) {
	buffered := b.uncommitted(low, high)
	it, err := b.base.Iterate(low, high)
	if err != nil {
		return err
	}
	defer func() {
		if closed := it.Close(); err == nil {
			err = closed
		}
	}()
	below := it.First()
	for below || len(buffered) > 0 {
		if len(buffered) == 0 || (below && string(it.Key()) < buffered[0].key) {
			if !fn(it.Key(), it.Value()) {
				return nil
			}
			below = it.Next()
			continue
		}
		w := buffered[0]
		buffered = buffered[1:]
		if below && string(it.Key()) == w.key {
			below = it.Next()
		}
		if !w.del && !fn([]byte(w.key), w.value) {
			return nil
		}
	}
	return nil
}

// uncommitted is like within, but includes the earlier writes of a Draft.
func (b *writeBuffer) uncommitted(low, high []byte) []write {
	if b.earlier != nil {
		return b.earlier.beneath(b.within(low, high), low, high)
	}
	return b.within(low, high)
}

// within returns the buffered writes in [low, high), sorted by key.
func (b *writeBuffer) within(low, high []byte) (out []write) {
	if b.index == nil && len(b.writes) > maxUnindexedWrites {
		b.index = &keyIndex{}
		for _, w := range b.sorted() {
			b.index.add(w.key)
		}
	}
	if b.index != nil {
		for _, k := range b.index.within(low, high) {
			out = append(out, b.writes[k])
		}
		return out
	}
	for k, w := range b.writes {
		if k >= string(low) && (high == nil || k < string(high)) {
			out = append(out, w)
		}
	}
	slices.SortFunc(out, byKey)
	return out
}

// sorted returns all buffered writes, sorted by key.
func (b *writeBuffer) sorted() []write {
	return slices.SortedFunc(maps.Values(b.writes), byKey)
}

func byKey(a, b write) int {
	switch {
	case a.key < b.key:
		return -1
	case a.key > b.key:
		return 1
	}
	return 0
}

func (b *writeBuffer) set(key, value []byte) { b.add(write{key: string(key), value: value}) }

func (b *writeBuffer) del(key []byte) { b.add(write{key: string(key), del: true}) }

func (b *writeBuffer) add(w write) {
	b.writes[w.key] = w
	if b.room[w.key[0]] > 0 {
		b.room[w.key[0]]--
	}
	if b.index != nil {
		b.index.add(w.key)
	}
}

// reset discards all writes.
func (b *writeBuffer) reset() {
	clear(b.writes)
	b.index, b.room = nil, nil
}
