package pkgindex

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta/blockcache"
)

const (
	// cacheSize includes the memtables.
	cacheSize, memtableSize = 18 << 20, 4 << 20
	// maxSublevels limits the flushes that wait for a compaction.
	maxSublevels = 24
	// diskTimeout limits a wait for flushes and compactions.
	diskTimeout = 30 * time.Second
)

// database is a Pebble database whose failure does not stop the process, unlike that of meta/kv. It has no write-ahead log,
// because Pebble panics if it cannot write one. After a crash it holds a prefix of the committed batches.
type database struct {
	*pebble.DB
	unregisterCache func()
	// fail records the first error, which closes failed and which err then returns.
	fail   func(error)
	failed <-chan struct{}
	err    func() error
}

func openDatabase(fs vfs.FS, dir string) (_ *database, err error) {
	defer recoverInto(&err)
	if err := removeLogs(fs, dir); err != nil {
		return nil, err
	}
	state, fail := context.WithCancelCause(context.Background())
	db := &database{fail: fail, failed: state.Done(), err: func() error { return context.Cause(state) }}
	o := &pebble.Options{
		FS: fs, Logger: db, FormatMajorVersion: pebble.FormatTableFormatV6, DisableWAL: true, DisableTableStats: true,
		CacheSize: cacheSize, MemTableSize: memtableSize, MaxOpenFiles: 74,
		L0CompactionThreshold: maxSublevels / 2, L0CompactionFileThreshold: 2 * maxSublevels,
		// Pebble would block a write forever if flushes fail, so waitForRoom replaces these limits.
		MemTableStopWritesThreshold: 1000, L0StopWritesThreshold: math.MaxInt32,
		EventListener: &pebble.EventListener{
			BackgroundError: fail,
			DataCorruption:  func(info pebble.DataCorruptionInfo) { fail(info.Details) },
		},
	}
	// The default scheduler wakes ten times a second.
	o.Experimental.CompactionScheduler = pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
	o.Levels[0].FilterPolicy = bloom.FilterPolicy(10)
	db.DB, db.unregisterCache, err = blockcache.Open(dir, o)
	return db, err
}

func (db *database) Close() error {
	db.unregisterCache()
	return db.DB.Close()
}

// removeLogs deletes the empty write-ahead logs that Pebble creates in any case. Open would flush them, and would retry forever
// on a full disk.
func removeLogs(fs vfs.FS, dir string) (err error) {
	names, _ := fs.List(dir) // Open creates the directory, or reports the error
	for _, name := range names {
		if strings.HasSuffix(name, ".log") {
			err = cmp.Or(err, fs.Remove(fs.PathJoin(dir, name)))
		}
	}
	return err
}

// recoverInto turns a panic of Pebble into an error.
func recoverInto(err *error) {
	if cause := recover(); cause != nil {
		*err = fmt.Errorf("database: %v", cause)
	}
}

func (db *database) Infof(string, ...any)              {}
func (db *database) Errorf(string, ...any)             {}
func (db *database) Fatalf(format string, args ...any) { db.fail(fmt.Errorf(format, args...)) }

// waitForRoom blocks while flushes or compactions are behind.
func (db *database) waitForRoom(ctx context.Context) error {
	for db.err() == nil {
		m := db.Metrics()
		flushing := m.MemTable.Size > 2*memtableSize
		compacting := m.Levels[0].Sublevels >= maxSublevels && m.Compact.NumInProgress > 0 // sublevels alone need not start one
		if !flushing && !compacting {
			return nil
		}
		if !pace.Sleep(ctx, 10*time.Millisecond) {
			return ctx.Err()
		}
	}
	return db.err()
}

// flush makes the committed batches durable.
func (db *database) flush() error {
	if err := db.err(); err != nil {
		return err
	}
	done, err := db.AsyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-done:
	case <-db.failed:
	case <-time.After(diskTimeout):
		return fmt.Errorf("the disk did not complete a write within %v", diskTimeout)
	}
	return db.err()
}

// reader reads rows and keeps the first error, after which it finds nothing. Without a source it is empty.
type reader struct {
	source pebble.Reader
	err    error
}

// get returns the value of a key, or nil.
func (r *reader) get(key []byte) (value []byte) {
	r.iterate(nil, func(it *pebble.Iterator) {
		if it.SeekPrefixGE(key) { // unlike Get, this uses the Bloom filters of the last level too
			value = bytes.Clone(it.Value())
		}
	})
	return value
}

// iterate passes an iterator over the keys with a prefix to fn.
func (r *reader) iterate(prefix []byte, fn func(*pebble.Iterator)) {
	if r.source == nil || r.err != nil {
		return
	}
	o := pebble.IterOptions{LowerBound: prefix, UseL6Filters: true}
	if prefix != nil {
		o.UpperBound = bytes.Clone(prefix)
		o.UpperBound[len(prefix)-1]++ // prefixes are UTF-8, which has no 0xff
	}
	it, err := r.source.NewIter(&o)
	if err != nil {
		r.err = err
		return
	}
	defer func() { r.err = cmp.Or(r.err, errors.Join(it.Error(), it.Close())) }()
	fn(it)
}

// scan calls fn for the rows with a prefix until it returns false.
func (r *reader) scan(prefix []byte, fn func(key, value []byte) bool) {
	r.iterate(prefix, func(it *pebble.Iterator) {
		for ok := it.First(); ok && fn(it.Key(), it.Value()); {
			ok = it.Next()
		}
	})
}
