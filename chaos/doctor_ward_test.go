package chaos

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// diagnosis runs doctor, and answers its warnings and problems as "level check nodes text". Exit code and verdict must fit them.
func (n *node) diagnosis() (lines []string) {
	n.t.Helper()
	cmd := exec.CommandContext(n.t.Context(), pontoon(n.t), "doctor", "-o", "json", "--config", n.config)
	out, _ := cmd.CombinedOutput()
	var report struct {
		Verdict  string
		Findings []struct {
			Level, Check, Text string
			Nodes              []string
		}
	}
	if err := json.Unmarshal(out, &report); err != nil {
		n.t.Fatalf("doctor on %s: %v: %s", n.name, err, out)
	}
	worst := "ok"
	for _, f := range report.Findings {
		if f.Level == "warning" || f.Level == "problem" {
			worst, lines = f.Level, append(lines, fmt.Sprintf("%s %s %s %s", f.Level, f.Check, strings.Join(f.Nodes, ","), f.Text))
		}
	}
	if code := cmd.ProcessState.ExitCode(); report.Verdict != worst || code != map[string]int{"warning": 6, "problem": 1}[worst] {
		n.t.Fatalf("doctor on %s ended with %d: %s", n.name, code, out)
	}
	return lines
}

// diagnosed waits until doctor says a line for each pattern, and none besides. A pattern that begins with ? need not be found.
// How fast this machine's disk is, and how many files it allows, is not the test's to choose.
func (n *node) diagnosed(patterns ...string) {
	n.t.Helper()
	eventually(n.t, time.Minute, "doctor on "+n.name, func() error {
		lines := n.diagnosis()
		rest := slices.Clone(lines)
		for _, p := range append([]string{`?\w+ fsync \S+ median`, `?warning limits`}, patterns...) {
			p, optional := strings.CutPrefix(p, "?")
			matches := regexp.MustCompile("^" + p).MatchString
			if !optional && !slices.ContainsFunc(lines, matches) {
				return fmt.Errorf("no line is %q:\n%s", p, strings.Join(lines, "\n"))
			}
			rest = slices.DeleteFunc(rest, matches)
		}
		if len(rest) > 0 {
			return fmt.Errorf("it also says:\n%s", strings.Join(rest, "\n"))
		}
		n.t.Logf("doctor on %s:\n%s", n.name, strings.Join(lines, "\n"))
		return nil
	})
}

// reconfigure replaces a text in the node's configuration.
func (n *node) reconfigure(from, to string) {
	n.t.Helper()
	config, err := os.ReadFile(n.config)
	if err != nil || !strings.Contains(string(config), from) {
		n.t.Fatalf("%s has no %q: %v", n.config, from, err)
	}
	if err := os.WriteFile(n.config, []byte(strings.Replace(string(config), from, to, 1)), 0o600); err != nil {
		n.t.Fatal(err)
	}
}

// ward is a cluster in which each thing can be made ill: nodes with clocks, disks and certificates of their own, and a bucket that
// judges them by a policy. versitygw has no lifecycle rules, so a proxy before it answers that one call.
type ward struct {
	*deployment
	bucket  *bucket
	expires atomic.Bool
	ca      *operatorsCA
	mounts  bool
}

func newWard(t *testing.T) *ward {
	t.Helper()
	w := &ward{bucket: newBucket(t, "VGW_IAM_DIR="+t.TempDir()), ca: newOperatorsCA(t), mounts: mayMount(t)}
	if err := run(need(t, "versitygw"), "admin", "--access", accessKey, "--secret", secretKey, "--endpoint-url", w.bucket.endpoint,
		"create-user", "--access", "nodes", "--secret", secretKey, "--role", "user"); err != nil {
		t.Fatal(err)
	}
	behind := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(w.bucket.endpoint, "http://")})
	front := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if !w.expires.Load() || !r.URL.Query().Has("lifecycle") {
			behind.ServeHTTP(rw, r)
			return
		}
		_, _ = io.WriteString(rw, "<LifecycleConfiguration><Rule><ID>thrift</ID><Status>Enabled</Status><Filter><Prefix></Prefix></Filter>"+
			"<Expiration><Days>30</Days></Expiration></Rule></LifecycleConfiguration>")
	}))
	t.Cleanup(front.Close)
	storage := strings.NewReplacer(w.bucket.endpoint, front.URL, "accesskey: "+accessKey, "accesskey: nodes").Replace(w.bucket.yaml())
	newDeployment(t, w.bucket, options{
		drain: "0s", storage: func(*node) string { return storage }, cluster: []string{"disk: {minfree: 16MiB, ballast: 0}"},
		before: func(d *deployment) {
			w.deployment = d
			w.allowAllBut("")
			for _, n := range d.nodes {
				n.points = withPoints(t, n, nil)
				w.certify(n, 80*24*time.Hour)
				n.reconfigure("http:\n", fmt.Sprintf("http:\n  tls: {certificate: %s/%s.crt, key: %[1]s/ca.key}\n", w.ca.dir, n.name))
				if w.mounts {
					smallDisk(t, w.dataOf(n), 160)
				}
			}
		},
	})
	return w
}

func (w *ward) dataOf(n *node) string { return filepath.Join(w.data, n.name) }

// allowAllBut gives the nodes the policy of the page about storage, less one action.
func (w *ward) allowAllBut(action string) {
	w.t.Helper()
	page, err := os.ReadFile("../deploy/docs/admin/storage.md")
	if err != nil {
		w.t.Fatal(err)
	}
	_, policy, _ := strings.Cut(string(page), "```json\n")
	policy, _, _ = strings.Cut(policy, "```")
	policy = strings.NewReplacer("BUCKET", w.bucket.name, `"Effect"`, `"Principal": {"AWS": "nodes"}, "Effect"`, `"`+action+`",`, "").Replace(policy)
	if _, err := w.bucket.client.PutBucketPolicy(w.t.Context(), &s3.PutBucketPolicyInput{Bucket: &w.bucket.name, Policy: &policy}); err != nil {
		w.t.Fatal(err)
	}
}

// certify gives a node a certificate of 90 days, of which so much is left.
func (w *ward) certify(n *node, left time.Duration) {
	w.t.Helper()
	ends := time.Now().Add(left)
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
		SerialNumber: big.NewInt(2), DNSNames: []string{"localhost"}, NotBefore: ends.AddDate(0, 0, -90), NotAfter: ends,
	}, w.ca.cert, &w.ca.key.PublicKey, w.ca.key)
	if err == nil {
		err = os.WriteFile(filepath.Join(w.ca.dir, n.name+".crt"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

// leftovers are what doctor has written and not removed.
func (w *ward) leftovers() []string {
	w.t.Helper()
	left, _ := filepath.Glob(filepath.Join(w.data, "*", ".doctor*"))
	objects, err := w.bucket.client.ListObjectsV2(w.t.Context(), &s3.ListObjectsV2Input{Bucket: &w.bucket.name})
	if err != nil {
		w.t.Fatal(err)
	}
	for _, o := range objects.Contents {
		if strings.Contains(aws.ToString(o.Key), "/trial/") {
			left = append(left, *o.Key)
		}
	}
	uploads, err := w.bucket.client.ListMultipartUploads(w.t.Context(), &s3.ListMultipartUploadsInput{Bucket: &w.bucket.name})
	if err != nil {
		w.t.Fatal(err)
	}
	for _, u := range uploads.Uploads {
		left = append(left, *u.Key)
	}
	return left
}
