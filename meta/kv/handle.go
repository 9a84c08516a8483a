package kv

import (
	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable"
)

// handle holds a pointer to one of Pebble's types, which the functions below return.
//
// No field or method signature in this package may name these types, even if it is unexported. The compiler would instantiate
// Pebble's generic types again in every package that uses the metadata, which takes a second for each package and each test.
type handle any

func dbOf(s *Store) *pebble.DB                { return s.db.(*pebble.DB) }
func optionsOf(s *Store) *pebble.Options      { return s.opts.(*pebble.Options) }
func snapshotOf(s *Snapshot) *pebble.Snapshot { return s.snap.(*pebble.Snapshot) }
func batchOf(b *Batch) *pebble.Batch          { return b.b.(*pebble.Batch) }
func iteratorOf(i *Iterator) *pebble.Iterator { return i.it.(*pebble.Iterator) }
func writerOf(t *Table) *sstable.Writer       { return t.w.(*sstable.Writer) }
