package clients

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/releasecheck"
)

// TestAReleaseIsPublishedWithSignaturesAndSBOMs runs the script of the release workflow against a local cluster. It signs with
// a key, because keyless signing needs Sigstore's public services.
func TestAReleaseIsPublishedWithSignaturesAndSBOMs(t *testing.T) {
	t.Parallel()
	registry := harness.NewCluster(t, harness.NewBucket(t), harness.Options{InitialNodes: 1, NoBalancer: true}).Nodes[0].Addr
	dist, home, path := t.TempDir(), t.TempDir(), os.Getenv("PATH")
	for _, program := range []string{"crane", "helm", "cosign"} {
		path = filepath.Dir(harness.RequireProgram(t, program)) + ":" + path
	}
	releasecheck.Bash(t, harness.RepoPath("."), []string{"SOURCE_DATE_EPOCH=1700000000"},
		`go run ./deploy/release -binary "$1" -version v1.2.3 -out "$2"`, harness.Binary(t), dist)
	releasecheck.Bash(t, home, []string{
		"PATH=" + path, "HOME=" + home, "COSIGN_PASSWORD=test", "HELM_FLAGS=--plain-http",
		"COSIGN_FLAGS=--key " + home + "/cosign.key --use-signing-config=false --tlog-upload=false",
	}, `cosign generate-key-pair
"$1" "$2" "$3"
verify="--key cosign.pub --insecure-ignore-tlog"
cosign verify $verify "$3/pontoon:latest"
cosign verify $verify "$3/charts/pontoon:1.2.3"
cosign verify-attestation $verify --type cyclonedx "$3/pontoon@$(crane digest --platform "linux/$4" "$3/pontoon:1.2.3")"
cosign verify-attestation $verify --type cyclonedx "$3/charts/pontoon:1.2.3"
cosign verify-blob $verify --bundle "$2/SHA256SUMS.sigstore.json" "$2/SHA256SUMS"
helm pull --plain-http "oci://$3/charts/pontoon" --version 1.2.3
cmp pontoon-1.2.3.tgz "$2/pontoon-1.2.3.tgz"
helm show chart pontoon-1.2.3.tgz | grep -x 'appVersion: 1.2.3'`, harness.RepoPath(".ci/publish"), dist, registry+"/acme", runtime.GOARCH)
}
