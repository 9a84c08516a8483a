package browser

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestALeadFindsVulnerabilitiesAndPackages uses the security overview and the package pages on the demo's sample.
//
//test:browser
func TestALeadFindsVulnerabilitiesAndPackages(t *testing.T) {
	d := startSampleDemo(t)
	d.pushUnreadableSBOMs()
	u := newChromium(t, harness.NewCA(t).Cert).newUser(t, d.url, browserProfile{appearances: []appearance{{}, {dark: true, narrow: true}}})
	u.open("/ui/login")
	u.logIn(d.accounts["lead"])

	u.reloadUntil("/ui/security", "Most vulnerable images 10")
	u.expectText("CVSS 10.0", "Most widespread vulnerabilities 5")
	u.checkPage("overview")
	u.press("[name=fixable]")
	u.follow("#filter")
	u.expectText("Most widespread vulnerabilities 3")
	u.expectFile("#export-vulnerabilities", "security-vulnerabilities-*.csv", "CVE-2024-3094,critical,10.0,xz-utils,2,2,")
	u.follow("CVE-2024-3094")
	u.expectText("liblzma", "linux/arm64")
	u.checkPage("overview-vulnerability")
	u.follow("v1.0.0")
	u.expectText("liblzma", "CVSS 10.0")
	u.checkPage("overview-image")

	u.reloadUntil("/ui/security/packages?name=log4j", "2.14.1", "2.24.3")
	u.fill("Version", "2.14.*")
	u.follow("#filter")
	u.expectText("v1.0.0", "Images without a package list: ")
	if strings.Contains(u.text(), "v1.2.0") {
		t.Error("the version does not narrow the search")
	}
	u.checkPage("package-search")
	u.expectFile("#export", "packages-*.csv", "2.14.1,Apache-2.0")
	u.follow("v1.0.0")
	u.expectText("axios", "GPL-3.0-or-later")
	u.checkPage("package-image")
	u.expectFile("Download", "*.json", `"bomFormat": "CycloneDX"`)
	u.search("mit", "coreutils")
	u.open("/ui/security/packages?license=GPL-*")
	u.expectText("coreutils")
	u.follow("Show the images without a list")
	u.expectText("shop/web")
	u.checkPage("package-unlisted")

	u.reloadUntil("/ui/packages?repository=shop/api&reference=dev-checkout", "Cannot be read", "malformed", "too large")
	u.checkPage("package-unreadable")
}

// pushUnreadableSBOMs attaches a truncated SBOM and one with an oversized entry to shop/api:dev-checkout.
func (d *sampleDemo) pushUnreadableSBOMs() {
	const repo, start = "shop/api", `{"bomFormat": "CycloneDX", "specVersion": "1.5", "components": [{"name": "`
	client, subject := d.client("developer"), harness.Describe(harness.MediaIndex, d.index("dev-checkout"))
	blob := func(mediaType, content string) harness.Descriptor {
		harness.Must(d.t, client.PushBlob(d.t.Context(), repo, []byte(content)))
		return harness.Describe(mediaType, []byte(content))
	}
	for _, content := range []string{start, start + strings.Repeat("x", 9<<20) + `"}]}`} {
		document := blob("application/vnd.cyclonedx+json", content)
		harness.NewImageSet(d.t).Put(client, repo, "", harness.Manifest{
			MediaType: harness.MediaManifest, ArtifactType: document.MediaType, Subject: &subject,
			Config: new(blob(harness.MediaEmpty, "{}")), Layers: []harness.Descriptor{document},
		})
	}
}

// reloadUntil opens a page until it has all the texts.
func (u *consoleUser) reloadUntil(path string, texts ...string) {
	u.t.Helper()
	harness.Eventually(u.t, pageTimeout, path+" to show "+strings.Join(texts, ", "), func() error {
		u.open(path)
		for _, text := range texts {
			if shown := u.text(); !strings.Contains(shown, text) {
				return errors.New(shown)
			}
		}
		return nil
	})
}

// expectFile presses a control, and waits for the browser to save a file that matches the pattern and has the text.
func (u *consoleUser) expectFile(control, pattern, text string) {
	u.t.Helper()
	folder := u.t.TempDir()
	harness.Must(u.t, u.devtools("Page.setDownloadBehavior", fields{"behavior": "allow", "downloadPath": folder}, nil))
	u.press(control)
	harness.Eventually(u.t, pageTimeout, "the download of "+pattern, func() error {
		names, _ := filepath.Glob(filepath.Join(folder, pattern))
		content, err := os.ReadFile(strings.Join(names, ""))
		if err == nil && !strings.Contains(string(content), text) {
			return errors.New(string(content))
		}
		return err
	})
}
