package meta

import (
	"bytes"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/kv"
)

// rewriter changes the rows of a store that is not in use. Reads see the rows as they were at the start. Writes are
// committed in batches of limited size, in an order that depends only on the rows, and extend the hash chain, so two
// rewrites of the same state end with the same hash (META-9). The first error is kept in rows.err.
type rewriter struct {
	rows
	store *kv.Store
	batch *kv.Batch
	// writes are the writes of the batch that are not in the hash chain yet.
	writes []write
	head   chainHash
	// batchBytes is the size at which a batch is committed.
	batchBytes int
}

// each decodes each row of a key range into row and calls fn.
func (w *rewriter) each(r byte, row proto.Message, fn func(key []byte)) {
	w.scan(prefixKey(nil, r), nil, func(k, value []byte) bool {
		proto.Reset(row)
		if w.decode(k, value, row) {
			fn(bytes.Clone(k))
		}
		return w.err == nil
	})
}

// drop deletes all rows of a key range.
func (w *rewriter) drop(r byte) {
	w.scan(prefixKey(nil, r), nil, func(k, _ []byte) bool {
		w.del(bytes.Clone(k))
		return w.err == nil
	})
}

func (w *rewriter) put(key []byte, row proto.Message) {
	value, err := encoding.Marshal(row)
	w.fail(err)
	w.set(key, value)
}

func (w *rewriter) set(key, value []byte) {
	if w.err == nil {
		w.fail(w.batch.Set(key, value))
		w.recordWrite(write{key: string(key), value: value})
	}
}

func (w *rewriter) del(key []byte) {
	if w.err == nil {
		w.fail(w.batch.Delete(key))
		w.recordWrite(write{key: string(key), del: true})
	}
}

func (w *rewriter) recordWrite(entry write) {
	w.writes = append(w.writes, entry)
	if w.batch.Len() >= w.batchBytes {
		w.flush()
	}
}

// extendHash adds the writes since the last call to the hash chain.
func (w *rewriter) extendHash() {
	w.head = w.head.extend(w.writes)
	w.writes = w.writes[:0]
}

// flush commits the batch and starts a new one. The caller discards the last batch.
func (w *rewriter) flush() {
	if w.err != nil {
		return
	}
	w.extendHash()
	if err := w.batch.Commit(); err != nil {
		w.fail(err)
		return
	}
	w.batch = w.store.Batch()
}
