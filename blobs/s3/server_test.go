package s3

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/internal/objstore"
)

// faultProxy sits between the store and a real server. intercept sees every request first and reports whether it has
// responded.
type faultProxy struct {
	*httptest.Server
	forward http.Handler

	mu        sync.Mutex // guards the fields below
	intercept func(w http.ResponseWriter, r *http.Request) bool
	seen      []*http.Request
}

func newFaultProxy(t *testing.T, server blobstest.S3Server) *faultProxy {
	t.Helper()
	target, err := url.Parse(server.Endpoint)
	if err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{}
	b := &faultProxy{forward: &httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.Out.Host = r.In.Host // the signature covers Host
		},
		Transport: transport,
		ErrorLog:  log.New(io.Discard, "", 0), // tests abort requests deliberately
	}}
	b.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b.mu.Lock()
		b.seen = append(b.seen, r.Clone(context.Background()))
		intercept := b.intercept
		b.mu.Unlock()
		if intercept == nil || !intercept(w, r) {
			b.forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(func() {
		b.CloseClientConnections()
		b.Close()
		transport.CloseIdleConnections()
	})
	return b
}

func (b *faultProxy) set(intercept func(w http.ResponseWriter, r *http.Request) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.intercept, b.seen = intercept, nil
}

func (b *faultProxy) count(match func(*http.Request) bool) (n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, r := range b.seen {
		if match(r) {
			n++
		}
	}
	return n
}

func isComplete(r *http.Request) bool {
	return r.Method == http.MethodPost && r.URL.Query().Has("uploadId")
}

func isPart(r *http.Request) bool {
	return r.Method == http.MethodPut && r.URL.Query().Has("partNumber")
}

// writeError writes an S3 error response.
func writeError(w http.ResponseWriter, status int, code string) {
	w.Header().Set("Content-Type", "application/xml")
	w.WriteHeader(status)
	_, _ = io.WriteString(w, "<Error><Code>"+code+"</Code><Message>by the test</Message></Error>")
}

// openWithProxy returns a store whose requests go through a faultProxy.
func openWithProxy(t *testing.T, c Config) (*Store, *faultProxy) {
	t.Helper()
	server := blobstest.StartS3(t)
	b := newFaultProxy(t, server)
	c = configFor(server, c)
	c.RegionEndpoint = b.URL
	return open(t, c), b
}

// put writes data in one attempt.
func put(t *testing.T, s *Store, l *blobstest.Ledger, data []byte) {
	t.Helper()
	w := begin(t, s, l, int64(len(data)))
	if _, err := w.Write(data); err != nil {
		t.Fatal(err)
	}
	p, err := w.Close(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	l.Save(p, 0)
}

// The upload is completed but the response is lost. The server then forgets the upload, as S3 and MinIO do.
func TestLostCompleteResponseIsRecovered(t *testing.T) {
	s, b := openWithProxy(t, Config{})
	for _, tail := range []int64{0, 100} {
		data := blobstest.Bytes(16<<20 + tail)
		l := blobstest.NewLedger()
		put(t, s, l, data[:8<<20+1]) // leaves a tail
		put(t, s, l, data[8<<20+1:])
		completed := false
		b.set(func(w http.ResponseWriter, r *http.Request) bool {
			switch {
			case isComplete(r) && !completed:
				completed = true
				b.forward.ServeHTTP(httptest.NewRecorder(), r)
				writeError(w, http.StatusInternalServerError, "InternalError")
			case completed && r.URL.Query().Has("uploadId"):
				writeError(w, http.StatusNotFound, "NoSuchUpload")
			default:
				return false
			}
			return true
		})
		for range 2 {
			done, err := s.Finish(t.Context(), l.Name(), l.Progress)
			if err != nil {
				t.Fatal(err)
			}
			checkContent(t, s, done.Key, data)
		}
		b.set(nil)
	}
}

func TestUploadThatIsGoneWithoutItsObjectIsNotFound(t *testing.T) {
	s, b := openWithProxy(t, Config{})
	l := blobstest.NewLedger()
	put(t, s, l, blobstest.Bytes(17<<20))
	b.set(func(w http.ResponseWriter, r *http.Request) bool {
		if isComplete(r) || isPart(r) {
			writeError(w, http.StatusNotFound, "NoSuchUpload")
			return true
		}
		return false
	})
	if _, err := s.Finish(t.Context(), l.Name(), l.Progress); !errors.Is(err, blobs.ErrNotFound) {
		t.Errorf("Finish = %v, want ErrNotFound", err)
	}
}

// Every part is sent twice with the same bytes, and the duplicate arrives late.
func TestDuplicatePartsAreHarmless(t *testing.T) {
	s, b := openWithProxy(t, Config{})
	b.set(func(w http.ResponseWriter, r *http.Request) bool {
		if !isPart(r) {
			return false
		}
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return true
		}
		for range 2 {
			r.Body = io.NopCloser(bytes.NewReader(body))
			last := httptest.NewRecorder()
			b.forward.ServeHTTP(last, r)
			if r.Context().Err() != nil {
				return true
			}
			w.Header().Set("ETag", last.Header().Get("ETag"))
		}
		return true
	})
	data := blobstest.Bytes(20 << 20)
	l := blobstest.NewLedger()
	w := begin(t, s, l, -1)
	if _, err := w.Write(data); err != nil {
		t.Fatal(err)
	}
	finish(t, s, l, w, data)
}

