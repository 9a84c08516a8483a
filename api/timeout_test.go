package api

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/api/oci"
)

// dial connects to p and closes the connection when the test ends.

func dial(t *testing.T, p *pipeListener) net.Conn {
	t.Helper()
	c, err := p.dial()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestHeaderTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, p := startPipes(t, ok, nil)
		c := dial(t, p)
		begin := time.Now()
		done := make(chan struct{})
		go func() {
			defer close(done)
			for {
				if _, err := io.WriteString(c, "G"); err != nil {
					return
				}
				time.Sleep(time.Second)
			}
		}()
		_, _ = io.ReadAll(c)
		<-done
		if took := time.Since(begin); took > 11*time.Second {
			t.Errorf("cut after %v", took)
		}
	})
}

func TestIdleConnectionIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, p := startPipes(t, ok, nil)
		c := dial(t, p)
		_, _ = io.WriteString(c, "GET /v2/ HTTP/1.1\r\nHost: r\r\n\r\n")
		begin := time.Now()
		if body, err := io.ReadAll(c); err != nil || !strings.HasSuffix(string(body), "ok") {
			t.Errorf("%q, %v", body, err)
		}
		if took := time.Since(begin); took != 2*time.Minute {
			t.Errorf("closed after %v", took)
		}
	})
}

// push sends a body of size bytes, one byte per gap, and returns the response status.
func push(t *testing.T, p *pipeListener, method, path string, size int, gap time.Duration) (int, error) {
	t.Helper()
	c := dial(t, p)
	res := make(chan int, 1)
	go func() {
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			res <- 0
			return
		}
		resp.Body.Close()
		res <- resp.StatusCode
	}()
	if _, err := fmt.Fprintf(c, "%s %s HTTP/1.1\r\nHost: r\r\nContent-Length: %d\r\n\r\n", method, path, size); err != nil {
		return 0, err
	}
	for range size {
		time.Sleep(gap)
		if _, err := c.Write([]byte{'x'}); err != nil {
			break
		}
	}
	return <-res, nil
}

func discardBody(errs chan error) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		_, err := io.Copy(io.Discard, r.Body)
		errs <- err
		if err != nil {
			w.WriteHeader(http.StatusRequestTimeout)
			return
		}
		w.WriteHeader(http.StatusCreated)
	}
}

func TestSlowPushDoesNotTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errs := make(chan error, 1)
		_, p := startPipes(t, discardBody(errs), nil)
		begin := time.Now()
		status, err := push(t, p, "PATCH", "/v2/a/blobs/uploads/u", 1000, 50*time.Second)
		if err != nil || status != http.StatusCreated {
			t.Errorf("status %d, %v, %v", status, err, <-errs)
		}
		if took := time.Since(begin); took < 13*time.Hour {
			t.Errorf("took %v", took)
		}
	})
}

func TestStalledPushTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errs := make(chan error, 1)
		_, p := startPipes(t, discardBody(errs), nil)
		begin := time.Now()
		status, _ := push(t, p, "PATCH", "/v2/a/blobs/uploads/u", 3, 20*time.Minute)
		if err := <-errs; err == nil || status == http.StatusCreated {
			t.Errorf("status %d, %v", status, err)
		}
		if took := time.Since(begin); took < oci.Silence || took > 61*time.Minute {
			t.Errorf("took %v", took)
		}
	})
}

func TestManifestPushHasADeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errs := make(chan error, 1)
		_, p := startPipes(t, discardBody(errs), nil)
		// One byte every 5 s avoids the idle timeout, but not the request deadline.
		status, _ := push(t, p, "PUT", "/v2/a/manifests/latest", 1000, 5*time.Second)
		if err := <-errs; err == nil || status == http.StatusCreated {
			t.Errorf("status %d, %v", status, err)
		}
	})
}

// TestHandlerCanShortenButNotExtendDeadline verifies that a handler can interrupt a read with a deadline in the past, but
// cannot extend the request deadline.
func TestHandlerCanShortenButNotExtendDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		errs := make(chan error, 1)
		_, p := startPipes(t, func(w http.ResponseWriter, r *http.Request) {
			ctl := http.NewResponseController(w)
			if strings.Contains(r.URL.Path, "/manifests/") {
				_ = ctl.SetReadDeadline(time.Now().Add(24 * time.Hour))
			} else {
				_ = ctl.SetReadDeadline(time.Unix(1, 0))
			}
			_, err := io.Copy(io.Discard, r.Body)
			errs <- err
		}, nil)
		begin := time.Now()
		_, _ = push(t, p, "PATCH", "/v2/a/blobs/uploads/u", 1, time.Second)
		if err := <-errs; err == nil || time.Since(begin) > time.Second {
			t.Errorf("the interrupt was lost: %v after %v", err, time.Since(begin))
		}
		_, _ = push(t, p, "PUT", "/v2/a/manifests/x", 1000, 5*time.Second)
		if <-errs == nil {
			t.Error("a handler moved the deadline of a manifest")
		}
	})
}

func TestRequestWithoutLayersEndsAtItsDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		causes := make(chan error, 2)
		_, p := startPipes(t, func(_ http.ResponseWriter, r *http.Request) {
			select {
			case <-r.Context().Done():
				causes <- context.Cause(r.Context())
			case <-time.After(time.Hour):
				causes <- nil
			}
		}, nil)
		for path, want := range map[string]error{"/v2/a/manifests/x": ErrDeadline, "/v2/a/blobs/x": nil} {
			c := dial(t, p)
			_, _ = fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: r\r\nConnection: close\r\n\r\n", path)
			_, _ = io.ReadAll(c)
			if got := <-causes; !errors.Is(got, want) {
				t.Errorf("%s: cause %v, want %v", path, got, want)
			}
		}
	})
}

// TestWorkAfterBodyDoesNotTimeOut verifies that a request may run for a long time after its body has arrived. Joining the
// parts of a layer can take minutes.
func TestWorkAfterBodyDoesNotTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan error, 1)
		_, p := startPipes(t, func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			time.Sleep(10 * time.Minute)
			_, _ = io.Copy(io.Discard, r.Body) // Some handlers drain the body again before they respond.
			time.Sleep(10 * time.Minute)
			ended <- r.Context().Err()
			w.WriteHeader(http.StatusCreated)
		}, nil)
		status, err := push(t, p, "PUT", "/v2/a/blobs/uploads/u", 5, time.Second)
		if cut := <-ended; cut != nil || err != nil || status != http.StatusCreated {
			t.Errorf("status %d, %v, context %v", status, err, cut)
		}
	})
}

// pull reads a response at one byte per gap, and returns the number of bytes received.
func pull(t *testing.T, p *pipeListener, gap time.Duration, limit int) int {
	t.Helper()
	c := dial(t, p)
	_, _ = io.WriteString(c, "GET /v2/a/blobs/x HTTP/1.1\r\nHost: r\r\nConnection: close\r\n\r\n")
	buf, n := make([]byte, 1024), 0
	for n < limit {
		time.Sleep(gap)
		m, err := c.Read(buf)
		n += m
		if err != nil {
			return n
		}
	}
	return n
}

func TestPullTimesOutOnlyWhenStalled(t *testing.T) {
	const size = mib
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan error, 1)
		_, p := startPipes(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "1048576")
			_, err := io.Copy(w, strings.NewReader(strings.Repeat("x", size)))
			ended <- err
		}, nil)
		if n := pull(t, p, 200*time.Millisecond, 2*size); n < size {
			t.Errorf("slow pull got %d bytes, handler %v", n, <-ended)
		}
		<-ended
		begin := time.Now()
		c := dial(t, p)
		_, _ = io.WriteString(c, "GET /v2/a/blobs/x HTTP/1.1\r\nHost: r\r\n\r\n")
		if err := <-ended; err == nil || time.Since(begin) > oci.Silence+time.Minute {
			t.Errorf("a client that took nothing was cut after %v with %v", time.Since(begin), err)
		}
	})
}

func TestUnsentBodyDoesNotHoldConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, p := startPipes(t, func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(http.StatusUnauthorized) // reads nothing
		}, nil)
		c := dial(t, p)
		begin := time.Now()
		_, _ = io.WriteString(c, "PATCH /v2/a/blobs/uploads/u HTTP/1.1\r\nHost: r\r\nContent-Length: 100000\r\n\r\n")
		_, _ = io.ReadAll(c)
		if took := time.Since(begin); took > 10*time.Second {
			t.Errorf("the connection was held for %v", took)
		}
	})
}

// TestTagListTimesOutOnlyWhenStalled verifies that a tag list, like a layer, has only an idle timeout, because its length
// is unlimited.
func TestTagListTimesOutOnlyWhenStalled(t *testing.T) {
	const steps = 20
	synctest.Test(t, func(t *testing.T) {
		ended := make(chan error, 1)
		_, p := startPipes(t, func(w http.ResponseWriter, r *http.Request) {
			var err error
			for range steps { // Each step simulates a read that depends on the request's context.
				if err = context.Cause(r.Context()); err != nil {
					break
				}
				if _, err = io.WriteString(w, strings.Repeat("x", chunkSize)); err != nil {
					break
				}
			}
			ended <- err
		}, nil)
		const request = "GET /v2/a/tags/list HTTP/1.1\r\nHost: r\r\nConnection: close\r\n\r\n"
		reads := dial(t, p)
		_, _ = io.WriteString(reads, request)
		for err := error(nil); err == nil; time.Sleep(10 * time.Second) {
			_, err = io.CopyN(io.Discard, reads, chunkSize)
		}
		if err := <-ended; err != nil {
			t.Errorf("a client that goes on reading was cut: %v", err)
		}
		begin := time.Now()
		_, _ = io.WriteString(dial(t, p), request)
		if err := <-ended; err == nil || time.Since(begin) > oci.Silence+time.Minute {
			t.Errorf("a silent client was cut after %v with %v", time.Since(begin), err)
		}
	})
}
