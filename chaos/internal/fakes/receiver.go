package fakes

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// Receiver is a webhook receiver that records its requests.
type Receiver struct {
	*httptest.Server
	mu         sync.Mutex // guards deliveries
	deliveries []Delivery
}

// Delivery is one request to a Receiver, with the status of its response.
type Delivery struct {
	path, Body string
	Header     http.Header
	Status     int
}

// NewReceiver starts a Receiver that responds with the status that the function returns for the path. Status 0 aborts the
// connection.
func NewReceiver(t *testing.T, answer func(path string) int) *Receiver {
	in := &Receiver{}
	in.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return
		}
		status := answer(r.URL.Path)
		in.mu.Lock()
		defer in.mu.Unlock()
		if in.deliveries = append(in.deliveries, Delivery{r.URL.Path, string(body), r.Header, status}); status == 0 {
			panic(http.ErrAbortHandler)
		}
		w.WriteHeader(status)
	}))
	t.Cleanup(in.Close)
	return in
}

// Deliveries returns the requests to a path.
func (in *Receiver) Deliveries(path string) []Delivery {
	in.mu.Lock()
	defer in.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(in.deliveries), func(l Delivery) bool { return l.path != path })
}

// WaitFor waits until a request to the path whose body matches the pattern has been accepted.
func (in *Receiver) WaitFor(t *testing.T, path, pattern string) {
	t.Helper()
	wanted := regexp.MustCompile(pattern)
	harness.Eventually(t, 3*time.Minute, path+" to get "+pattern, func() error {
		if slices.ContainsFunc(in.Deliveries(path), func(l Delivery) bool { return l.Status == http.StatusOK && wanted.MatchString(l.Body) }) {
			return nil
		}
		return fmt.Errorf("it has %d others", len(in.Deliveries(path)))
	})
}
