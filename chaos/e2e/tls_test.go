package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestTLSAndLoginWorkBehindTheShippedBalancer tests a production setup: cluster-issued certificates, an htpasswd file,
// and the shipped HAProxy configuration with TLS health checks and the PROXY protocol.
func TestTLSAndLoginWorkBehindTheShippedBalancer(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	d := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{TLS: true}, "ann")

	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	ca, err := exec.CommandContext(ctx, harness.Binary(t), "cluster", "ca", "--config", d.Nodes[0].ConfigFile).Output()
	if err != nil {
		t.Fatalf("print the CA: %v", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(ca) {
		t.Fatalf("not a PEM certificate: %s", ca)
	}
	// Use a new connection for each request, so that the balancer rotates through the nodes.
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	stranger := &harness.Client{BaseURL: "https://" + d.BalancerAddr, HTTP: &http.Client{Transport: transport}}
	harness.Eventually(t, 20*time.Second, "the balancer to find the nodes ready", func() error {
		_, err := stranger.Expect(ctx, http.StatusUnauthorized, http.MethodGet, "/v2/", nil, nil)
		return err
	})
	ann, wrong := stranger.WithAuth(harness.User("ann").BasicAuth()), stranger.WithAuth(harness.Account{Name: "ann", Password: "guess"}.BasicAuth())
	for range len(d.Nodes) {
		for client, status := range map[*harness.Client]int{ann: http.StatusOK, wrong: http.StatusUnauthorized, stranger: http.StatusUnauthorized} {
			if _, err := client.Expect(ctx, status, http.MethodGet, "/v2/", nil, nil); err != nil {
				t.Error(err)
			}
		}
	}
	content := harness.RandomBytes("tls", 100_000)
	if err := ann.PushBlob(ctx, "chaos/tls", content); err != nil {
		t.Error(err)
	}
	if err := ann.PullBlob(ctx, "chaos/tls", harness.DigestOf(content)); err != nil {
		t.Error(err)
	}
	for _, client := range []*harness.Client{wrong, stranger} {
		if _, err := client.Expect(ctx, http.StatusUnauthorized, http.MethodPost, "/v2/chaos/tls/blobs/uploads/", nil, nil); err != nil {
			t.Error(err)
		}
		if _, err := client.Expect(ctx, http.StatusUnauthorized, http.MethodGet, "/v2/chaos/tls/blobs/"+harness.DigestOf(content), nil, nil); err != nil {
			t.Error(err)
		}
	}

	image := clienttools.NewLayout(t)
	layer := harness.TarOf(t, "hello", harness.RandomBytes("tls layer", 10_000))
	image.SetRoot(image.PutImage("amd64", []harness.Descriptor{image.Put(harness.MediaLayer, layer)}, []string{harness.DigestOf(layer)}))
	if err := os.WriteFile(filepath.Join(dir, "ca.crt"), ca, 0o644); err != nil {
		t.Fatal(err)
	}
	out, err := clienttools.NewProgram(t, "skopeo").Run(ctx, "copy", "--insecure-policy", "--preserve-digests", "--dest-cert-dir", dir,
		"--dest-creds", "ann:"+harness.User("ann").Password, "oci:"+image.Dir+":v1", "docker://"+d.BalancerAddr+"/chaos/tls:v1")
	if err != nil {
		t.Errorf("%v %s", err, out)
	}
	root, err := image.Root()
	if err != nil {
		t.Fatal(err)
	}
	if digest, err := ann.Resolve(ctx, "chaos/tls", "v1"); err != nil || digest != root.Digest {
		t.Errorf("skopeo pushed %s, the tag is %q, %v", root.Digest, digest, err)
	}
}
