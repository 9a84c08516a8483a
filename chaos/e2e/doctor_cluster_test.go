package e2e

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// doctorCluster is a cluster in which everything that doctor checks can be broken: each node has its own clock, disk and
// certificate, and the bucket enforces a policy. versitygw has no lifecycle rules, so a proxy responds to that one call.
type doctorCluster struct {
	*harness.Cluster
	bucket  *harness.Bucket
	expires atomic.Bool
	ca      *harness.CA
	mounts  bool
}

func newDoctorCluster(t *testing.T) *doctorCluster {
	t.Helper()
	w := &doctorCluster{bucket: harness.NewBucket(t, "VGW_IAM_DIR="+t.TempDir()), ca: harness.NewCA(t), mounts: harness.CanMount(t)}
	if err := harness.RunCommand(harness.RequireProgram(t, "versitygw"), "admin", "--access", harness.AccessKey, "--secret", harness.SecretKey, "--endpoint-url", w.bucket.Endpoint,
		"create-user", "--access", "nodes", "--secret", harness.SecretKey, "--role", "user"); err != nil {
		t.Fatal(err)
	}
	behind := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(w.bucket.Endpoint, "http://")})
	front := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if !w.expires.Load() || !r.URL.Query().Has("lifecycle") {
			behind.ServeHTTP(rw, r)
			return
		}
		_, _ = io.WriteString(rw, "<LifecycleConfiguration><Rule><ID>thrift</ID><Status>Enabled</Status><Filter><Prefix></Prefix></Filter>"+
			"<Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>")
	}))
	t.Cleanup(front.Close)
	storage := strings.NewReplacer(w.bucket.Endpoint, front.URL, "accesskey: "+harness.AccessKey, "accesskey: nodes").Replace(w.bucket.YAML())
	harness.NewCluster(t, w.bucket, harness.Options{
		DrainDelay: "0s", Storage: func(*harness.Node) string { return storage }, ClusterYAML: []string{"disk: {minfree: 16MiB, ballast: 0}"},
		BeforeStart: func(d *harness.Cluster) {
			w.Cluster = d
			w.allowAllBut("")
			for _, n := range d.Nodes {
				n.Faults = harness.EnableFaults(t, n, nil)
				w.certify(n, 80*24*time.Hour)
				n.EditConfig("http:\n", fmt.Sprintf("http:\n  tls: {certificate: %s/%s.crt, key: %[1]s/ca.key}\n", w.ca.Dir, n.Name))
				if w.mounts {
					harness.MountSmallDisk(t, w.dataOf(n), 160)
				}
			}
		},
	})
	return w
}

func (w *doctorCluster) dataOf(n *harness.Node) string { return filepath.Join(w.DataDir, n.Name) }

// allowAllBut applies the bucket policy from the storage documentation, without one action.
func (w *doctorCluster) allowAllBut(action string) {
	w.T.Helper()
	page, err := os.ReadFile(harness.RepoPath("deploy/docs/admin/storage.md"))
	if err != nil {
		w.T.Fatal(err)
	}
	_, policy, _ := strings.Cut(string(page), "```json\n")
	policy, _, _ = strings.Cut(policy, "```")
	policy = strings.NewReplacer("BUCKET", w.bucket.Name, `"Effect"`, `"Principal": {"AWS": "nodes"}, "Effect"`, `"`+action+`",`, "").Replace(policy)
	if _, err := w.bucket.Client.PutBucketPolicy(w.T.Context(), &s3.PutBucketPolicyInput{Bucket: &w.bucket.Name, Policy: &policy}); err != nil {
		w.T.Fatal(err)
	}
}

// certify gives a node a 90-day certificate with the given remaining lifetime.
func (w *doctorCluster) certify(n *harness.Node, left time.Duration) {
	w.T.Helper()
	ends := time.Now().Add(left)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(2), DNSNames: []string{"localhost"}, NotBefore: ends.AddDate(0, 0, -90), NotAfter: ends,
	}, w.ca.Cert, &w.ca.Key.PublicKey, w.ca.Key)
	if err == nil {
		err = os.WriteFile(filepath.Join(w.ca.Dir, n.Name+".crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600)
	}
	if err != nil {
		w.T.Fatal(err)
	}
}

// leftovers returns the files, objects and uploads that doctor created and did not remove.
func (w *doctorCluster) leftovers() []string {
	w.T.Helper()
	left, _ := filepath.Glob(filepath.Join(w.DataDir, "*", ".doctor*"))
	objects, err := w.bucket.Client.ListObjectsV2(w.T.Context(), &s3.ListObjectsV2Input{Bucket: &w.bucket.Name})
	if err != nil {
		w.T.Fatal(err)
	}
	for _, o := range objects.Contents {
		if strings.Contains(aws.ToString(o.Key), "/trial/") {
			left = append(left, *o.Key)
		}
	}
	uploads, err := w.bucket.Client.ListMultipartUploads(w.T.Context(), &s3.ListMultipartUploadsInput{Bucket: &w.bucket.Name})
	if err != nil {
		w.T.Fatal(err)
	}
	for _, u := range uploads.Uploads {
		left = append(left, *u.Key)
	}
	return left
}
