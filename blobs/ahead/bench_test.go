package ahead

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/blobstest"
	"github.com/pontoon-registry/pontoon/blobs/s3"
)

// BenchmarkPullFromAfar reads a layer through the S3 driver from a loopback server that simulates 50 ms of latency and 50
// MB/s per request. Handshakes and TCP slow start are not simulated.
//
//test:bench
func BenchmarkPullFromAfar(b *testing.B) {
	const size, latency, perSecond = 256 << 20, 50 * time.Millisecond, 50e6
	content := make([]byte, size)
	var requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		time.Sleep(latency)
		http.ServeContent(&throttledWriter{ResponseWriter: w, due: time.Now(), perSecond: perSecond}, r, "", time.Time{}, bytes.NewReader(content))
	}))
	defer server.Close()
	driver, err := s3.Open(b.Context(), s3.Config{RegionEndpoint: server.URL, Bucket: "layers", AccessKey: "a", SecretKey: "b", ForcePathStyle: true})
	if err != nil {
		b.Fatal(err)
	}
	defer driver.Close()
	plain := blobstest.Shield(driver, driver.Probe)
	for _, way := range []struct {
		name  string
		store blobs.Store
	}{{"one stream", plain}, {"ranges", New(plain, driver, 60<<20)}} {
		b.Run(way.name, func(b *testing.B) {
			b.SetBytes(size)
			requests.Store(0)
			for b.Loop() {
				in, err := way.store.Open(b.Context(), blobs.Name{Epoch: "e", Upload: "u", Attempt: "a"}.Key(0), 0, size)
				if err != nil {
					b.Fatal(err)
				}
				if _, err := io.Copy(io.Discard, in); err != nil {
					b.Fatal(err)
				}
				in.Close()
			}
			b.ReportMetric(float64(requests.Load())/float64(b.N), "requests/op")
		})
	}
}

// throttledWriter writes at most perSecond bytes per second.
type throttledWriter struct {
	http.ResponseWriter
	due       time.Time
	perSecond float64
}

func (w *throttledWriter) Write(p []byte) (int, error) {
	w.due = w.due.Add(time.Duration(float64(len(p)) / w.perSecond * float64(time.Second)))
	time.Sleep(time.Until(w.due))
	return w.ResponseWriter.Write(p)
}
