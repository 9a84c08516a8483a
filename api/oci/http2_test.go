package oci

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// TestPushesOverHTTP2 repeats the tests of deadlines and interruption, which work differently in HTTP/2.
//
//test:race
func TestPushesOverHTTP2(t *testing.T) {
	r := newRig(t, nil)
	r.overHTTP2()
	data := content("h2", 300<<10)
	p := r.want(r.do("PATCH", r.begin("a"), streamed(data)), 202)
	if p.ProtoMajor != 2 {
		t.Fatalf("spoken: %s", p.Proto)
	}
	r.want(r.do("PUT", p.Header.Get("Location")+"?digest="+sha(data), nil), 201)
	if p := r.want(r.do("GET", "/v2/a/blobs/"+sha(data), nil), 200); !bytes.Equal(p.body, data) {
		t.Error("other bytes came back")
	}

	hasty := newRig(t, func(c *Config) { c.IdleTimeout = 500 * time.Millisecond })
	hasty.overHTTP2()
	hasty.wantStalledUploadSaved(data[:1500])

	loc := r.begin("a")
	first := make(chan reply, 1)
	body, release := stalling(data[:10])
	defer release()
	go func() { first <- r.do("PATCH", loc, body) }() // Ends when the server responds.
	r.waitWriter("a", loc)
	r.want(r.do("PATCH", loc, bytes.NewReader(data)), 202)
	if p := <-first; p.StatusCode != http.StatusRequestedRangeNotSatisfiable && p.StatusCode != http.StatusRequestTimeout {
		t.Errorf("the earlier request was answered %d", p.StatusCode)
	}
	r.want(r.do("PUT", loc+"?digest="+sha(data), nil), 201)
}

// overHTTP2 makes the rig use HTTP/2 for all further requests.
func (r *rig) overHTTP2() {
	s := httptest.NewUnstartedServer(r.handler)
	s.EnableHTTP2 = true
	s.StartTLS()
	r.t.Cleanup(s.Close)
	r.url, r.client = s.URL, s.Client()
}

// blockingStore delays the first Write of each writer for longer than the client idle timeout.
type blockingStore struct {
	blobs.Store
	took time.Duration
}

func (s *blockingStore) Writer(ctx context.Context, a blobs.Attempt) (blobs.Writer, error) {
	w, err := s.Store.Writer(ctx, a)
	return &blockingWriter{w, s.took}, err
}

type blockingWriter struct {
	blobs.Writer
	took time.Duration
}

func (w *blockingWriter) Write(p []byte) (int, error) {
	if w.took > 0 {
		t := time.NewTimer(w.took)
		defer t.Stop()
		<-t.C
		w.took = 0
	}
	return w.Writer.Write(p)
}

// TestSlowStoreDoesNotTriggerIdleTimeout verifies that a slow store does not trigger the client idle timeout. In HTTP/2,
// a read deadline that expires between reads fails the body permanently.
func TestSlowStoreDoesNotTriggerIdleTimeout(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for seconds: make test has it")
	}
	for _, http2 := range []bool{false, true} {
		r := newRig(t, func(c *Config) { c.IdleTimeout = 500 * time.Millisecond })
		r.store.Store = &blockingStore{r.store.Store, 2 * time.Second}
		if http2 {
			r.overHTTP2()
		}
		data := content("blocked", 1<<20+200<<10) // Exceeds the window of one HTTP/2 stream, so part of the body is still unsent.
		p := r.do("PATCH", r.begin("a"), streamed(data))
		for try := 1; p.StatusCode == http.StatusRequestTimeout && try < 4; try++ { // Retry if an overloaded machine paused the client.
			p = r.do("PATCH", r.begin("a"), streamed(data))
		}
		r.want(p, 202)
		if (p.ProtoMajor == 2) != http2 {
			t.Fatalf("spoken: %s", p.Proto)
		}
		r.want(r.do("PUT", p.Header.Get("Location")+"?digest="+sha(data), nil), 201)
	}
}
