package kv

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
)

// Options configures a store. The zero value is suitable for tests.
type Options struct {
	// Cache is the size of the block cache in bytes, not counting the memtables. The default is 16 MiB. Pebble allocates
	// it outside the Go heap where possible.
	Cache int64
	// Memtable is the size of a write buffer in bytes. The default is 8 MiB. Up to two are in memory.
	Memtable uint64
	// Files is a soft limit on open files. The default is 1000 and the minimum is 74.
	Files int
	// Logger receives Pebble's messages, including each failed attempt at background work. If it is nil, they are
	// discarded.
	Logger Logger
	// Still disables automatic compactions. It is meant for a store that is opened only to change a row.
	Still bool
	// Memory, if not nil, is used instead of the disk.
	Memory *Memory
	// Watch, if not nil, is called when each write starts, and the function that it returns is called when the write
	// ends. This lets the caller detect a hung disk.
	Watch func(op string) (done func())
	// Room, if not nil, checks for free disk space before each batch commit and periodically during a Filling. If it
	// returns an error, the operation fails with that error and writes nothing. Pebble itself does not survive a full
	// disk.
	Room func() error
	// Fatal is called with an *Error on an unrecoverable failure: the log cannot be created, synced or closed, the
	// MANIFEST or the directory cannot be written, or background work finds a corrupt or missing table. It may be called
	// from any goroutine with Pebble's locks held, so it must exit the process without using the store. If it is nil,
	// Pebble panics, usually unrecoverably.
	Fatal func(error)
}

// Logger receives Pebble's messages. Fatalf is called when the store cannot continue, such as after a failed log write,
// and must not return.
type Logger interface {
	Infof(format string, args ...any)
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

// discardLogger is the default Logger. It panics on a fatal message. In a caller's goroutine the panic becomes an *Error.
// In one of Pebble's goroutines it ends the process, because a node must not continue after a storage failure (META-2).
type discardLogger struct{}

func (discardLogger) Infof(string, ...any)              {}
func (discardLogger) Errorf(string, ...any)             {}
func (discardLogger) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

const (
	defaultCache    = 16 << 20
	defaultMemtable = 8 << 20
	// bloomBits per key give about 1% false positives. Most lookups during a push are for keys that do not exist.
	bloomBits = 10
)

// pebbleOptions returns the options for Pebble, which record background errors in background. The format version is pinned
// because the previous release must be able to read the store after a rollback (META-7).
func pebbleOptions(o Options, background *backgroundErrors) *pebble.Options {
	p := &pebble.Options{
		FormatMajorVersion: pebble.FormatTableFormatV6,
		CacheSize:          defaultCache,
		MemTableSize:       defaultMemtable,
		Logger:             discardLogger{},
	}
	if o.Cache > 0 {
		p.CacheSize = o.Cache
	}
	if o.Memtable > 0 {
		p.MemTableSize = o.Memtable
	}
	// Pebble charges its memtables to the cache. If they filled it, every lookup would read index and filter blocks from
	// disk.
	p.CacheSize += 2 * int64(p.MemTableSize)
	if o.Logger != nil {
		p.Logger = o.Logger
	}
	if o.Files > 0 {
		p.MaxOpenFiles = o.Files
	}
	p.EventListener = &pebble.EventListener{BackgroundError: func(err error) {
		background.record(err)
		p.Logger.Errorf("background error: %s", err)
	}}
	p.DisableAutomaticCompactions = o.Still
	// Run one compaction at a time, and start a waiting one when the current one ends. Pebble's default scheduler also
	// wakes ten times a second to check whether the limit has changed, which is unnecessary with a constant limit.
	p.CompactionConcurrencyRange = func() (int, int) { return 1, 1 }
	p.Experimental.CompactionScheduler = pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()
	for i := range p.Levels {
		p.Levels[i].FilterPolicy = bloom.FilterPolicy(bloomBits)
	}
	return p
}
