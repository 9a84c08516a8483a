package config

import (
	"context"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyAnIdleNodeThatHasGrownReleasesMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const withoutCache = 10 // the live MiB of the steps in which a cache can be trimmed

		var mu sync.Mutex // guards usage, live and released
		usage, live, released := heapUsage{held: 20 << 20}, uint64(0), false
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go releaseWhenIdle(ctx, func() heapUsage {
			mu.Lock()
			defer mu.Unlock()
			return usage
		}, func(time.Time) bool {
			mu.Lock()
			defer mu.Unlock()
			return live == withoutCache<<20
		}, func() {
			mu.Lock()
			defer mu.Unlock()
			usage.held, released = live, true
		})
		synctest.Wait()
		for _, step := range []struct {
			name                  string
			allocated, held, live uint64 // in MiB
			want                  bool
		}{
			{"idle", 2, 22, 20, false},
			{"busy", 500, 90, 50, false},
			{"idle after the load", 2, 90, 50, true},
			{"idle with full caches", 2, 52, 50, false},
			{"idle with accumulated garbage", 2, 62, 50, true},
			{"idle with emptied caches", 2, 20, 20, false},
			{"idle with garbage again", 2, 32, 20, true},
			{"busy when a trim is due", 500, 20, withoutCache, false},
			{"idle when a trim is due", 2, 20, withoutCache, true},
		} {
			mu.Lock()
			usage, live, released = heapUsage{usage.allocated + step.allocated<<20, step.held << 20}, step.live<<20, false
			mu.Unlock()
			time.Sleep(idleInterval)
			synctest.Wait()
			mu.Lock()
			if released != step.want {
				t.Errorf("%s: released memory: %t, want %t", step.name, released, step.want)
			}
			mu.Unlock()
		}
	})
}

func TestPooledBuffersAreReturnedToTheSystem(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	const size = 64 << 20
	releaseUnusedMemory()
	before := readHeapUsage()
	pool := &sync.Pool{}
	pool.Put(new([size]byte))
	if filled := readHeapUsage(); filled.allocated < before.allocated+size || filled.held < before.held+size/2 {
		t.Fatalf("allocating %d bytes changed %+v to %+v", size, before, filled)
	}
	releaseUnusedMemory()
	if after := readHeapUsage(); after.held >= before.held+size/2 {
		t.Errorf("the runtime holds %d bytes, and held %d before the buffer was allocated", after.held, before.held)
	}
}

func TestGOGCTakesPrecedence(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(200))
	for gogc, want := range map[string]int{"": gcPercent, "200": 200} {
		release := budget{}.tuneCollector(func(name string) string { return map[string]string{"GOGC": gogc, "GOMEMLIMIT": "off"}[name] })
		if got := debug.SetGCPercent(200); got != want {
			t.Errorf("with GOGC=%q the percentage is %d, want %d", gogc, got, want)
		}
		release()
	}
}

func TestBallastLeavesRoomBelowGOMEMLIMIT(t *testing.T) {
	const limit = 80 << 20
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(limit))
	before := readHeapUsage().allocated
	release := budget{ballast: ballast}.tuneCollector(func(name string) string { return map[string]string{"GOMEMLIMIT": "80MiB"}[name] })
	defer release()
	if n := readHeapUsage().allocated - before; n > limit/2 {
		t.Errorf("the ballast takes %d of %d MiB", n>>20, limit>>20)
	}
}

// The test runs in a new process, whose heap is as little used as that of a node at startup.
func TestBallastIsNotResidentAfterEarlierGarbage(t *testing.T) {
	const child = "PONTOON_TEST_BALLAST"
	if os.Getenv(child) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), child+"=1", "GOGC=off")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	touched := func() int64 {
		var usage syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
			t.Fatal(err)
		}
		return int64(int(usage.Minflt) * os.Getpagesize())
	}
	runtime.GC() // starts the collector's goroutines, whose memory would otherwise follow the garbage
	newBallast(4 << 20)
	runtime.GC()
	before := touched()
	reserved := newBallast(ballast)
	if n := touched() - before; n > ballast/2 {
		t.Errorf("allocating the ballast touched %d MiB", n>>20)
	}
	runtime.KeepAlive(reserved)
}
