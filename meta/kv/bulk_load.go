package kv

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// maxTableBytes is the amount of row data after which a Filling starts a new table.
	maxTableBytes = 64 << 20
	// spaceCheckBytes is the amount of row data between two checks for disk space. It matches the size of a batch.
	spaceCheckBytes = 4 << 20
)

// Filling bulk-loads rows into an empty store, in key order. It writes tables and ingests them, bypassing the log, the
// memtable and compactions, which is several times faster than batches. Rows become visible and durable one table at a
// time.
//
// The caller must end every Filling with Close or Discard. After an error or a crash, the store holds only some of the
// rows.
type Filling struct {
	store *Store
	table *Table
	path  string
	// tableLimit is maxTableBytes, except in tests.
	tableLimit int
	// tables counts the tables. tableBytes is the row data in the current table, and checkedBytes its value at the last
	// space check.
	tables, tableBytes, checkedBytes int
}

// Fill starts a bulk load.
func (s *Store) Fill() *Filling { return &Filling{store: s, tableLimit: maxTableBytes} }

// Set writes a row. Keys must be in ascending order.
func (f *Filling) Set(key, value []byte) error {
	if f.table != nil && f.tableBytes >= f.tableLimit {
		if err := f.ingestTable(); err != nil {
			return err
		}
	}
	if f.table == nil || f.tableBytes-f.checkedBytes >= spaceCheckBytes {
		if err := f.store.checkSpace(); err != nil {
			return &Error{Op: "fill", Err: err}
		}
		f.checkedBytes = f.tableBytes
	}
	if f.table == nil {
		if err := f.startTable(); err != nil {
			return err
		}
	}
	f.tableBytes += len(key) + len(value)
	return f.table.Set(key, value)
}

func (f *Filling) fs() vfs.FS {
	if optionsOf(f.store).FS == nil {
		return vfs.Default
	}
	return optionsOf(f.store).FS
}

// startTable creates the next table. It is in the store's directory, so that Pebble can ingest it with a hard link.
func (f *Filling) startTable() (err error) {
	f.tables++
	f.path = f.fs().PathJoin(f.store.dir, fmt.Sprintf("filling-%06d", f.tables))
	f.table, err = f.store.NewTable(f.path)
	f.tableBytes, f.checkedBytes = 0, 0
	return err
}

// ingestTable closes the current table and ingests it.
func (f *Filling) ingestTable() error {
	defer f.store.watch("move rows into the state")()
	err := f.table.Close()
	f.table = nil
	if err == nil {
		err = f.store.Ingest(context.Background(), f.path)
	}
	if err != nil {
		return errors.Join(err, f.removeTable())
	}
	return nil
}

// Close ingests the remaining rows.
func (f *Filling) Close() error {
	if f.table == nil {
		return nil
	}
	return f.ingestTable()
}

// Discard drops the rows that have not been ingested yet.
func (f *Filling) Discard() error {
	if f.table == nil {
		return nil
	}
	closeErr := f.table.Close()
	f.table = nil
	return errors.Join(closeErr, f.removeTable())
}

// removeTable deletes the file of a table that was not ingested.
func (f *Filling) removeTable() error {
	if err := f.fs().Remove(f.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return &Error{Op: "discard", Err: err}
	}
	return nil
}