func TestIdempotentCallsAreRetriedAfter503(t *testing.T) {
	s, b := openWithProxy(t, Config{})
	failed := map[string]bool{}
	var mu sync.Mutex // guards failed
	b.set(func(w http.ResponseWriter, r *http.Request) bool {
		mu.Lock()
		defer mu.Unlock()
		what := r.Method + r.URL.Path + r.URL.RawQuery
		if failed[what] {
			return false
		}
		failed[what] = true
		writeError(w, http.StatusServiceUnavailable, "SlowDown")
		return true
	})
	data := blobstest.Bytes(17 << 20)
	l := blobstest.NewLedger()
	w := begin(t, s, l, -1)
	if _, err := w.Write(data); err != nil {
		t.Fatal(err)
	}
	finish(t, s, l, w, data)
}

func TestConditionalPutsAreNotRetried(t *testing.T) {
	s, b := openWithProxy(t, Config{})
	b.set(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPut {
			return false
		}
		b.forward.ServeHTTP(httptest.NewRecorder(), r) // the write takes effect
		writeError(w, http.StatusInternalServerError, "InternalError")
		return true
	})
	if _, err := s.PutIfAbsent(t.Context(), "owner", []byte("one")); !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("PutIfAbsent whose answer was lost: %v, want ErrUnavailable", err)
	}
	if n := b.count(func(r *http.Request) bool { return r.Method == http.MethodPut }); n != 1 {
		t.Errorf("the put was made %d times, want once", n)
	}
}

func TestServerErrorsAreClassified(t *testing.T) {
	s, b := openWithProxy(t, Config{MaxAttempts: 1})
	key := blobstest.NewLedger().Name().Key(0)
	for _, c := range []struct {
		status int
		code   string
		want   error
	}{
		{503, "SlowDown", blobs.ErrUnavailable},
		{429, "TooManyRequests", blobs.ErrUnavailable},
		{500, "InternalError", blobs.ErrUnavailable},
		{502, "", blobs.ErrUnavailable},
		{404, "NoSuchKey", blobs.ErrNotFound},
		{404, "NoSuchBucket", ErrNoBucket},
		{404, "", blobs.ErrUnavailable},
		{501, "NotImplemented", blobs.ErrUnsupported},
		{507, "", blobs.ErrNoRoom},
		{403, "AccessDenied", nil},
		{404, "XAdminUserNotFound", nil},
		{400, "ExpiredToken", nil},
	} {
		b.set(func(w http.ResponseWriter, _ *http.Request) bool {
			writeError(w, c.status, c.code)
			return true
		})
		_, err := s.Open(t.Context(), key, 0, -1)
		if c.want != nil && !errors.Is(err, c.want) {
			t.Errorf("%d %s: %v, want %v", c.status, c.code, err, c.want)
		}
		if c.want == nil && (errors.Is(err, blobs.ErrUnavailable) || !strings.Contains(err.Error(), c.code)) {
			t.Errorf("%d %s: %v, want it plain", c.status, c.code, err)
		}
	}
	b.CloseClientConnections()
	b.Close()
	if _, err := s.Stat(t.Context(), key); !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("no server: %v, want ErrUnavailable", err)
	}
}

