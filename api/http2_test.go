package api

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"runtime"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

// reportUpload responds with the size of the request body and the protocol.
func reportUpload(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	_, _ = io.WriteString(w, r.Proto)
}

// TestHTTP2MemoryLimit verifies that HTTP/2 is limited to the connections whose flow control windows fit in the memory
// limit, including idle connections. Further connections use HTTP/1.1.
func TestHTTP2MemoryLimit(t *testing.T) {
	ca := newTestCA(t)
	_, withCert := withTLS(t, ca, nil)
	r := start(t, reportUpload, func(c *Config) { withCert(c); c.HTTP2Memory = 2 * http2Window })
	negotiate := func(protocols ...string) (string, *http.Client) {
		c := client(t, &tls.Config{RootCAs: ca.pool(), NextProtos: protocols})
		_, body := get(t, c, "https://"+r.registry.String()+"/v2/")
		return body, c
	}
	var last *http.Client
	for i, want := range []string{"HTTP/2.0", "HTTP/2.0", "HTTP/1.1", "HTTP/1.1"} {
		got, c := negotiate("h2", "http/1.1")
		if got != want {
			t.Errorf("connection %d speaks %s, want %s", i, got, want)
		}
		if i == 1 {
			last = c
		}
	}
	if state, err := handshake(t, r, &tls.Config{RootCAs: ca.pool(), NextProtos: []string{"h2"}}); err != nil || state.NegotiatedProtocol != "h2" {
		t.Errorf("who speaks only HTTP/2 gets %q, %v", state.NegotiatedProtocol, err)
	}
	if n := series(t, r.cfg.Metrics, "pontoon_http2_connections")[0].GetGauge().GetValue(); n != 2 {
		t.Errorf("%v connections are shown", n)
	}
	last.CloseIdleConnections()
	for deadline := time.Now().Add(10 * time.Second); ; { // The server closes its end asynchronously.
		if got, _ := negotiate("h2", "http/1.1"); got == "HTTP/2.0" {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal("a connection that is closed keeps its place")
		}
	}
}

// TestHTTP2WindowIsAnnounced guards against a change in net/http, which accepts our window size although it documents
// only sizes below 4 MiB as valid.
func TestHTTP2WindowIsAnnounced(t *testing.T) {
	ca := newTestCA(t)
	_, withCert := withTLS(t, ca, nil)
	r := start(t, reportUpload, withCert)
	d := tls.Dialer{Config: &tls.Config{RootCAs: ca.pool(), NextProtos: []string{"h2"}}}
	c, err := d.DialContext(t.Context(), "tcp", r.registry.String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil { // Ends the test if the window is never announced.
		t.Fatal(err)
	}
	_, _ = io.WriteString(c, http2.ClientPreface)
	framer := http2.NewFramer(c, c)
	if err := framer.WriteSettings(); err != nil {
		t.Fatal(err)
	}
	const initial = 65535 // initial connection window (RFC 9113, section 6.9.2)
	for stream, connection := 0, initial; stream != http2Window || connection != http2Window; {
		frame, err := framer.ReadFrame()
		if err != nil {
			t.Fatalf("windows are %d and %d: %v", stream, connection, err)
		}
		switch frame := frame.(type) {
		case *http2.SettingsFrame:
			if size, ok := frame.Value(http2.SettingInitialWindowSize); ok {
				stream = int(size)
			}
		case *http2.WindowUpdateFrame:
			connection += int(frame.Increment)
		}
	}
}

// TestIdleHTTP2ConnectionsHoldNoMemory verifies that an idle connection does not retain the buffers of an earlier upload.
func TestIdleHTTP2ConnectionsHoldNoMemory(t *testing.T) {
	const connections = 16
	ca := newTestCA(t)
	_, withCert := withTLS(t, ca, nil)
	r := start(t, reportUpload, withCert)
	heap := func() int64 {
		runtime.GC()
		runtime.GC() // The second collection empties sync.Pools.
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	layer, before := make([]byte, 4*mib), heap()
	for range connections {
		upload(t, client(t, &tls.Config{RootCAs: ca.pool()}), "https://"+r.registry.String(), layer)
	}
	r.waitIdle()
	each := (heap() - before) / connections
	runtime.KeepAlive(layer)
	if each > 256*kib {
		t.Errorf("an idle connection takes %d KiB, that of its client included", each/kib)
	}
}

// upload sends a layer and returns the protocol that was used.
func upload(t testing.TB, c *http.Client, url string, layer []byte) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, url+"/v2/a/blobs/uploads/u", bytes.NewReader(layer))
	if err != nil {
		t.Fatal(err)
	}
	res, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if _, err := io.Copy(io.Discard, res.Body); err != nil || res.StatusCode != http.StatusOK {
		t.Fatal(res.Status, err)
	}
	return res.Proto
}

