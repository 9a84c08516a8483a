package api

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// TestAPushMayPauseForMinutes covers image builders, which start several PUTs at once and send their bodies one after
// another.
func TestAPushMayPauseForMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errs := make(chan error, 1)
		_, p := startPipes(t, discardBody(errs), nil)
		if status, err := push(t, p, "PUT", "/v2/a/blobs/uploads/u", 3, 14*time.Minute); err != nil || status != http.StatusCreated {
			t.Errorf("status %d, %v, %v", status, err, <-errs)
		}
	})
}

// TestStalledClientsAreLimited verifies, for pushes and pulls, that exceeding the limit disconnects only the client that
// has been stalled longest.
func TestStalledClientsAreLimited(t *testing.T) {
	for method, first := range map[string]string{
		"PUT": "PUT /v2/a/blobs/uploads/u HTTP/1.1\r\nHost: r\r\nContent-Length: 3\r\n\r\nx",
		"GET": "GET /v2/a/blobs/b HTTP/1.1\r\nHost: r\r\n\r\n",
	} {
		t.Run(method, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				layer := strings.Repeat("x", 2*chunkSize)
				r, p := startPipes(t, func(w http.ResponseWriter, r *http.Request) {
					if _, err := io.Copy(io.Discard, r.Body); err != nil {
						w.WriteHeader(http.StatusRequestTimeout)
						return
					}
					w.Header().Set("Content-Length", fmt.Sprint(len(layer)))
					_, _ = io.WriteString(w, layer)
				}, func(c *Config) { c.MaxConnections = 32 })
				var clients []net.Conn
				for range maxStalled(32) {
					c := dial(t, p)
					_, _ = io.WriteString(c, first)
					clients = append(clients, c)
					time.Sleep(time.Second)
				}
				time.Sleep(10 * time.Minute)
				further := dial(t, p)
				_, _ = io.WriteString(further, first)
				time.Sleep(stallThreshold)
				synctest.Wait()
				if n := series(t, r.cfg.Metrics, "pontoon_http_silent_cut_total")[0].GetCounter().GetValue(); n != 1 {
					t.Errorf("%v clients were cut", n)
				}
				for i, c := range append(clients, further) {
					if method == "PUT" {
						_, _ = io.WriteString(c, "yz")
					}
					if got := receivedWhole(c, len(layer)); got != (i > 0) {
						t.Errorf("client %d was served: %v", i, got)
					}
				}
			})
		})
	}
}

// TestStalledClientsCannotHoldAllConnections verifies that the limit is enforced even when stalled clients hold all
// connections, so that no new request can arrive.
func TestStalledClientsCannotHoldAllConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, p := startPipes(t, func(w http.ResponseWriter, r *http.Request) {
			if _, err := io.Copy(io.Discard, r.Body); err != nil {
				w.WriteHeader(http.StatusRequestTimeout)
			}
		}, func(c *Config) { c.MaxConnections = 32 })
		for range 32 {
			_, _ = io.WriteString(dial(t, p), "PUT /v2/a/blobs/uploads/u HTTP/1.1\r\nHost: r\r\nContent-Length: 3\r\n\r\nx")
		}
		time.Sleep(2 * stallThreshold)
		if n := series(t, r.cfg.Metrics, "pontoon_http_silent_cut_total")[0].GetCounter().GetValue(); n != 24 {
			t.Errorf("%v of 32 clients were cut, expected all but %d", n, maxStalled(32))
		}
	})
}

// receivedWhole reports whether c delivers a 200 response with a body of size bytes.
func receivedWhole(c net.Conn, size int) bool {
	res, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return false
	}
	defer res.Body.Close()
	n, err := io.Copy(io.Discard, res.Body)
	return err == nil && res.StatusCode == http.StatusOK && n == int64(size)
}

// TestActiveClientsDoNotCountAsStalled verifies that a paused push is not disconnected because many other pushes are
// active.
func TestActiveClientsDoNotCountAsStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errs := make(chan error, 32)
		r, p := startPipes(t, discardBody(errs), func(c *Config) { c.MaxConnections = 32 })
		paused := make(chan int, 1)
		go func() {
			status, _ := push(t, p, "PUT", "/v2/a/blobs/uploads/u", 3, 10*time.Minute)
			paused <- status
		}()
		var busy sync.WaitGroup
		for range 2 * maxStalled(32) {
			busy.Go(func() { _, _ = push(t, p, "PUT", "/v2/a/blobs/uploads/u", 120, 20*time.Second) })
		}
		busy.Wait()
		if status := <-paused; status != http.StatusCreated {
			t.Errorf("a push that paused was answered %d", status)
		}
		if n := series(t, r.cfg.Metrics, "pontoon_http_silent_cut_total")[0].GetCounter().GetValue(); n != 0 {
			t.Errorf("%v clients were cut", n)
		}
	})
}

// TestPanicReleasesStallTracking verifies that a request whose handler panicked does not count as stalled afterwards.
func TestPanicReleasesStallTracking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, p := startPipes(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.Copy(w, panickingReader{}) }, func(c *Config) { c.MaxConnections = 32 })
		for range maxStalled(32) + 1 {
			c := dial(t, p)
			_, _ = io.WriteString(c, "GET /v2/a/blobs/b HTTP/1.1\r\nHost: r\r\n\r\n")
			_, _ = io.Copy(io.Discard, c)
		}
		time.Sleep(2 * stallThreshold)
		if n := series(t, r.cfg.Metrics, "pontoon_http_silent_cut_total")[0].GetCounter().GetValue(); n != 0 {
			t.Errorf("%v clients were cut after they had gone", n)
		}
	})
}

// panickingReader simulates a store that panics while a layer is read.
type panickingReader struct{}

func (panickingReader) Read([]byte) (int, error) { panic("lost") }