// A blob is marked lost when its key is missing (BLOB-7), so a 404 from a misconfigured proxy must not count as a missing
// key.
func TestProxy404IsNotMissingKey(t *testing.T) {
	s, b := openWithProxy(t, Config{MaxAttempts: 1})
	for _, body := range []string{"", "404 page not found\n", "<html><body>nothing here</body></html>"} {
		b.set(func(w http.ResponseWriter, _ *http.Request) bool {
			w.WriteHeader(http.StatusNotFound)
			_, _ = io.WriteString(w, body)
			return true
		})
		_, err := s.Open(t.Context(), blobstest.NewLedger().Name().Key(0), 0, 10)
		if !errors.Is(err, blobs.ErrUnavailable) || errors.Is(err, blobs.ErrNotFound) {
			t.Errorf("%q: %v, want ErrUnavailable", body, err)
		}
	}
}

// openAndCheck opens and checks a store as a node does at startup.
func openAndCheck(t *testing.T, c Config) error {
	t.Helper()
	s, err := Open(t.Context(), c)
	if err != nil {
		return err
	}
	return errors.Join(s.Check(t.Context()), s.Close())
}

func TestOpenOrCheckSaysWhatIsWrong(t *testing.T) {
	server := blobstest.StartS3(t)
	for want, change := range map[string]func(*Config){
		"no such bucket":        func(c *Config) { c.Bucket = "another" },
		"rejected the request":  func(c *Config) { c.SecretKey = "wrong" },
		"region does not match": func(c *Config) { c.Region = "eu-north-9" },
		"cafile":                func(c *Config) { c.CAFile = "/dev/null" },
	} {
		c := configFor(server, Config{})
		change(&c)
		if err := openAndCheck(t, c); err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, blobs.ErrUnavailable) {
			t.Errorf("Open and Check = %v, want %q in it, for good", err, want)
		}
	}
}

func TestCheckReportsUnreachableServer(t *testing.T) {
	server := blobstest.StartS3(t)
	c := configFor(server, Config{MaxAttempts: 1})
	c.RegionEndpoint = "http://127.0.0.1:1" // a closed port
	if err := openAndCheck(t, c); !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("Check of a server that is not there = %v, want ErrUnavailable", err)
	}
}

// withDefaultTimeouts returns the same store with default timeouts, for steps that must not fail on a stalled machine.
func withDefaultTimeouts(t *testing.T, s *Store) *Store {
	t.Helper()
	c := s.config
	c.CallTimeout, c.ReadTimeout, c.MaxAttempts = 0, 0, 0
	return open(t, c)
}

