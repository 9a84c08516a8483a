package oci

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/mem"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// stepRecorder is a handler without a network. It records the reads and proposals that would involve other nodes.
type stepRecorder struct {
	meta.Ledger
	t       testing.TB
	handler *Handler
	steps   []string
}

func newStepRecorder(t testing.TB) *stepRecorder {
	solo := metatest.NewSolo(t, metatest.Now)
	s := &stepRecorder{Ledger: solo, t: t}
	var err error
	if s.handler, err = New(Config{Ledger: s, Store: mem.New(1 << 20), StoreName: "test", Access: &fakeAccess{}, UploadKeys: uploadKeys}); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *stepRecorder) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	if !read.Local {
		s.steps = append(s.steps, "read")
	}
	return s.Ledger.View(ctx, read, fn)
}

func (s *stepRecorder) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	m := c.ProtoReflect()
	s.steps = append(s.steps, string(m.WhichOneof(m.Descriptor().Oneofs().ByName("kind")).Name()))
	return s.Ledger.Propose(ctx, c)
}

// send sends a request, checks the status and returns the Location header.
func (s *stepRecorder) send(method, path string, body []byte, status int) string {
	w := httptest.NewRecorder()
	s.handler.ServeHTTP(w, httptest.NewRequest(method, path, bytes.NewReader(body)))
	if w.Code != status {
		s.t.Fatalf("%s %s: got %d %s, want %d", method, path, w.Code, w.Body, status)
	}
	return w.Header().Get("Location")
}

// upload pushes a blob with the sequence of HTTP methods in way.
func (s *stepRecorder) upload(way string, blob []byte) {
	const uploads = "/v2/a/blobs/uploads/"
	digest := fmt.Sprintf("digest=sha256:%x", sha256.Sum256(blob))
	if way == "POST" {
		s.send(http.MethodPost, uploads+"?"+digest, blob, http.StatusCreated)
		return
	}
	at := s.send(http.MethodPost, uploads, nil, http.StatusAccepted)
	if way == "POST-PATCH-PUT" {
		at, blob = s.send(http.MethodPatch, at, blob, http.StatusAccepted), nil
	}
	s.send(http.MethodPut, at+"&"+digest, blob, http.StatusCreated)
}

func TestSmallUploadRoundTrips(t *testing.T) {
	for way, want := range map[string]string{
		"POST":           "open_upload commit_upload",
		"POST-PUT":       "read read commit_upload",
		"POST-PATCH-PUT": "read read save_upload read commit_upload",
	} {
		s := newStepRecorder(t)
		s.upload(way, []byte("a small layer"))
		if got := strings.Join(s.steps, " "); got != want {
			t.Errorf("%s: got %s, want %s", way, got, want)
		}
	}
}

// BenchmarkUpload measures the upload of a new 4 KiB layer through the handler and the state machine, with state and
// store in memory.
//
//test:bench
func BenchmarkUpload(b *testing.B) {
	for _, way := range []string{"POST", "POST-PUT", "POST-PATCH-PUT"} {
		b.Run(way, func(b *testing.B) {
			s, blob := newStepRecorder(b), make([]byte, 4<<10)
			b.ReportAllocs()
			for i := uint64(0); b.Loop(); i++ {
				binary.BigEndian.PutUint64(blob, i)
				s.steps = s.steps[:0]
				s.upload(way, blob)
			}
			b.ReportMetric(float64(len(s.steps)), "steps/op")
		})
	}
}
