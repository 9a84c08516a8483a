package config

import (
	"context"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta/blockcache"
)

const (
	// gcPercent lets the heap grow by half of the live heap, including the ballast, between collections. A large live
	// heap consists mostly of buffers and caches without pointers, so collecting it more often costs little.
	gcPercent = 50

	// A node is idle if it allocates less than idleAllocation bytes in an idleInterval. That is about 200 manifest reads
	// per second.
	idleInterval   = 10 * time.Second
	idleAllocation = 10 << 20
	// minRelease is the growth, in bytes, from which an idle node returns unused memory to the operating system.
	minRelease = 12 << 20
)

// tuneCollector makes Go's garbage collector run rarely on a small heap and more often near the soft memory limit, and
// returns unused memory to the operating system while the node is idle. GOGC and GOMEMLIMIT take precedence if they are
// set.
func (b budget) tuneCollector(getenv func(string) string) (release func()) {
	tuned := getenv("GOGC") == ""
	if getenv("GOMEMLIMIT") == "" {
		limit := b.heap
		if !tuned {
			limit -= b.ballast
		}
		debug.SetMemoryLimit(limit)
	} else { // the operator's limit has no room for the ballast, which counts towards it
		b.ballast = min(b.ballast, debug.SetMemoryLimit(-1)/8)
	}
	if !tuned {
		return func() {}
	}
	reserved, previous := newBallast(b.ballast), debug.SetGCPercent(gcPercent)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { releaseWhenIdle(ctx, readHeapUsage, blockcache.Trim, releaseUnusedMemory) })
	return func() {
		cancel()
		wg.Wait()
		debug.SetGCPercent(previous)
		runtime.KeepAlive(reserved)
	}
}

// newBallast allocates size bytes without making them resident. It uses pieces, because the runtime clears a whole
// allocation if any of its pages has been used before.
func newBallast(size int64) (pieces [][]byte) {
	const piece = 2 << 20
	for ; size > 0; size -= piece {
		pieces = append(pieces, make([]byte, min(size, piece)))
	}
	return pieces
}

// heapUsage describes the memory of the Go runtime, in bytes.
type heapUsage struct {
	// allocated is the sum of all allocations since the process started.
	allocated uint64
	// held is the memory that the runtime has not returned to the operating system.
	held uint64
}

func readHeapUsage() heapUsage {
	s := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(s)
	return heapUsage{allocated: s[0].Value.Uint64(), held: s[1].Value.Uint64() - s[2].Value.Uint64()}
}

// releaseUnusedMemory frees garbage. It collects twice, because a buffer in a sync.Pool survives
// the first collection.
func releaseUnusedMemory() {
	runtime.GC()
	debug.FreeOSMemory()
}

// releaseWhenIdle calls release whenever the node is idle, and trim empties a cache or the memory has grown, until ctx is done.
// On its own, the runtime keeps enough memory to reach the next collection, however long that takes.
func releaseWhenIdle(ctx context.Context, read func() heapUsage, trim func(time.Time) bool, release func()) {
	ticker := time.NewTicker(idleInterval)
	defer ticker.Stop()
	last := read()
	for baseline := last.held; ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		now := read()
		baseline = min(baseline, now.held)
		idle := now.allocated-last.allocated < idleAllocation
		trimmed := idle && trim(time.Now())
		if trimmed || (idle && now.held >= baseline+minRelease) {
			release()
			baseline = read().held
		}
		last = now
	}
}