// The server stalls in the middle of a body, or never responds.
func TestStalledServerTimesOut(t *testing.T) {
	s, b := openWithProxy(t, Config{CallTimeout: time.Second, ReadTimeout: time.Second, MaxAttempts: 1})
	l := blobstest.NewLedger()
	put(t, withDefaultTimeouts(t, s), l, blobstest.Bytes(1000))
	release := make(chan struct{})
	defer close(release)
	b.set(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodHead {
			<-release
			return true
		}
		w.Header().Set("Content-Length", "1000")
		_, _ = w.Write(make([]byte, 10))
		_ = http.NewResponseController(w).Flush()
		<-release
		return true
	})
	if _, err := s.Stat(t.Context(), l.Progress.Pieces[0].Key); !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("Stat = %v, want ErrUnavailable", err)
	}
	var got []byte
	var err error
	for try := 0; try < 5 && len(got) != 10; try++ { // a stalled machine can also cause the timeout
		var r io.ReadCloser
		if r, err = s.Open(t.Context(), l.Progress.Pieces[0].Key, 0, -1); err != nil {
			continue
		}
		got, err = io.ReadAll(r)
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	}
	if !errors.Is(err, blobs.ErrUnavailable) || !errors.Is(err, io.ErrUnexpectedEOF) || len(got) != 10 {
		t.Errorf("read %d bytes, then %v, want 10, then ErrUnavailable and io.ErrUnexpectedEOF", len(got), err)
	}
}

func TestTruncatedBodyIsDetected(t *testing.T) {
	s, b := openWithProxy(t, Config{})
	l := blobstest.NewLedger()
	put(t, s, l, blobstest.Bytes(1000))
	b.set(func(w http.ResponseWriter, _ *http.Request) bool {
		w.Header().Set("Content-Length", "1000")
		_, _ = w.Write(make([]byte, 10))
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	})
	r, err := s.Open(t.Context(), l.Progress.Pieces[0].Key, 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(r); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("read %d bytes, then %v, want io.ErrUnexpectedEOF", len(got), err)
	}
	_ = r.Close() // the connection is gone
}

// An upload resumes even if the connection breaks (BLOB-5) or corrupts the tail. If every connection breaks, the error is
// ErrUnavailable.
func TestTailReadIsRetried(t *testing.T) {
	s, b := openWithProxy(t, Config{})
	l := blobstest.NewLedger()
	data := blobstest.Bytes(200_000)
	put(t, s, l, data)
	var breaks atomic.Int32
	cut := func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodGet || breaks.Add(-1) < 0 {
			return false
		}
		whole := httptest.NewRecorder()
		b.forward.ServeHTTP(whole, r)
		maps.Copy(w.Header(), whole.Header())
		w.WriteHeader(whole.Code)
		_, _ = w.Write(whole.Body.Bytes()[:whole.Body.Len()/2])
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	}
	b.set(cut)
	breaks.Store(2)
	w := begin(t, s, l, -1)
	more := blobstest.Bytes(10)
	if _, err := w.Write(more); err != nil {
		t.Fatal(err)
	}
	finish(t, s, l, w, append(data, more...))

	damage := func(times int32) {
		breaks.Store(times)
		b.set(func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method != http.MethodGet || breaks.Add(-1) < 0 {
				return false
			}
			whole := httptest.NewRecorder()
			b.forward.ServeHTTP(whole, r)
			maps.Copy(w.Header(), whole.Header())
			body := whole.Body.Bytes()
			body[len(body)/2] ^= 1
			w.WriteHeader(whole.Code)
			_, _ = w.Write(body)
			return true
		})
	}
	for times, want := range map[int32]error{objstore.MaxCorruptReads - 1: nil, objstore.MaxCorruptReads: blobs.ErrCorrupt} {
		b.set(nil)
		l = blobstest.NewLedger()
		put(t, s, l, data)
		damage(times)
		w, err := s.Writer(t.Context(), l.Take(s, -1))
		if !errors.Is(err, want) {
			t.Fatalf("a tail that is damaged on its way %d times: %v, want %v", times, err, want)
		}
		if err == nil {
			finish(t, s, l, w, data)
		}
	}

	l = blobstest.NewLedger()
	b.set(nil)
	put(t, s, l, data)
	b.set(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodGet {
			return false
		}
		w.Header().Set("Content-Length", "200000")
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	})
	if _, err := s.Writer(t.Context(), l.Take(s, -1)); !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("a tail that never comes: %v, want ErrUnavailable", err)
	}
}

