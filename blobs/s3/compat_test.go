package s3

import (
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
)

// headerRecorder is a minimal S3 server on which every call succeeds. It records the headers of each kind of call.
type headerRecorder struct {
	*httptest.Server
	mu   sync.Mutex // guards seen
	seen map[string]string
}

func startHeaderRecorder(t *testing.T, secure bool) (*headerRecorder, Config) {
	t.Helper()
	l := &headerRecorder{seen: map[string]string{}}
	l.Server = httptest.NewUnstartedServer(l)
	l.Config.ErrorLog = log.New(io.Discard, "", 0)
	c := Config{Bucket: "layers", ForcePathStyle: true, AccessKey: "a", SecretKey: "b"}
	if secure {
		l.StartTLS()
		c.CAFile = filepath.Join(t.TempDir(), "ca.pem")
		if err := os.WriteFile(c.CAFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: l.Certificate().Raw}), 0o600); err != nil {
			t.Fatal(err)
		}
	} else {
		l.Start()
	}
	t.Cleanup(l.Close)
	c.RegionEndpoint = l.URL
	return l, c
}

func (l *headerRecorder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	query := r.URL.Query()
	query.Del("x-id")
	for name := range query {
		query.Set(name, "")
	}
	what := r.Method + " object"
	if strings.Count(r.URL.Path, "/") == 1 || strings.HasSuffix(r.URL.Path, "/layers/") {
		what = r.Method + " bucket"
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		what += " " + name
	}
	l.mu.Lock()
	l.seen[what] = compatHeaders(r)
	l.mu.Unlock()
	w.Header().Set("ETag", `"etag"`)
	switch {
	case query.Has("uploads") && r.Method == http.MethodPost:
		_, _ = io.WriteString(w, "<InitiateMultipartUploadResult><UploadId>id</UploadId></InitiateMultipartUploadResult>")
	case query.Has("delete"):
		_, _ = io.WriteString(w, "<DeleteResult></DeleteResult>")
	case query.Has("list-type"):
		_, _ = io.WriteString(w, "<ListBucketResult></ListBucketResult>")
	case query.Has("uploadId") && r.Method == http.MethodPost:
		_, _ = io.WriteString(w, "<CompleteMultipartUploadResult></CompleteMultipartUploadResult>")
	case query.Has("uploadId") && r.Method == http.MethodGet:
		_, _ = io.WriteString(w, "<ListPartsResult></ListPartsResult>")
	case r.Method == http.MethodGet:
		_, _ = io.WriteString(w, "x")
	}
}

