package kv

import (
	"fmt"
	"testing"
)

func TestWriteBuffersDoNotDisplaceBlockCache(t *testing.T) {
	s := open(t, "db", Options{Memory: NewMemory(), Cache: 2 << 20, Memtable: 1 << 20, Still: true})
	defer s.Close()
	for i := range 4000 {
		if err := s.Set(fmt.Append(nil, i), make([]byte, 1000)); err != nil {
			t.Fatal(err)
		}
	}
	if err := dbOf(s).Flush(); err != nil {
		t.Fatal(err)
	}
	before := dbOf(s).Metrics().BlockCache.Hits
	for range 101 {
		if _, found, err := s.Get([]byte("7"), nil); !found {
			t.Fatalf("not found: %v", err)
		}
	}
	if hits := dbOf(s).Metrics().BlockCache.Hits - before; hits < 300 {
		t.Errorf("100 lookups of one row found %d blocks in the cache, expected filter, index and data for each", hits)
	}
}