// The tail is also reread when Finish uploads it as the last part of a large upload.
func TestTailReadIsRetriedInFinish(t *testing.T) {
	s, b := openWithProxy(t, Config{})
	data := blobstest.Bytes(16<<20 + 100_000)
	for name, spoil := range map[string]func(body []byte) []byte{
		"damaged": func(body []byte) []byte { body[len(body)/2] ^= 1; return body },
		"cut":     func(body []byte) []byte { return body[:len(body)/2] },
	} {
		b.set(nil)
		l := blobstest.NewLedger()
		w := begin(t, s, l, -1)
		if _, err := w.Write(data); err != nil {
			t.Fatal(err)
		}
		p, err := w.Close(t.Context())
		if err != nil || len(p.Parts) == 0 || len(p.Pieces) != 1 {
			t.Fatalf("%d parts and %d pieces, %v", len(p.Parts), len(p.Pieces), err)
		}
		l.Save(p, 0)
		var left atomic.Int32
		left.Store(objstore.MaxCorruptReads - 1)
		b.set(func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method != http.MethodGet || left.Add(-1) < 0 {
				return false
			}
			whole := httptest.NewRecorder()
			b.forward.ServeHTTP(whole, r)
			maps.Copy(w.Header(), whole.Header())
			w.WriteHeader(whole.Code)
			_, _ = w.Write(spoil(whole.Body.Bytes()))
			_ = http.NewResponseController(w).Flush()
			return true
		})
		if done, err := s.Finish(t.Context(), l.Name(), l.Progress); err != nil || done.Size != int64(len(data)) {
			t.Errorf("%s %d times: %+v, %v", name, objstore.MaxCorruptReads-1, done, err)
		}
		if left.Load() >= 0 {
			t.Errorf("%s: the tail was not read so often: nothing is shown", name)
		}
	}
}

// A stalled read of the tail is retried, within one overall deadline.
func TestStalledTailReadTimesOut(t *testing.T) {
	s, b := openWithProxy(t, Config{CallTimeout: 2 * time.Second, ReadTimeout: time.Second})
	l := blobstest.NewLedger()
	put(t, withDefaultTimeouts(t, s), l, blobstest.Bytes(1000))
	b.set(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodGet {
			return false
		}
		w.Header().Set("Content-Length", "1000")
		w.WriteHeader(http.StatusPartialContent)
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
		return true
	})
	_, err := s.Writer(t.Context(), l.Take(s, -1))
	if !errors.Is(err, blobs.ErrUnavailable) || !errors.Is(err, errCallTimeout) { // not after four times ReadTimeout
		t.Errorf("got %v, want ErrUnavailable by the bound of the whole", err)
	}
}

// A truncated listing is treated like no response.
func TestTruncatedListingIsUnavailable(t *testing.T) {
	s, b := openWithProxy(t, Config{MaxAttempts: 1})
	b.set(func(w http.ResponseWriter, _ *http.Request) bool {
		_, _ = io.WriteString(w, `<?xml version="1.0" encoding="UTF-8"?><ListBucketResult><Contents><Key>a`)
		return true
	})
	results := 0
	for _, err := range s.List(t.Context(), "", "") {
		if results++; !errors.Is(err, blobs.ErrUnavailable) {
			t.Errorf("got %v, want ErrUnavailable", err)
		}
	}
	if results != 1 {
		t.Errorf("the list told of %d things, want of one error", results)
	}
	b.set(func(w http.ResponseWriter, _ *http.Request) bool {
		_, _ = io.WriteString(w, `<html><br><body>what is S3?</body></html>`)
		return true
	})
	results = 0
	for _, err := range s.List(t.Context(), "", "") {
		if results++; err == nil || errors.Is(err, blobs.ErrUnavailable) {
			t.Errorf("an answer that nobody understands: %v, want it plain", err)
		}
	}
	if results != 1 {
		t.Errorf("the list told of %d things, want of one error", results)
	}
	b.set(func(w http.ResponseWriter, _ *http.Request) bool { // the connection is reset
		w.Header().Set("Content-Length", "1000")
		_, _ = io.WriteString(w, `<?xml version="1.0" encoding="UTF-8"?><ListBucketResult><Contents><Key>a`)
		_ = http.NewResponseController(w).Flush()
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return true
		}
		_ = conn.(*net.TCPConn).SetLinger(0)
		_ = conn.Close()
		return true
	})
	for _, err := range s.List(t.Context(), "", "") {
		if !errors.Is(err, blobs.ErrUnavailable) {
			t.Errorf("an answer that is reset: %v, want ErrUnavailable", err)
		}
	}
}

