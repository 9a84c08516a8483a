package cli

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/opencontainers/go-digest"

	"github.com/pontoon-registry/pontoon/blobs/blobstest"
)

// TestChunkedUploadOnEachS3Service uses a new node, without any setting that names the S3 service.
//
//test:check
func TestChunkedUploadOnEachS3Service(t *testing.T) {
	bucket := newBucketServer(t, "secret")
	for _, service := range []string{"r2", "google", "b2"} {
		t.Run(service, func(t *testing.T) {
			dir, name := socketDir(t), "layers-"+service
			front := blobstest.Speak(t, blobstest.S3Server{Endpoint: "http://" + bucket.addr, AccessKey: "pontoon", SecretKey: "secret"}, false, service)
			if err := os.Mkdir(filepath.Join(bucket.dir, name), 0o750); err != nil {
				t.Fatal(err)
			}
			s := startReloadingNode(t, writeBucketConfig(t, dir, &bucketServer{addr: strings.TrimPrefix(front.Endpoint, "http://")}, name))
			layer := string(blobstest.Bytes(24_000_000))
			sum := digest.FromString(layer).String()
			res, _ := request(t, http.MethodPost, s.url(t)+"/v2/team/app/blobs/uploads/", "")
			var body string
			for _, chunk := range [][2]int{{0, 14_000_000}, {14_000_000, len(layer)}} {
				req, err := http.NewRequestWithContext(t.Context(), http.MethodPatch, s.url(t)+res.Header.Get("Location"), strings.NewReader(layer[chunk[0]:chunk[1]]))
				if err != nil {
					t.Fatal(err)
				}
				req.Header.Set("Content-Range", fmt.Sprintf("%d-%d", chunk[0], chunk[1]-1))
				if res, body = send(t, req); res.StatusCode != http.StatusAccepted {
					t.Fatalf("a chunk: %s, %s", res.Status, body)
				}
			}
			end, err := url.Parse(s.url(t) + res.Header.Get("Location"))
			if err != nil {
				t.Fatal(err)
			}
			query := end.Query()
			query.Set("digest", sum)
			end.RawQuery = query.Encode()
			if res, body = request(t, http.MethodPut, end.String(), ""); res.StatusCode != http.StatusCreated {
				t.Fatalf("the end: %s, %s\n%s", res.Status, body, s.err.String())
			}
			if res, body = request(t, http.MethodGet, s.url(t)+"/v2/team/app/blobs/"+sum, ""); res.StatusCode != http.StatusOK || body != layer {
				t.Errorf("a pull: %s, %d bytes", res.Status, len(body))
			}
		})
	}
}
