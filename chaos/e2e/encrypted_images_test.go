package e2e

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// startCleanScanner starts a scanner adapter (goharbor/pluggable-scanner-spec) that reports every image as clean, like a
// scanner that skips the layers it cannot unpack. It returns the configuration for it.
func startCleanScanner(t *testing.T) string {
	adapter, routes := &fakes.Scanner{Updated: time.Now()}, http.NewServeMux()
	routes.HandleFunc("GET /api/v1/metadata", adapter.ServeMetadata)
	routes.HandleFunc("POST /api/v1/scan", func(w http.ResponseWriter, r *http.Request) {
		var scan fakes.Scan
		if err := json.NewDecoder(r.Body).Decode(&scan); err != nil {
			t.Error(err)
		}
		fakes.WriteAdapterResponse(w, http.StatusAccepted, "scan.response", map[string]string{"id": strings.TrimPrefix(scan.Artifact.Digest, "sha256:")})
	})
	routes.HandleFunc("GET /api/v1/scan/{id}/report", func(w http.ResponseWriter, r *http.Request) {
		fakes.WriteAdapterResponse(w, http.StatusOK, "vuln.report.harbor", map[string]any{
			"generated_at": time.Now(), "artifact": map[string]string{"digest": "sha256:" + r.PathValue("id")},
			"scanner": map[string]string{"name": "clean"}, "vulnerabilities": []string{},
		})
	})
	server := httptest.NewServer(routes)
	t.Cleanup(server.Close)
	return fmt.Sprintf("scan:\n  scanners: [{name: clean, url: %q}]\n", server.URL)
}

func TestEncryptedImagesPassThroughAndCountAsUnscanned(t *testing.T) {
	t.Parallel()
	options := harness.Options{InitialNodes: 1, NoBalancer: true, NoAccessLog: true, DrainDelay: "0s", ExtraYAML: harness.LoopbackProxyConfig + startCleanScanner(t)}
	source := harness.NewCluster(t, harness.NewDirectory(t), options).Nodes[0]
	target := harness.NewCluster(t, harness.NewDirectory(t), options).Nodes[0]
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	harness.Must(t, err)
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	harness.Must(t, err)
	skopeo := clienttools.NewProgram(t, "skopeo")
	fakes.WriteFiles(t, skopeo.Home, map[string]string{
		"private.pem": string(pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})),
		"public.pem":  string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})),
	})
	copyImage := func(args ...string) error {
		_, err := skopeo.Run(t.Context(), append([]string{"copy", "--insecure-policy", "--quiet", "--src-tls-verify=false", "--dest-tls-verify=false"}, args...)...)
		return err
	}

	image, client := clienttools.RandomImage(t, "app", 2, 1<<10), harness.NewClient(source.URL())
	harness.Must(t, copyImage("oci:"+image.Dir+":v1", "docker://"+source.Addr+"/team/app:plain"))
	harness.Must(t, copyImage("--encryption-key", "jwe:public.pem", "oci:"+image.Dir+":v1", "docker://"+source.Addr+"/team/app:secret"))
	var platforms []harness.Descriptor
	var layers [][]harness.Descriptor
	for _, tag := range []string{"plain", "secret"} {
		res, err := client.Expect(t.Context(), http.StatusOK, http.MethodGet, "/v2/team/app/manifests/"+tag, http.Header{"Accept": {harness.MediaManifest}}, nil)
		harness.Must(t, err)
		var m harness.Manifest
		harness.Must(t, json.Unmarshal(res.Body, &m))
		platforms, layers = append(platforms, harness.Describe(harness.MediaManifest, res.Body)), append(layers, m.Layers)
	}
	plainLayer, secretLayer := layers[0][0], layers[1][0]
	if !strings.HasSuffix(secretLayer.MediaType, "+encrypted") || secretLayer.Digest == plainLayer.Digest {
		t.Fatalf("skopeo did not encrypt the layer: %+v", secretLayer)
	}
	harness.Must(t, client.PutManifest(t.Context(), "team/app", "mixed", harness.MediaIndex, harness.Manifest{MediaType: harness.MediaIndex, Manifests: platforms}.Encode()))

	source.MustCLI("remote", "create", "team/far", target.URL())
	source.MustCLI("mirror", "create", "team/out", "team/**", "team/far:")
	target.MustCLI("remote", "create", "up", source.URL())
	target.MustCLI("proxy", "create", "hub", "--remote", "up", "--allow", "**")
	for _, reference := range []string{source.Addr + "/team/app:secret", target.Addr + "/hub/team/app:secret", target.Addr + "/team/app:secret"} {
		dir := t.TempDir()
		harness.Eventually(t, time.Minute, "skopeo to decrypt "+reference, func() error {
			return copyImage("--decryption-key", "private.pem", "docker://"+reference, "dir:"+dir)
		})
		content, err := os.ReadFile(filepath.Join(dir, strings.TrimPrefix(plainLayer.Digest, "sha256:")))
		if err != nil || harness.DigestOf(content) != plainLayer.Digest {
			t.Errorf("%s does not decrypt to the original layer: %v", reference, err)
		}
	}

	const reason = "encrypted, not scannable"
	source.WaitForOutput("unscannable: "+reason, "policy", "explain", "team/app:secret")
	source.WaitForOutput(reason, "vulnerability", "search", "--unscanned")
	source.ApplyPolicy("gates: [{name: closed, repositories: team/**, tags: prod-*, severity: high, unscanned: deny}]")
	source.MustCLI("promote", "team/app:plain", "team/app:prod-1")
	for _, tag := range []string{"secret", "mixed"} {
		if out, err := source.CLI("promote", "team/app:"+tag, "team/app:prod-2"); err == nil || !strings.Contains(out+err.Error(), reason) {
			t.Errorf("promotion of %s: got %v, %s", tag, err, out)
		}
	}
	target.ApplyPolicy("gates: [{name: closed, repositories: hub/**, severity: high, unscanned: deny, pulls: refuse}]")
	harness.Eventually(t, time.Minute, "the cache to deny the pull", func() error {
		return harness.NewClient(target.URL()).Check(t.Context(), http.StatusForbidden, http.MethodGet, "/v2/hub/team/app/manifests/secret", reason)
	})
}