// TestAccessDeniedIsReportedDespiteRetries verifies that a denial is reported even though HEAD requests are retried. A node with
// wrong keys must not start as if the store were merely unreachable.
func TestAccessDeniedIsReportedDespiteRetries(t *testing.T) {
	s, b := openWithProxy(t, Config{CallTimeout: 2 * time.Second, MaxAttempts: 10})
	b.set(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method == http.MethodHead {
			w.WriteHeader(http.StatusForbidden)
		} else {
			writeError(w, http.StatusForbidden, "AccessDenied")
		}
		return true
	})
	for what, ask := range map[string]func() error{
		"stat":  func() error { _, err := s.Stat(t.Context(), blobstest.NewLedger().Name().Key(0)); return err },
		"check": func() error { return s.Check(t.Context()) },
	} {
		err := ask()
		for try := 1; errors.Is(err, blobs.ErrUnavailable) && try < 4; try++ { // a stalled machine can cause a timeout
			err = ask()
		}
		if err == nil || errors.Is(err, blobs.ErrUnavailable) || !strings.Contains(err.Error(), "403") {
			t.Errorf("%s: %v, want it denied", what, err)
		}
	}
}

// TestForbiddenHeadIsRetried verifies the retry because a HEAD response gives no reason, and the cause may be a clock change.
func TestForbiddenHeadIsRetried(t *testing.T) {
	s, b := openWithProxy(t, Config{})
	l := blobstest.NewLedger()
	put(t, s, l, blobstest.Bytes(1000))
	key := l.Progress.Pieces[0].Key
	for forbidden, want := range map[int32]bool{1: true, 1000: false} {
		var left atomic.Int32
		left.Store(forbidden)
		b.set(func(w http.ResponseWriter, r *http.Request) bool {
			if r.Method != http.MethodHead || left.Add(-1) < 0 {
				return false
			}
			w.WriteHeader(http.StatusForbidden)
			return true
		})
		if _, err := s.Stat(t.Context(), key); (err == nil) != want || errors.Is(err, blobs.ErrUnavailable) {
			t.Errorf("forbidden %d times: %v", forbidden, err)
		}
	}
}

func TestCallsInFlightAreBounded(t *testing.T) {
	s, b := openWithProxy(t, Config{MaxCalls: 1, CallTimeout: time.Second, MaxAttempts: 1})
	entered, release := make(chan struct{}), make(chan struct{})
	var once sync.Once
	b.set(func(http.ResponseWriter, *http.Request) bool {
		once.Do(func() { close(entered) })
		<-release
		return false
	})
	key := blobstest.NewLedger().Name().Key(0)
	var first sync.WaitGroup
	l := blobstest.NewLedger()
	w := begin(t, s, l, -1)
	if _, err := w.Write(blobstest.Bytes(4 << 20)); err != nil {
		t.Fatal(err)
	}
	first.Go(func() { _, _ = w.Close(t.Context()) }) // its timeout is 1 s plus 16 s for the body
	<-entered
	if _, err := s.Stat(t.Context(), key); !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("a second call = %v, want ErrUnavailable", err)
	}
	if n := b.count(func(*http.Request) bool { return true }); n != 1 {
		t.Errorf("%d calls reached the server, want 1", n)
	}
	close(release)
	first.Wait()
}

