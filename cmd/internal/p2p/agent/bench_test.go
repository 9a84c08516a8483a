package agent

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

// BenchmarkThroughput compares a pull through two agents with a plain HTTPS download, on loopback. One agent has the layer in its
// cache, and the other verifies, caches and serves it. The CPU limits both. The CPU time includes the client and the kernel.
//
//test:bench
func BenchmarkThroughput(b *testing.B) {
	f := newFixture(b, 256<<20)
	close(f.secondHalf)
	download := func(b *testing.B, client *http.Client, url string) {
		res, err := client.Get(url)
		if err != nil {
			b.Fatal(err)
		}
		defer res.Body.Close()
		if n, err := io.CopyBuffer(struct{ io.Writer }{io.Discard}, res.Body, make([]byte, 1<<20)); n != f.layer.Size {
			b.Fatalf("got %d bytes: %v", n, err)
		}
	}
	reportCPU := func(b *testing.B, cpu time.Duration) {
		b.ReportMetric(float64(cpu)/float64(int64(b.N)*f.layer.Size), "CPU-ns/B")
	}
	b.Run("https", func(b *testing.B) {
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write(f.content) }))
		defer server.Close()
		b.SetBytes(f.layer.Size)
		before := cpuTime(b)
		for b.Loop() {
			download(b, server.Client(), server.URL)
		}
		reportCPU(b, cpuTime(b)-before)
	})
	b.Run("agents", func(b *testing.B) {
		holder := f.startHost(roomy)
		f.pull(holder)()
		f.awaitIdle(holder)
		b.SetBytes(f.layer.Size)
		var cpu time.Duration
		for b.Loop() {
			b.StopTimer()
			h := f.startHost(roomy)
			before := cpuTime(b)
			b.StartTimer()
			download(b, http.DefaultClient, h.local+grant.LayerPath+"?"+grant.TicketParameter+"="+f.ticket(h))
			b.StopTimer()
			h.stop()
			cpu += cpuTime(b) - before
			if h.Status().FromPeers != f.layer.Size {
				b.Fatalf("got %+v, want the layer from a peer", h.Status().Stats)
			}
			os.RemoveAll(h.cfg.Cache.Dir)
			b.StartTimer()
		}
		reportCPU(b, cpu)
	})
}

// cpuTime returns the user and system time of this process.
func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
