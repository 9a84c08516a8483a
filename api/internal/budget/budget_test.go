package budget

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const mib = 1 << 20

func reserve(t *testing.T, p *Pool, n int64) *Reservation {
	t.Helper()
	r := p.Reserve()
	if err := r.Grow(t.Context(), n); err != nil {
		t.Fatal(err)
	}
	return &r
}

func TestGrowingRequestsFinishWithinThePoolAndOneRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(4 * mib)
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() {
				r := p.Reserve()
				defer r.Release()
				for range 10 {
					err := r.Grow(t.Context(), mib)
					if reserved := p.stats("").Reserved; err != nil || reserved > 14*mib {
						t.Errorf("%d bytes are reserved: %v", reserved, err)
					}
					time.Sleep(time.Millisecond)
				}
			})
		}
		all.Wait()
		if s := p.stats(""); s != (Stats{Size: 4 * mib}) {
			t.Errorf("the pool ends as %+v", s)
		}
	})
}

func TestWaitsAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPool(mib)
		reserve(t, p, 2*mib)
		r, started := reserve(t, p, Allowance), time.Now()
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		if err := r.Grow(cancelled, 1); !errors.Is(err, context.Canceled) {
			t.Errorf("a cancelled request got %v", err)
		}
		_, err := io.ReadAll(r.Body(httptest.NewRecorder(), &http.Request{ProtoMajor: 2}, strings.NewReader("x")))
		if !errors.Is(err, ErrExhausted) || time.Since(started) != 2*time.Second {
			t.Errorf("an HTTP/2 body got %v after %v", err, time.Since(started))
		}
		for range 2 {
			if err := r.Grow(t.Context(), 1); !errors.Is(err, ErrExhausted) || time.Since(started) != maxWait {
				t.Errorf("got %v after %v", err, time.Since(started))
			}
		}
		if err := r.MoveTo(t.Context(), newPool(mib)); err != nil || r.waited != maxWait {
			t.Errorf("after a move, the wait so far is %v: %v", r.waited, err)
		}
	})
}

// pipeWriter is a ResponseWriter with deadlines.
type pipeWriter struct{ net.Conn }

func (pipeWriter) Header() http.Header { return nil }
func (pipeWriter) WriteHeader(int)     {}

func TestSlowClientIsDisconnectedOnlyIfOthersWait(t *testing.T) {
	for want, transfer := range map[error]func(*Reservation, pipeWriter) error{
		ErrExhausted: func(r *Reservation, w pipeWriter) error {
			_, err := io.ReadAll(r.Body(w, &http.Request{}, w))
			return err
		},
		os.ErrDeadlineExceeded: func(r *Reservation, w pipeWriter) error {
			_, err := r.Send(w, []byte("response"))
			return err
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var all sync.WaitGroup
			defer all.Wait()
			server, client := net.Pipe()
			defer server.Close()
			all.Go(func() {
				for range time.Tick(701 * time.Millisecond) {
					if _, err := client.Write([]byte("x")); err != nil {
						return
					}
				}
			})
			p, result := newPool(mib), make(chan error, 1)
			slow := reserve(t, p, 2*mib)
			all.Go(func() {
				defer slow.Release()
				result <- transfer(slow, pipeWriter{server})
			})
			time.Sleep(time.Minute)
			if len(result) > 0 {
				t.Fatalf("a client was disconnected without need: %v", <-result)
			}
			reserve(t, p, mib)
			if err := <-result; !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		})
	}
}

func TestJSONCostCountsOnlyValues(t *testing.T) {
	for document, want := range map[string]int64{
		`"{,\"{,"`:  0,
		`["\\",{}]`: 2*valueCost + objectCost,
	} {
		if got := JSONCost([]byte(document)) - byteCost*int64(len(document)); got != want {
			t.Errorf("the values of %s cost %d, want %d", document, got, want)
		}
	}
}