// TestSpilledPartsNeedNoSecondCallSlot verifies that a spilled part can be read while it is uploaded, even if MaxCalls is 1.
func TestSpilledPartsNeedNoSecondCallSlot(t *testing.T) {
	s, _ := openWithProxy(t, Config{MaxCalls: 1})
	data := blobstest.Bytes(9 << 20)
	l := blobstest.NewLedger()
	w := begin(t, s, l, -1)
	lent := s.config.Memory - 3<<20 // the rest cannot hold a part
	if !s.Lend(lent) {
		t.Fatal("the idle pool lends no memory")
	}
	if _, err := w.Write(data); err != nil {
		t.Fatal(err)
	}
	finish(t, s, l, w, data)
	if _, object, err := blobs.ParseKey(l.Progress.MultipartKey); err != nil || object != 0 {
		t.Errorf("the key %s depends on spills, so it would differ between regions", l.Progress.MultipartKey)
	}
	s.TakeBack(lent)
	checkPoolIdle(t, s)
}

func TestAbandonReleasesMemoryAndAbortsUnsavedUpload(t *testing.T) {
	s, b := openWithProxy(t, Config{})
	entered, release := make(chan struct{}), make(chan struct{})
	var once sync.Once
	b.set(func(_ http.ResponseWriter, r *http.Request) bool {
		if isPart(r) {
			once.Do(func() { close(entered) })
			<-release
		}
		return false
	})
	l := blobstest.NewLedger()
	w := begin(t, s, l, -1)
	if _, err := w.Write(blobstest.Bytes(20 << 20)); err != nil {
		t.Fatal(err)
	}
	<-entered
	w.Abandon()
	close(release)
	checkPoolIdle(t, s)
	b.set(nil)
	for m, err := range s.ListMultiparts(t.Context(), "") {
		t.Errorf("left behind: %+v, %v", m, err)
	}
}

// TestPartsThatFailEndTheAttempt verifies that a failed part upload fails the next call and that all memory is released.
func TestPartsThatFailEndTheAttempt(t *testing.T) {
	s, b := openWithProxy(t, Config{MaxAttempts: 1})
	b.set(func(w http.ResponseWriter, r *http.Request) bool {
		if isPart(r) {
			writeError(w, http.StatusServiceUnavailable, "SlowDown")
			return true
		}
		return false
	})
	l := blobstest.NewLedger()
	w := begin(t, s, l, -1)
	_, err := w.Write(blobstest.Bytes(80 << 20))
	if !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("Write = %v, want ErrUnavailable", err)
	}
	if _, err := w.Save(t.Context()); !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("Save = %v, want ErrUnavailable", err)
	}
	if _, err := w.Close(t.Context()); !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("Close = %v, want ErrUnavailable", err)
	}
	w.Abandon()
	checkPoolIdle(t, s)
}

func TestSmallBodiesAreOnePut(t *testing.T) {
	s, b := openWithProxy(t, Config{})
	data := blobstest.Bytes(8 << 20)
	l := blobstest.NewLedger()
	put(t, s, l, data)
	done, err := s.Finish(t.Context(), l.Name(), l.Progress)
	if err != nil {
		t.Fatal(err)
	}
	if done.Completed || done.Key != l.Progress.Pieces[0].Key {
		t.Errorf("Finish = %+v, want the piece's key", done)
	}
	if n := b.count(func(r *http.Request) bool { return r.Method == http.MethodPut }); n != 1 {
		t.Errorf("%d puts, want 1", n)
	}
	if n := b.count(func(r *http.Request) bool { return r.Method == http.MethodPost }); n != 0 {
		t.Errorf("%d posts, want none", n)
	}
}