const (
	// oneWayDelay is the simulated latency in each direction.
	oneWayDelay = 40 * time.Millisecond
	// maxInFlight limits a connection's bytes in flight in each direction. It matches TCP with a 6 MiB window, the
	// default maximum on Linux.
	maxInFlight = 3 * mib
)

// BenchmarkUploadFromAfar pushes a layer over each protocol with 40 ms of latency in each direction.
func BenchmarkUploadFromAfar(b *testing.B) {
	ca := newTestCA(b)
	_, withCert := withTLS(b, ca, nil)
	r := start(b, reportUpload, withCert)
	addr := relay(b, r.registry.String())
	layer := make([]byte, 256*mib)
	for _, protocol := range []struct{ offered, spoken string }{{"http/1.1", "HTTP/1.1"}, {"h2", "HTTP/2.0"}} {
		b.Run(protocol.spoken, func(b *testing.B) {
			c := client(b, &tls.Config{RootCAs: ca.pool(), NextProtos: []string{protocol.offered}})
			if spoken := upload(b, c, "https://"+addr, layer[:1]); spoken != protocol.spoken {
				b.Fatalf("%s is spoken", spoken)
			}
			b.SetBytes(int64(len(layer)))
			for b.Loop() {
				upload(b, c, "https://"+addr, layer)
			}
		})
	}
}

// relay returns the address of a TCP proxy for the address to. The proxy adds latency in both directions.
func relay(t testing.TB, to string) string {
	t.Helper()
	l, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var copies errgroup.Group
	t.Cleanup(func() { _ = l.Close(); _ = copies.Wait() })
	copies.Go(func() error {
		for {
			near, err := l.Accept()
			if err != nil {
				return nil
			}
			far, err := new(net.Dialer).DialContext(t.Context(), "tcp", to)
			if err != nil {
				return err
			}
			copies.Go(func() error { return copyDelayed(far, near) })
			copies.Go(func() error { return copyDelayed(near, far) })
		}
	})
	return l.Addr().String()
}

// copyDelayed copies from src to dst with a delay of oneWayDelay, and then closes both.
func copyDelayed(dst, src net.Conn) error {
	type sent struct {
		at    time.Time
		bytes []byte
	}
	queue, room := make(chan sent, maxInFlight/kib), semaphore.NewWeighted(maxInFlight)
	var both errgroup.Group
	both.Go(func() error {
		defer close(queue)
		for {
			b := make([]byte, 64*kib)
			n, err := src.Read(b)
			if err != nil {
				return err
			}
			_ = room.Acquire(context.Background(), int64(n)) // Cannot fail with this context.
			queue <- sent{time.Now(), b[:n]}
		}
	})
	both.Go(func() error {
		defer src.Close()
		defer dst.Close()
		var err error
		for s := range queue {
			time.Sleep(time.Until(s.at.Add(oneWayDelay)))
			if err == nil {
				_, err = dst.Write(s.bytes)
			}
			room.Release(int64(len(s.bytes)))
		}
		return err
	})
	return both.Wait()
}
