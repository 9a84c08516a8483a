package loadgen

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/bench"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// MeasureCost makes concurrent clients repeat a request for a time, and logs the rate, the latency and the node's CPU time
// per request.
func MeasureCost(t *testing.T, n *harness.Node, description string, clients int, during time.Duration, client func() func() error) {
	t.Helper()
	var mu sync.Mutex // guards took and failed
	var took []time.Duration
	var failed error
	var group sync.WaitGroup
	ran, began := n.CPUTime(), time.Now()
	for range clients {
		request := client()
		group.Go(func() {
			for ok := true; ok && time.Since(began) < during; {
				asked := time.Now()
				err := request()
				mu.Lock()
				took, failed, ok = append(took, time.Since(asked)), errors.Join(failed, err), err == nil
				mu.Unlock()
			}
		})
	}
	group.Wait()
	harness.Must(t, failed)
	t.Logf("%s, %d clients: %.0f/s, p50 %v, p99 %v, %v of the node's CPU time each",
		description, clients, float64(len(took))/time.Since(began).Seconds(),
		harness.Percentile(took, 50), harness.Percentile(took, 99), ((n.CPUTime() - ran) / time.Duration(len(took))).Round(time.Microsecond))
}

// ManifestReader returns a function that requests a manifest over one persistent connection. It writes HTTP directly,
// because net/http would use more CPU than the node that is measured.
func ManifestReader(t *testing.T, addr string, path func() string) func() error {
	t.Helper()
	conn, err := (&net.Dialer{}).DialContext(t.Context(), "tcp", addr)
	harness.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	harness.Must(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	in := bufio.NewReader(conn)
	return func() error {
		asked := path()
		if _, err := fmt.Fprintf(conn, "GET %s HTTP/1.1\r\nHost: %s\r\nAccept: %s\r\n\r\n", asked, addr, harness.MediaManifest); err != nil {
			return err
		}
		if ok, err := DiscardResponse(in, "200"); err != nil || !ok {
			return fmt.Errorf("GET %s: found %v, %w", asked, ok, err)
		}
		return nil
	}
}

// DiscardResponse reads a small response and reports whether it has the status.
func DiscardResponse(in *bufio.Reader, status string) (bool, error) {
	got, _, err := bench.ReadAnswer(in)
	return strconv.Itoa(got) == status, err
}

// SmallPusher returns a function that pushes a new image to one of the repositories bench/app-000 to bench/app-999.
func SmallPusher(t *testing.T, n *harness.Node) func() error {
	r := harness.NewClient(n.URL())
	t.Cleanup(r.HTTP.CloseIdleConnections)
	return func() error {
		return harness.PushSmall(t.Context(), r, fmt.Sprintf("bench/app-%03d", rand.IntN(1000)), fmt.Sprint("p", rand.Uint64()))
	}
}

// MemoryWatch records the peak anonymous and file-backed memory of a process separately, because the kernel can reclaim
// the latter.
type MemoryWatch struct {
	Mu              sync.Mutex // guards the fields below
	Anonymous, file int64
}

// WatchMemory samples the memory of a process until the test ends or the process exits.
func WatchMemory(t testing.TB, p *harness.Process) *MemoryWatch {
	t.Helper()
	w := &MemoryWatch{}
	ctx, stop := context.WithCancel(context.Background())
	var group sync.WaitGroup
	group.Go(func() {
		for ctx.Err() == nil {
			select {
			case <-p.Done:
				return
			default:
				w.sample(p)
				harness.Sleep(ctx, 50*time.Millisecond)
			}
		}
	})
	t.Cleanup(func() { stop(); group.Wait() })
	return w
}

func (w *MemoryWatch) sample(p *harness.Process) {
	own, err := harness.MemoryStat(p, "RssAnon:")
	file, ferr := harness.MemoryStat(p, "RssFile:")
	w.Mu.Lock()
	defer w.Mu.Unlock()
	if err == nil && ferr == nil { // otherwise the process is exiting
		w.Anonymous, w.file = max(w.Anonymous, own), max(w.file, file)
	}
}

// TakePeaks describes the peaks since the previous call, and resets them.
func (w *MemoryWatch) TakePeaks() string {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	own, file := w.Anonymous, w.file
	w.Anonymous, w.file = 0, 0
	return fmt.Sprintf("at most %d MiB of memory of its own, and %d MiB of files mapped", own/harness.MiB, file/harness.MiB)
}
