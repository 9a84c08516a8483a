package server

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/logging"
	"github.com/pontoon-registry/pontoon/cmd/config"
)

// BenchmarkRead measures a read through the whole node except the network: HTTP middleware, the read index of a single
// voter, the state view, logging, metrics and the audit log.
//
//test:bench
func BenchmarkRead(b *testing.B) {
	node := benchNode(b, "").listener.server
	empty := fmt.Sprintf("sha256:%x", sha256.Sum256([]byte("{}")))
	manifest := `{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","artifactType":"bench/read","layers":[],` +
		`"config":{"mediaType":"application/vnd.oci.empty.v1+json","size":2,"digest":"` + empty + `"},` +
		`"annotations":{"padding":"` + strings.Repeat("x", 1500) + `"}}`
	for _, push := range [][3]string{{"POST", "blobs/uploads/?digest=" + empty, "{}"}, {"PUT", "manifests/latest", manifest}} {
		response := httptest.NewRecorder()
		if node.ServeHTTP(response, httptest.NewRequest(push[0], "/v2/bench/reads/"+push[1], strings.NewReader(push[2]))); response.Code != http.StatusCreated {
			b.Fatalf("%s: %d %s", push[1], response.Code, response.Body)
		}
	}
	for _, read := range [][3]string{
		{"GET by tag", "GET", "manifests/latest"},
		{"HEAD by tag", "HEAD", "manifests/latest"},
		{"GET by digest", "GET", fmt.Sprintf("manifests/sha256:%x", sha256.Sum256([]byte(manifest)))},
		{"HEAD of a blob", "HEAD", "blobs/" + empty},
	} {
		b.Run(read[0], func(b *testing.B) {
			b.ReportAllocs()
			b.SetParallelism(32)
			b.RunParallel(func(pb *testing.PB) {
				r, w := httptest.NewRequest(read[1], "/v2/bench/reads/"+read[2], nil), &discardResponse{header: http.Header{}}
				r.Header.Set("User-Agent", "containerd/v2.1.4")
				for pb.Next() {
					clear(w.header)
					if node.ServeHTTP(w, r); w.status != http.StatusOK {
						b.Errorf("status %d", w.status)
					}
				}
			})
		})
	}
}

// discardResponse is an http.ResponseWriter that discards the body.
type discardResponse struct {
	header http.Header
	status int
}

func (f *discardResponse) Header() http.Header              { return f.header }
func (f *discardResponse) WriteHeader(status int)           { f.status = status }
func (f *discardResponse) Write(p []byte) (int, error)      { return len(p), nil }
func (f *discardResponse) SetWriteDeadline(time.Time) error { return nil }

// benchNode runs a node with additional settings until the benchmark ends.
func benchNode(b *testing.B, settings string) *registry {
	dir, lines := b.TempDir(), logging.OpenQueue(io.Discard)
	b.Cleanup(lines.Close)
	c, err := config.Parse("p.yml", fmt.Appendf(nil, `version: 0.1
http: {addr: "127.0.0.1:0", debug: {addr: none}}
storage: {filesystem: {rootdirectory: %s}}
cluster: {datadir: %s}
%s`, filepath.Join(dir, "layers"), filepath.Join(dir, "data"), settings), testProcess().Host)
	if err != nil {
		b.Fatal(err)
	}
	log, err := logging.New(lines, logging.Config{Formatter: "json"})
	if err != nil {
		b.Fatal(err)
	}
	fitted, release, err := c.Fit(config.Given{}, testProcess().Getenv, log)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(release)
	ctx, stop := context.WithCancel(context.Background())
	b.Cleanup(stop)
	r, err := open(ctx, fitted, testProcess(), log)
	if err != nil {
		b.Fatal(err)
	}
	ready, ended := make(chan struct{}), make(chan error, 1)
	r.listener.onReady = func(string) { close(ready) }
	go func() { ended <- r.run(ctx) }()
	select {
	case <-ready:
	case err := <-ended:
		b.Fatal(err)
	}
	b.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			b.Error(err)
		}
	})
	return r
}
