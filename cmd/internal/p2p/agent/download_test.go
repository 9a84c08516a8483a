package agent

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
)

func TestTheStoreIsReadOnceForAnyNumberOfHosts(t *testing.T) {
	for _, count := range []int{1, 2, 5} {
		f := newFixture(t, 1<<20+5)
		close(f.secondHalf)
		var hosts []*host
		for range count {
			hosts = append(hosts, f.startHost(roomy))
		}
		f.pull(hosts...)()
		if got := f.opened.Load(); got != 1 {
			t.Errorf("%d hosts caused %d reads", count, got)
		}
	}
}

func TestLayersAreSharedThroughAnOlderNode(t *testing.T) {
	f := newFixture(t, 1<<20)
	close(f.secondHalf)
	f.serveWith(func(w http.ResponseWriter, r *http.Request) {
		r.URL.RawQuery = strings.Replace(r.URL.RawQuery, grant.BothParameter, "unknown", 1)
		r.URL.Path = strings.Replace(r.URL.Path, "HolderService", "Unknown", 1)
		f.api.ServeHTTP(w, r)
	})
	holder := f.startHolder(t.TempDir())
	holder.renew(t.Context())
	f.pull(f.startHost(roomy))()
	f.checkCopies(1)
	if s := holder.Status(); s.TrackerFailures != 0 {
		t.Errorf("got %+v", s.Stats)
	}
}

func TestALateHostFollowsADownloadThatIsLargerThanTheCache(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 2*windowBytes+4<<20)
	first, late := f.startHost(2*windowBytes), f.startHost(2*windowBytes)
	waitFirst := f.pull(first)
	f.awaitBytes(first, f.layer.Size/2) // the first chunks have left the window
	waitLate := f.pull(late)
	f.awaitBytes(late, f.layer.Size/2)
	close(f.secondHalf)
	waitFirst()
	waitLate()
	f.checkCopies(1)
	f.await("the release of the spools", func() bool { return first.Status().CacheBytes+late.Status().CacheBytes == 0 })
}

func TestASpoolReplacesItsOldestChunksOnlyWhileAChildReadsIt(t *testing.T) {
	f := newFixture(t, 1)
	h, layer := f.startHost(4<<20), grant.Layer{Size: 1 << 30}
	download := &transfer{a: h.Agent, layer: layer, window: newWindow(layer, 0)}
	download.openSpool()
	s, frame := &download.spool, layer.NewFrame(0)
	defer s.release()
	s.acquire()
	for i := range int64(5) {
		frame.Data()[0] = byte(i)
		s.write(i, frame)
	}
	for i, want := range []bool{false, false, true, true, true, false} {
		err := s.read(int64(i), frame)
		if (err == nil) != want || (want && frame.Data()[0] != byte(i)) {
			t.Errorf("chunk %d: got chunk %d and %v", i, frame.Data()[0], err)
		}
	}
	s.release()
	s.write(5, frame)
	if got := h.Status().CacheBytes; got != 0 {
		t.Errorf("a full spool without children takes %d bytes", got)
	}
}

func TestATimeoutReplacesTheIdleConnections(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	a := &Agent{cfg: Config{Transport: server.Client().Transport}}
	reuses := func(timeout time.Duration) (reused bool) {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(c httptrace.GotConnInfo) { reused = c.Reused }})
		req, _ := http.NewRequestWithContext(ctx, http.MethodGet, server.URL, nil)
		if res, err := a.roundTrip(req); err == nil {
			res.Body.Close()
		}
		return reused
	}
	reuses(time.Minute)
	if !reuses(time.Minute) {
		t.Error("a healthy connection was not reused")
	}
	reuses(0)
	if reuses(time.Minute) {
		t.Error("a connection was reused after a timeout")
	}
}