// compatHeaders lists the request's headers for which support differs between services.
func compatHeaders(r *http.Request) string {
	var all []string
	for name := range r.Header {
		lower := strings.ToLower(name)
		if strings.Contains(lower, "checksum") || strings.Contains(lower, "md5") || strings.Contains(lower, "trailer") ||
			strings.HasPrefix(lower, "content-encoding") || strings.HasPrefix(lower, "x-amz-meta") || strings.HasPrefix(lower, "if-") || lower == "range" {
			all = append(all, lower)
		}
	}
	if sum := r.Header.Get("X-Amz-Content-Sha256"); strings.HasPrefix(sum, "STREAMING") {
		all = append(all, sum)
	}
	if strings.Contains(r.Header.Get("Authorization"), "accept-encoding") {
		all = append(all, "accept-encoding is signed")
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// TestHeadersMatchOverHTTPAndHTTPS pins the headers of each kind of call. If only one code path sent a header, a service that
// rejects the header would fail on that path alone.
func TestHeadersMatchOverHTTPAndHTTPS(t *testing.T) {
	const crc, md5 = "x-amz-checksum-crc32c", "content-md5"
	for _, sums := range []string{"supported", "required"} {
		body, begins := crc, "x-amz-checksum-algorithm"
		if sums == "required" {
			body, begins = md5, ""
		}
		want := map[string]string{
			"PUT object":                     body + " x-amz-meta-pontoon-crc32c",
			"PUT object if-match":            "if-match " + body + " x-amz-meta-pontoon-crc32c",
			"PUT object if-none-match":       "if-none-match " + body + " x-amz-meta-pontoon-crc32c",
			"PUT object partNumber uploadId": body,
			"POST object uploads":            begins,
			"POST object uploadId":           "",
			"POST bucket delete":             md5,
			"DELETE object uploadId":         "",
			"GET object uploadId":            "",
			"GET object":                     "",
			"GET object range":               "range",
			"GET bucket list-type prefix":    "",
			"HEAD object":                    "",
			"HEAD bucket":                    "",
		}
		for _, secure := range []bool{false, true} {
			t.Run(fmt.Sprintf("checksums=%s,tls=%v", sums, secure), func(t *testing.T) {
				l, c := startHeaderRecorder(t, secure)
				c.Checksums = sums
				makeEveryCall(t, open(t, c), l)
				got := l.all()
				for _, what := range slices.Sorted(maps.Keys(want)) {
					if sent, ok := got[what]; !ok || sent != sorted(want[what]) {
						t.Errorf("%s: sends %q, want %q", what, sent, sorted(want[what]))
					}
					delete(got, what)
				}
				if len(got) > 0 {
					t.Errorf("calls that the table does not know: %q", got)
				}
			})
		}
	}
}

func sorted(headers string) string {
	all := strings.Fields(headers)
	slices.Sort(all)
	return strings.Join(all, " ")
}

// all returns the recorded headers by kind of call.
func (l *headerRecorder) all() map[string]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.seen
}

// relabel appends a suffix to the name under which the last call of a kind is recorded.
func (l *headerRecorder) relabel(what, longer string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seen[what+" "+longer] = l.seen[what]
	delete(l.seen, what)
}

// makeEveryCall makes each kind of call that the driver uses on a bucket's contents.
func makeEveryCall(t *testing.T, s *Store, l *headerRecorder) {
	t.Helper()
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	ledger := blobstest.NewLedger()
	key := ledger.Name().Key(0)
	_, err := s.PutIfAbsent(ctx, "owner", []byte("x"))
	must(err)
	l.relabel("PUT object", "if-none-match")
	_, err = s.PutIfMatch(ctx, "owner", []byte("x"), `"etag"`)
	must(err)
	l.relabel("PUT object", "if-match")
	r, err := s.Open(ctx, key, 0, 1)
	must(err)
	must(r.Close())
	l.relabel("GET object", "range")
	_, _, err = s.Get(ctx, "owner")
	must(err)
	archived := l.all()["PUT object if-none-match"]
	must(s.Archive().Put(ctx, "pontoon-backup/x", []byte("x")))
	if got := l.all()["PUT object"]; got != archived {
		t.Errorf("a backup sends %q, the owner mark %q", got, archived)
	}
	put(t, s, ledger, blobstest.Bytes(9<<20)) // a part and a tail
	p := ledger.Progress
	_ = s.completeMultipart(ctx, p.MultipartKey, p.MultipartID, p.Parts) // the recorder's response is empty
	must(s.AbortMultipart(ctx, key, "id"))
	must(s.Delete(ctx, key))
	_, err = s.Stat(ctx, key)
	must(err)
	must(s.Probe(ctx))
	for _, err := range s.List(ctx, "", "") {
		must(err)
	}
	var _ blobs.Store = s
}

// TestMissingTailIsNotRetried verifies that a missing tail fails at once. Over HTTPS a body is read while it is sent, so the SDK
// treats a read error as a request error, and the client would have to wait for all retries.
func TestMissingTailIsNotRetried(t *testing.T) {
	var repeated atomic.Int32
	s := open(t, configFor(blobstest.Speak(t, blobstest.StartS3(t), true), Config{Repeated: func() { repeated.Add(1) }}))
	l := blobstest.NewLedger()
	put(t, s, l, blobstest.Bytes(8<<20+1000))
	if len(l.Progress.Parts) != 1 || len(l.Progress.Pieces) != 1 {
		t.Fatalf("%d parts and %d pieces, want a part and a tail", len(l.Progress.Parts), len(l.Progress.Pieces))
	}
	if err := s.Delete(t.Context(), l.Progress.Pieces[0].Key); err != nil {
		t.Fatal(err)
	}
	repeated.Store(0)
	if _, err := s.Finish(t.Context(), l.Name(), l.Progress); !errors.Is(err, blobs.ErrNotFound) || repeated.Load() > 0 {
		t.Errorf("Finish = %v after %d repetitions, want ErrNotFound after none", err, repeated.Load())
	}
}

// TestChecksumHeaderRejectionIsDetected uses a server that closes the connection if it receives an unwanted body, as servers that
// reject checksum headers do.
func TestChecksumHeaderRejectionIsDetected(t *testing.T) {
	s, b := openWithProxy(t, Config{})
	b.set(func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodPut || r.Header.Get("X-Amz-Checksum-Crc32c") == "" {
			return false
		}
		conn, in, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return true
		}
		defer func() { _ = conn.Close() }() // unread data causes a reset
		_ = conn.SetReadDeadline(time.Now().Add(300 * time.Millisecond))
		if _, err := in.Peek(1); err == nil {
			return true
		}
		const words = "<Error><Code>InvalidArgument</Code><Message>Unsupported header 'x-amz-checksum-crc32c'</Message></Error>"
		_, _ = fmt.Fprintf(conn, "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", len(words), words)
		return true
	})
	put(t, s, blobstest.NewLedger(), blobstest.Bytes(8<<20))
	if !s.noChecksums.Load() {
		t.Error("the refusal was not understood")
	}
}
