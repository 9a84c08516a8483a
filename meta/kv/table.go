package kv

import (
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// Table writes a sorted table file (an sstable) for Ingest.
type Table struct{ w handle }

// NewTable creates the file at path, on the store's file system.
func (s *Store) NewTable(path string) (t *Table, err error) {
	defer guard("create table "+path, &err)
	fs := optionsOf(s).FS
	if fs == nil {
		fs = vfs.Default
	}
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	o := optionsOf(s).MakeWriterOptions(0, dbOf(s).TableFormat())
	return &Table{w: sstable.NewWriter(objstorageprovider.NewFileWritable(f), o)}, nil
}

// Set adds a row. Keys must be in ascending order.
func (t *Table) Set(key, value []byte) (err error) {
	defer guard("write table", &err)
	return writerOf(t).Set(key, value)
}

// Close syncs and closes the file.
func (t *Table) Close() (err error) {
	defer guard("close table", &err)
	return writerOf(t).Close()
}
