package oci

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
)

const simulatedIdleTimeout = 10 * time.Second

// inSimulatedTime runs a test over HTTP/1.1 and over HTTP/2, on connections in memory. In real time, the idle timeout also
// expires when the machine does not schedule the client.
func inSimulatedTime(t *testing.T, test func(*testing.T, *rig)) {
	for name, major := range map[string]int{"http1": 1, "http2": 2} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := configureRig(t, mem.New(1<<10), func(c *Config) { c.IdleTimeout = simulatedIdleTimeout })
				r.serveInMemory(major)
				if p := r.do("GET", "/v2/", nil); p.ProtoMajor != major {
					t.Fatalf("the protocol is %s", p.Proto)
				}
				test(t, r)
			})
		})
	}
}

// pipeListener accepts the connections of its dial method. Unlike bufconn's, they fail with os.ErrDeadlineExceeded.
type pipeListener chan net.Conn

func (l pipeListener) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	l <- server
	return client, nil
}

func (l pipeListener) Accept() (net.Conn, error) {
	conn, open := <-l
	if !open {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func (l pipeListener) Close() error {
	close(l)
	return nil
}

func (pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func (r *rig) serveInMemory(httpMajor int) {
	handler, err := New(r.config)
	if err != nil {
		r.t.Fatal(err)
	}
	protocols := new(http.Protocols)
	protocols.SetHTTP1(httpMajor == 1)
	protocols.SetUnencryptedHTTP2(httpMajor == 2)
	listener := make(pipeListener)
	server := &http.Server{Handler: handler, Protocols: protocols, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }() // Ends when the server is closed.
	r.t.Cleanup(func() {
		_ = server.Close()
		time.Sleep(time.Minute) // net/http waits before it closes a connection with an unread body.
	})
	r.handler, r.url = handler, "http://registry.test"
	r.client = &http.Client{Transport: &http.Transport{Protocols: protocols, DialContext: listener.dial}}
}

//test:race
func TestAStalledBodyIsSavedAndEnded(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T, r *rig) {
		loc := r.begin("a")
		body, release := stalling(content("slow", 1500))
		defer release()
		began := time.Now()
		r.wantError(r.do("PATCH", loc, body), http.StatusRequestTimeout, "BLOB_UPLOAD_INVALID")
		if took := time.Since(began); took < simulatedIdleTimeout || took > simulatedIdleTimeout*3/2 {
			t.Errorf("the request ended after %v, want about %v", took, simulatedIdleTimeout)
		}
		if saved := r.want(r.do("GET", loc, nil), http.StatusNoContent).Header.Get("Range"); saved != "0-1499" {
			t.Errorf("the saved range is %q, want 0-1499", saved)
		}
	})
}

func TestSlowBodyDoesNotTimeOut(t *testing.T) {
	inSimulatedTime(t, func(_ *testing.T, r *rig) {
		data := content("drip", 10)
		in, out := io.Pipe()
		go func() {
			var err error
			for i := 0; i < len(data) && err == nil; i++ {
				time.Sleep(simulatedIdleTimeout - time.Millisecond)
				_, err = out.Write(data[i : i+1])
			}
			_ = out.Close()
		}()
		p := r.want(r.do("PATCH", r.begin("a"), in), 202)
		r.want(r.do("PUT", p.Header.Get("Location")+"?digest="+sha(data), nil), 201)
	})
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

// In HTTP/2, a read deadline that expires between reads fails the body permanently.
func TestSlowStoreDoesNotTriggerIdleTimeout(t *testing.T) {
	inSimulatedTime(t, func(_ *testing.T, r *rig) {
		r.store.Store = &blockingStore{r.store.Store, 4 * simulatedIdleTimeout}
		data := content("blocked", 1<<20+200<<10) // Exceeds the window of one HTTP/2 stream, so part of the body is still unsent.
		p := r.want(r.do("PATCH", r.begin("a"), streamed(data)), 202)
		r.want(r.do("PUT", p.Header.Get("Location")+"?digest="+sha(data), nil), 201)
	})
}
