package compattest

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster/signtest"
)

// trivyForFedora prints the JSON of Trivy 0.70 for a Fedora image. chaos/soak/scan runs the real program.
const trivyForFedora = `#!/bin/sh
for last; do :; done
case "$1" in
version) echo '{"Version": "0.70.0", "VulnerabilityDB": {"UpdatedAt": "2000-01-01T00:00:00Z"}}' ;;
*) echo '{"SchemaVersion": 2, "ArtifactName": "'"$last"'", "Metadata": {"OS": {"Family": "fedora", "Name": "40"}},
	"Results": [{"Class": "lang-pkgs", "Vulnerabilities": [%s]}]}' ;;
esac
`

func TestAnUnassessedImageListsItsVulnerabilitiesAndNeverLooksClean(t *testing.T) {
	for _, c := range []struct{ found, overview, list string }{
		{`{"VulnerabilityID": "CVE-1", "Severity": "LOW"}`, `{"scan_status":"Error","severity":"Low"`, "CVE-1"},
		{"", `{"scan_status":"Error"}`, "{}"},
	} {
		trivy := filepath.Join(t.TempDir(), "trivy")
		signtest.Must(t, os.WriteFile(trivy, fmt.Appendf(nil, trivyForFedora, c.found), 0o700))
		settings := map[string]string{"scan.scanners": "[{name: trivy, trivy: " + trivy + "}]", "scan.registry": "https://registry.test"}
		withNode(t, settings, func(n *node) {
			fedora := n.images[0]
			fedora.Repository = "store/app"
			n.push(fedora)
			artifact := app + "/" + fedora.digest()
			n.expect(n.get(n.admin, artifact+"?with_scan_overview=true"), http.StatusOK, c.overview)
			n.expect(n.get(n.admin, artifact+"/additions/vulnerabilities"), http.StatusOK, c.list)
		})
	}
}
