package scan

import (
	"bytes"
	"os/exec"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestImagesThatTrivyCannotAssessAreUnscannable(t *testing.T) {
	harness.RequireProgram(t, "trivy")
	cache := t.TempDir()
	unpack := exec.CommandContext(t.Context(), "sh", "-c", "mkdir db && tar -xzf - -C db")
	unpack.Dir, unpack.Stdin = cache, bytes.NewReader(trivyDatabase(t))
	harness.Must(t, unpack.Run())
	n := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{InitialNodes: 1, NoBalancer: true,
		ExtraYAML: "scan: {scanners: [{name: trivy, trivy: trivy, env: {TRIVY_SKIP_DB_UPDATE: 'true', TRIVY_CACHE_DIR: " + cache + "}}]}\n",
	}).Nodes[0]
	const status, sound = "var/lib/dpkg/status", "Package: sound\nStatus: install ok installed\nArchitecture: amd64\nVersion: 1\n\n"
	program := vulnerableLayer(t, "v1.0.0")
	for name, c := range map[string]struct {
		want  string
		files map[string]string
	}{
		"static":     {"by trivy: done", nil},
		"debian":     {"by trivy: done", map[string]string{"etc/debian_version": "12.5\n", status: sound}},
		"fedora":     {"does not support fedora 40", map[string]string{"etc/fedora-release": "Fedora release 40 (Forty)\n"}},
		"unstable":   {"does not support debian forky/sid", map[string]string{"etc/debian_version": "forky/sid\n", status: sound}},
		"stripped":   {"no package database of debian 12.5", map[string]string{"etc/debian_version": "12.5\n"}},
		"ended":      {"end of support of debian 9", map[string]string{"etc/debian_version": "9.13\n", status: sound}},
		"future":     {"no advisories for debian 99.0", map[string]string{"etc/debian_version": "99.0\n", status: sound}},
		"busybox":    {"does not recognize", map[string]string{"bin/[": "\x7fELF\n"}},
		"arch":       {"does not recognize", map[string]string{"usr/lib/os-release": "ID=arch\n"}},
		"gentoo":     {"does not recognize", map[string]string{"etc/os-release": "ID=gentoo\n"}},
		"nix":        {"does not recognize", map[string]string{"nix/store/a-glibc-2.40/lib/libc.so": "/* GNU ld script\n"}},
		"distroless": {"by trivy: done", map[string]string{"etc/debian_version": "12.5\n", status + ".d/sound": sound}},
		"unknown":    {"does not recognize the operating system", map[string]string{status: sound}},
	} {
		_, err := harness.PushLayers(t.Context(), harness.NewClient(n.URL()), name, "v1", "", program, tarOfFiles(t, c.files))
		harness.Must(t, err)
		n.WaitForOutput(c.want, "policy", "explain", name+":v1")
		n.WaitForOutput(name, "vulnerability", "search", testVulnerability().ID)
	}
}
