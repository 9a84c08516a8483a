package kv

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"
)

// Batch collects writes. Reads through the batch see them; other readers do not until Commit. The caller must end every
// Batch with Commit or Discard.
type Batch struct {
	b     handle
	store *Store
}

// Batch returns a new, empty batch.
func (s *Store) Batch() *Batch { return &Batch{b: dbOf(s).NewIndexedBatch(), store: s} }

// Get implements Reader.
func (b *Batch) Get(key, buf []byte) ([]byte, bool, error) { return get(batchOf(b), key, buf) }

// Iterate implements Reader. The Iterator does not see writes that are made while it is open.
func (b *Batch) Iterate(low, high []byte) (*Iterator, error) { return iterate(batchOf(b), low, high) }

// Set writes a row.
func (b *Batch) Set(key, value []byte) (err error) {
	defer guard("set", &err)
	return batchOf(b).Set(key, value, nil)
}

// Delete removes a row. It is not an error if the row does not exist.
func (b *Batch) Delete(key []byte) (err error) {
	defer guard("delete", &err)
	return batchOf(b).Delete(key, nil)
}

// Len returns the size of the writes so far, in bytes.
func (b *Batch) Len() int { return batchOf(b).Len() }

// Commit applies the writes without syncing them. It ends the Batch even if it fails.
func (b *Batch) Commit() error {
	return b.store.write("commit", func() error {
		if err := b.store.checkSpace(); err != nil {
			return errors.Join(err, batchOf(b).Close())
		}
		defer b.store.watch("commit to the state")()
		if err := batchOf(b).Commit(pebble.NoSync); err != nil {
			return err
		}
		return batchOf(b).Close()
	})
}

// Discard drops the writes and ends the Batch.
func (b *Batch) Discard() (err error) {
	defer guard("discard", &err)
	return batchOf(b).Close()
}
