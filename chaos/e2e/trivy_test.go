package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"math/big"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// trivyForFedora pulls the manifest, and prints the JSON of Trivy 0.70 for a Fedora image with a vulnerable program.
// chaos/soak/scan runs the real program.
const trivyForFedora = `#!/bin/sh -e
for last; do :; done
case "$*" in
version*) echo '{"Version": "0.70.0", "VulnerabilityDB": {"UpdatedAt": "2026-01-01T00:00:00Z"}}' ;;
*--download-db-only) ;;
*) curl -fsS -o /dev/null -H "Authorization: $PONTOON_SCAN_AUTHORIZATION" -H "Accept: application/vnd.oci.image.manifest.v1+json" \
		"$PONTOON_SCAN_REGISTRY/v2/$PONTOON_SCAN_REPOSITORY/manifests/$PONTOON_SCAN_DIGEST"
	echo '{"SchemaVersion": 2, "ArtifactName": "'"$last"'", "Metadata": {"OS": {"Family": "fedora", "Name": "40"}},
		"Results": [{"Class": "lang-pkgs", "Type": "gobinary", "Target": "app", "Vulnerabilities": [{"VulnerabilityID": "CVE-1", "Severity": "LOW"}]}]}' ;;
esac
`

func trivySettings(t *testing.T) string {
	harness.RequireProgram(t, "curl")
	trivy := filepath.Join(t.TempDir(), "trivy")
	harness.Must(t, os.WriteFile(trivy, []byte(trivyForFedora), 0o700))
	return "scan: {scanners: [{name: trivy, trivy: " + trivy + "}]}\n"
}

func TestAnUnassessedImageIsNotShownAsScanned(t *testing.T) {
	t.Parallel()
	n := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s",
		ExtraYAML: trivySettings(t) + "harborapi: {enabled: true}\nconsole: {enabled: true}\n"}).Nodes[0]
	_, err := harness.PushLayers(t.Context(), harness.NewClient(n.URL()), "team/app", "v1", "", []byte("layer"))
	harness.Must(t, err)
	for _, want := range []string{"does not support fedora 40", "1 low, not fully scanned", "scanned: gobinary app"} {
		n.WaitForOutput(want, "policy", "explain", "team/app:v1")
	}
	n.WaitForOutput("team/app", "vulnerability", "search", "--unscanned")
	n.ExpectGet(http.StatusOK, "/api/v2.0/projects/team/repositories/app/artifacts/v1?with_scan_overview=true", `"scan_status":"Error"`)
	n.ExpectGet(http.StatusOK, "/ui/image?repository=team/app&reference=v1", "Not fully scanned")
}

func TestTrivyPullsFromANodeWhoseCertificateLacksItsAddress(t *testing.T) {
	t.Parallel()
	const name = "registry.example.com"
	ca := harness.NewCA(t)
	ca.Sign("registry", &x509.Certificate{SerialNumber: big.NewInt(2), DNSNames: []string{name}})
	n := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true, DrainDelay: "0s",
		TLS: true, Certificate: filepath.Join(ca.Dir, "registry"), ExtraYAML: trivySettings(t)}).Nodes[0]
	roots := x509.NewCertPool()
	roots.AddCert(ca.Cert)
	client := harness.NewClient("https://" + n.Addr)
	client.HTTP.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: name}}
	_, err := harness.PushLayers(t.Context(), client, "team/app", "v1", "", []byte("layer"))
	harness.Must(t, err)
	n.WaitForOutput("CVE-1", "policy", "explain", "team/app:v1")
}
