package api

import (
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// pacedClient accepts the bytes that fit into its socket buffers at once, and the rest at rate bytes per second.
type pacedClient struct {
	http.ResponseWriter
	buffers, rate, largestWrite int
	deadline                    time.Time
}

func (c *pacedClient) SetWriteDeadline(t time.Time) error {
	c.deadline = t
	return nil
}

func (c *pacedClient) Write(p []byte) (int, error) {
	c.largestWrite = max(c.largestWrite, len(p))
	c.buffers -= len(p)
	if c.buffers < 0 {
		time.Sleep(time.Duration(len(p)) * time.Second / time.Duration(c.rate))
	}
	if time.Now().After(c.deadline) {
		return 0, os.ErrDeadlineExceeded
	}
	return len(p), nil
}

func TestOnlyFastClientsGetLargeWrites(t *testing.T) {
	layer := make([]byte, 2*fastAfter)
	for rate, want := range map[int]int{3 * kib: chunkSize, fastRate / 4: chunkSize, fastRate: fastChunkSize} {
		synctest.Test(t, func(t *testing.T) {
			client := &pacedClient{ResponseWriter: httptest.NewRecorder(), buffers: 10 << 20, rate: rate}
			w := &response{
				inner: client, ctl: http.NewResponseController(client), idleTimeout: time.Minute, draining: new(atomic.Bool),
				state: newRequestState(httptest.NewRequest(http.MethodGet, "/", nil)),
			}
			if _, err := w.Write(layer); err != nil || client.largestWrite != want {
				t.Errorf("at %d B/s, the largest write has %d bytes, want %d: %v", rate, client.largestWrite, want, err)
			}
		})
	}
}
