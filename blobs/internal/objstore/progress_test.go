package objstore

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/mem"
)

// serveSlowly handles one upload or download of 1 MiB at 4 KiB/s, and stalls after limit bytes.
func serveSlowly(ctx context.Context, conn net.Conn, limit int) {
	defer func() { _ = conn.Close() }()
	req, err := http.ReadRequest(bufio.NewReader(conn))
	if err != nil {
		return
	}
	to, from := io.Discard, io.Reader(req.Body)
	if req.Method == http.MethodGet {
		_, _ = fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n", mib)
		to, from = conn, bytes.NewReader(make([]byte, mib))
	}
	for range limit / 4096 {
		time.Sleep(time.Second)
		_, _ = io.CopyN(to, from, 4096)
	}
	if limit == mib && req.Method == http.MethodPut {
		_, _ = io.WriteString(conn, "HTTP/1.1 204 No Content\r\n\r\n")
	}
	<-ctx.Done()
}

func TestOnlyATransferWithoutProgressTimesOut(t *testing.T) {
	for method, body := range map[string][]byte{http.MethodGet: nil, http.MethodPut: make([]byte, mib)} {
		for limit, want := range map[int]error{mib: nil, mib / 2: ErrCallTimeout} {
			synctest.Test(t, func(t *testing.T) {
				var server sync.WaitGroup
				defer server.Wait()
				ctx := t.Context()
				for range 2 { // The Azure driver nests two timeouts.
					var cancel context.CancelFunc
					ctx, cancel = WithTimeout(ctx, 15*time.Second, mib, ErrCallTimeout)
					defer cancel()
				}
				near, far := net.Pipe()
				server.Go(func() { serveSlowly(ctx, far, limit) })
				dial := func(context.Context, string, string) (net.Conn, error) { return near, nil }
				req, _ := http.NewRequestWithContext(ctx, method, "http://127.0.0.1/key", bytes.NewReader(body))
				res, err := Transport{&http.Transport{DialContext: dial}}.RoundTrip(req)
				if err == nil {
					_, err = io.Copy(io.Discard, res.Body)
					_ = res.Body.Close()
				}
				if cause := context.Cause(ctx); !errors.Is(cause, want) || (err == nil) != (want == nil) {
					t.Errorf("%s of %d bytes: got %v because of %v, want %v", method, limit, err, cause, want)
				}
			})
		}
	}
}

func TestCopiesSendEachByteOnceOverASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const layers, size = 8, 11 * mib
		var sent atomic.Int64
		u := &Uploader{
			Store: mem.New(0), Pool: NewPool(24 * mib / SlabSize),
			CreateMultipart: func(context.Context, string) (string, error) { return "id", nil },
			UploadPart: func(_ context.Context, _, _ string, number int32, c Content) (blobs.Part, error) {
				sent.Add(c.Size)
				time.Sleep(2 * slabTimeout)
				return blobs.Part{Number: number, Size: c.Size, ETag: "etag"}, nil
			},
			PutPiece: func(_ context.Context, key string, c Content) (blobs.Piece, error) {
				sent.Add(c.Size)
				return blobs.Piece{Key: key, Size: c.Size, CRC32C: c.CRC32C}, nil
			},
		}
		u.Pool.Lend(4 * mib)
		content := make([]byte, size)
		join := func(context.Context, blobs.Progress) error { return nil }
		var copies sync.WaitGroup
		for i := range layers {
			copies.Go(func() {
				key := fmt.Sprintf("epoch/%032d/%032d", i, i)
				if err := u.PutKey(t.Context(), key, size, bytes.NewReader(content), join); err != nil {
					t.Error(err)
				}
			})
		}
		copies.Wait()
		if sent.Load() != layers*size || u.Pool.reserved != 0 {
			t.Errorf("sent %d bytes, want %d; %d slabs remain reserved", sent.Load(), layers*size, u.Pool.reserved)
		}
	})
}

func TestReservationsAreServedInOrderOfArrival(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, served := NewPool(4), make(chan int, 3)
		for _, n := range []int{2, 4, 1} {
			go func() {
				if p.reserve(t.Context(), n) == nil {
					served <- n
				}
			}()
			synctest.Wait()
		}
		for _, want := range []int{2, 4, 1} {
			if got := <-served; got != want {
				t.Fatalf("reserved %d slabs, want %d", got, want)
			}
			p.unreserve(want)
		}
	})
}
