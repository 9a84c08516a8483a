package blockcache

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestTrimEmptiesOnlyLargeCachesAndKeepsTheirCapacity(t *testing.T) {
	const rowSize, rows = 4 << 10, 2 * maxKept / (4 << 10)
	o := &pebble.Options{FS: vfs.NewMem(), CacheSize: 16 * maxKept, DisableAutomaticCompactions: true, DisableTableStats: true}
	db, unregister, err := Open("db", o)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	defer unregister()
	for i := range rows {
		if err := db.Set(fmt.Append(nil, i), make([]byte, rowSize), pebble.NoSync); err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Flush(); err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	for _, step := range []struct {
		count   int64
		after   time.Duration
		emptied bool
	}{{rows / 10, 0, false}, {rows, 0, true}, {rows, trimInterval / 2, false}, {rows, trimInterval, true}} {
		count := step.count
		for i := range count {
			_, value, err := db.Get(fmt.Append(nil, i))
			if err != nil {
				t.Fatal(err)
			}
			value.Close()
		}
		if cached := db.Metrics().BlockCache.Size; cached < count*rowSize {
			t.Errorf("%d rows were read, and only %d bytes are cached", count, cached)
		}
		emptied := Trim(now.Add(step.after))
		if cached := db.Metrics().BlockCache.Size; (cached == 0) != step.emptied || emptied != step.emptied {
			t.Errorf("%d of %d rows were read, and Trim kept %d bytes", count, rows, cached)
		}
	}
}
