package console

import (
	"fmt"
	"net/http"
	"net/url"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func seedSecurity(d *actionFixture, project, text string) {
	found := &metav1.Finding{Id: text, Package: text, Version: text, Fixed: text, Severity: metav1.Severity_SEVERITY_CRITICAL}
	d.scanned(project+"/app", d.plain(project+"/app", "vulnerable", "vulnerable"), found)
}

func vulnerable(id, name string, severity metav1.Severity) *metav1.Finding {
	return &metav1.Finding{Id: id, Package: name, Version: "1.0", Fixed: "1.1", Severity: severity}
}

func TestSecurityPageFindsImagesByVulnerabilityAndPackage(t *testing.T) {
	d := newActionFixture(t)
	xz, curl := vulnerable("CVE-2024-3094", "xz-utils", metav1.Severity_SEVERITY_CRITICAL), vulnerable("CVE-2024-30941", "curl", metav1.Severity_SEVERITY_LOW)
	_, amd, arm := d.index("shop/app", "a", "v1", "latest")
	d.scanned("shop/app", amd)
	d.scanned("shop/app", arm, xz)
	d.scanned("shop/web", d.plain("shop/web", "b"), curl)
	d.scanned("bank/app", d.plain("bank/app", "c", "v1"), xz)
	d.plain("shop/new", "d", "v1")
	d.chart("shop/chart", "1.0")

	for _, search := range []string{"CVE-2024-3094", " cve-2024-3094\t", "CVE\u20112024\u20113094", "XZ", "xz-utils"} {
		p := d.get(securityPath + "?q=" + url.QueryEscape(search))
		p.lists("shop/app")
		p.has("linux/arm64 latest v1", "Critical CVE-2024-3094 xz-utils 1.0 · fixed in 1.1")
	}
	d.get(securityPath+"?q=curl").has("shop/web", "No tag")
	d.get(securityPath + "?show=images&severity=high").lists("shop/app")
	none := d.get(securityPath + "?q=cur")
	none.has("No scanned image matches")
	unscanned := d.click(none, "Show the images that are not scanned")
	unscanned.lists("shop/new")
	unscanned.has("It has not been scanned yet")
	if hidden, absent := d.get(securityPath+"?project=bank"), d.get(securityPath+"?project=none"); hidden.text() != absent.text() {
		t.Errorf("a hidden project shows %s, and an absent one %s", hidden.text(), absent.text())
	}
	for _, query := range []string{"q=***", "project=a/b", "severity=worst", "page=x"} {
		d.get(securityPath + "?" + query).wantStatus(http.StatusBadRequest).has("CVE or package")
	}
	d.logIn("root")
	d.get(securityPath+"?q=xz").lists("bank/app", "shop/app")
	d.get(securityPath + "?q=xz&project=Bank").lists("bank/app")
}

func TestSecurityPageHasPages(t *testing.T) {
	d := newActionFixture(t)
	for i := range rankingRows + 1 {
		repository := fmt.Sprintf("shop/app%03d", i)
		d.scanned(repository, d.plain(repository, "a"), vulnerable("CVE-1", "xz", metav1.Severity_SEVERITY_HIGH))
	}
	last := d.click(d.get(securityPath+"?q=cve-1"), "Next")
	if last.lists(fmt.Sprintf("shop/app%03d", rankingRows)); last.linkOf("Next") != "" {
		t.Error("the last page links to another")
	}
}

func TestViolationsAreDistinctFromUnsignedTags(t *testing.T) {
	d := newActionFixture(t)
	d.scanned("shop/app", d.plain("shop/app", "a", "v1", "dev-1"), vulnerable("CVE-1", "xz", metav1.Severity_SEVERITY_MEDIUM))
	d.plain("shop/app", "b", "v2")
	d.plain("bank/app", "c", "v1")
	d.command(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{Policy: &metav1.VerdictPolicy{
		Signers:      []*metav1.Signer{{Name: "release", Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: "key"}}}},
		Requirements: []*metav1.Requirement{{Name: "signed", Repositories: []string{"**"}, Tags: []string{"v*"}, Signers: []string{"release"}}},
	}}}})
	d.get(securityPath).lists("shop/app", "CVE-1", "shop", "shop/app:v1", "shop/app:v2")
	p := d.click(d.get(securityPath), "Policy violations")
	p.lists("shop/app:v1", "shop/app:v2")
	p.has("signed signature policy it needs a signature by release", "1 Medium", "Not scanned")
	d.click(p, "Export CSV").exports("tag rule", "v1|signed, v2|signed")
	p.lacks("No vulnerabilities")
	d.get(securityPath + "?show=violations&severity=medium").lists("shop/app:v1")
	d.get(shopApp.URL() + "?q=v1").has("Policy violation")
	d.get(shopApp.URL() + "?q=v2").has("Not scanned")
	d.get(shopApp.URL() + "?q=dev").lacks("Policy violation")
}

func TestScanNow(t *testing.T) {
	d := newActionFixture(t)
	image := d.plain("shop/app", "a", "v1")
	d.plain("bank/app", "b", "v1")
	d.get(securityPath).has("No scanner is configured")
	d.submit(d.get(shopApp.ImageURL("v1")).form("scan-now")).wantStatus(http.StatusConflict).has("no scanner is configured")

	d.scanned("shop/app", image)
	d.get(securityPath).has("Source of these results")
	d.submit(d.get(shopApp.SecurityURL("v1")).form("scan-now")).has("A scan in shop/app was requested", "A requested scan has not finished")
	d.submit(d.click(d.get(shopApp.URL()), "Scan now").form("scan")).has("A scan in shop/app was requested")
	d.submit(d.click(d.get(securityPath+"?project=shop"), "Scan now").form("scan")).has("3 requested scans have not finished")
	d.submit(d.get(scanPath).form("scan", "project", "bank")).wantStatus(http.StatusForbidden)

	d.grant("user:ann", "viewer", "bank/**")
	d.get(securityPath+"?project=bank").lacks("Scan now", "requested scan")
	d.get(repositoryName("bank/app").ImageURL("v1")).lacks("Scan now")
}
