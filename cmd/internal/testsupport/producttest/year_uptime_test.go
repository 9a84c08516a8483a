package producttest

import (
	"maps"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
)

const (
	// heapNoise is the increase for one function that the sampling of allocations can explain.
	heapNoise = 64 << 10
	// limitedCaches are still filling when the test ends, so only their total size is checked.
	limitedCaches, limitedCacheBytes = "the caches of rows, recent writes and log entries", 12 << 20
)

var fillsLimitedCache = regexp.MustCompile(`^meta\.(lookup|\(\*rowCache\)|\(\*writeBuffer\))|` +
	`^proto/compat\.|ledger\.encodeGroup|inventory\)\.followEvents`)

// TestUptime runs the workload of TestYear in one process, because restarts hide leaks of memory, goroutines and metric series.
// Days and retention periods are shortened. Without -product.year, it only checks that the process can be measured.
//
//test:year
func TestUptime(t *testing.T) {
	if testing.Short() {
		t.Skip("starts nodes: make test has it")
	}
	defer func(rate int) { runtime.MemProfileRate = rate }(runtime.MemProfileRate)
	runtime.MemProfileRate = 4096
	synctest.Test(t, func(t *testing.T) {
		y := openYear(t, map[string]string{
			"trash.keep": "5m", "gc.grace": "1m", "gc.delay": "1m", "gc.uploads": "1m", "backup.keepfor": "3m", "replica.keepfor": "10m",
			"access.tokenlifetime": "1m", "access.sessionlifetime": "1m", "http.debug.addr": site.DebugAddress,
		})
		if !*yearFlag {
			y.measureProcess()
			return
		}
		var samples []sizes
		for day := 0; day < 3*windowDays; day += teamDays {
			y.check(y.peer.Start(t.Context()))
			y.work(day)
			y.check(y.peer.Stop()) // Its content grows.
			y.check(y.world.DateFiles())
			samples = append(samples, y.measureProcess())
		}
		const teams = windowDays / teamDays
		for _, name := range slices.Sorted(maps.Keys(samples[len(samples)-1])) {
			added, before := increase(samples, name, teams)
			allowed := max(heapNoise, before.Bytes/4)
			if name == "the heap of "+limitedCaches {
				allowed = limitedCacheBytes - before.Bytes
			}
			if added.Rows >= teams/2 || added.Bytes > allowed {
				t.Errorf("%s grows by %+v in %d days, from %+v", name, added, windowDays, before)
			}
		}
	})
}

// measureProcess counts the goroutines, the series of each metric, and the bytes on the heap by the function that allocated them.
func (y *yearWorkload) measureProcess() sizes {
	all := sizes{}
	metrics, err := checkStatus(y.world.Main.Debug().Request(y.t.Context(), "GET", "/metrics", nil, nil))
	y.check(err)
	for line := range strings.Lines(string(metrics.Body)) {
		if !strings.HasPrefix(line, "#") && !strings.Contains(line, "_bucket{") { // The count of a histogram represents its buckets.
			all.add("the metric "+line[:strings.IndexAny(line, "{ ")], 1, 0)
		}
	}
	synctest.Wait()
	all.add("the number of goroutines", int64(runtime.NumGoroutine()), 0)
	runtime.GC()
	runtime.GC() // empties the pools
	n, _ := runtime.MemProfile(nil, false)
	records := make([]runtime.MemProfileRecord, 2*n)
	n, ok := runtime.MemProfile(records, false)
	if !ok {
		y.t.Fatal("the heap profile has doubled between two calls")
	}
	for _, r := range records[:n] {
		if owner := heapOwner(r.Stack()); owner != "" {
			bytes := max(r.InUseBytes(), r.InUseObjects()*int64(runtime.MemProfileRate)) // Small objects are sampled.
			all.add("the heap of "+owner, 0, bytes)
		}
	}
	return all
}

// heapOwner returns the innermost function of Pontoon in a stack. It returns "" for the test's own memory, and for that of Pebble,
// whose caches have a fixed limit that this test does not reach.
func heapOwner(stack []uintptr) string {
	frames := runtime.CallersFrames(stack)
	for {
		frame, more := frames.Next()
		name, own := strings.CutPrefix(frame.Function, "github.com/pontoon-registry/pontoon/")
		switch {
		case strings.Contains(name, "/testsupport/"), strings.Contains(name, "/pebble"):
			return ""
		case fillsLimitedCache.MatchString(name):
			return limitedCaches
		case own || !more:
			return name
		}
	}
}
