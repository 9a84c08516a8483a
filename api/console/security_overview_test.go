package console

import (
	"fmt"
	"slices"
	"testing"
	"time"

	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var (
	log4Shell = vulnerable("CVE-2021-44228", "log4j-core", metav1.Severity_SEVERITY_CRITICAL)
	inLibc    = &metav1.Finding{Id: "CVE-2", Package: "libc6", Severity: metav1.Severity_SEVERITY_HIGH}
	inLibcBin = &metav1.Finding{Id: "CVE-2", Package: "libc-bin", Severity: metav1.Severity_SEVERITY_HIGH}
)

func (s *imageFixture) countPull(repository string, image v1.Descriptor) {
	s.command(&metav1.Command{Kind: &metav1.Command_AddPulls{AddPulls: &metav1.AddPulls{
		Pulls: []*metav1.PullCount{{Repository: repository, Digest: packedDigest(image).Bytes(), Count: 1}},
	}}})
}

func (s *imageFixture) wantProjectTotals(filters, want string) {
	s.t.Helper()
	s.get(securityExportPath+"?show=projects&"+filters).exports("project images unscanned_images critical high", want)
}

func TestOverviewRanksWhatTheVisitorMayPull(t *testing.T) {
	d := newActionFixture(t)
	_, amd, arm := d.index("shop/app", "a", "v1")
	d.scanned("shop/app", amd)
	d.scanned("shop/app", arm, inLibc, inLibcBin)
	d.scanned("shop/web", d.plain("shop/web", "b", "v1"), log4Shell, inLibc)
	d.scanned("bank/app", d.plain("bank/app", "c", "v1"), vulnerable("CVE-2", "bank-secret", metav1.Severity_SEVERITY_CRITICAL))
	d.plain("shop/new", "d", "v1")
	d.chart("shop/chart", "1.0")
	d.command(&metav1.Command{Kind: &metav1.Command_PutAdvisories{PutAdvisories: &metav1.PutAdvisories{
		Scanner: "trivy", Advisories: []*metav1.Advisory{{Id: log4Shell.GetId(), CvssTenths: 100, Description: "=JNDI lookups"}},
	}}})
	d.logIn("root")
	d.wantProjectTotals("", "shop|4|1|1|3, bank|1|0|1|0")

	d.logIn("ann")
	p := d.get(securityPath)
	p.lists("shop/web", "shop/app", "CVE-2", "CVE-2021-44228", "shop")
	p.has("Critical 1 High 3 Medium 0 Low 0 Other 0 Vulnerable images 2 of 4 Not scanned 1", "Critical CVE-2021-44228 CVSS 10.0")
	p.lacks("bank")
	d.get(securityExportPath+"?show=vulnerabilities").exports("id severity cvss images images_with_fix description",
		"CVE-2|high||2|0|, CVE-2021-44228|critical|10.0|1|1|'=JNDI lookups")
	d.get(securityExportPath+"?show=unscanned").exports("repository tags scan", "shop/new|v1|pending")
	d.click(p, "CVE-2021-44228").has("=JNDI lookups", "shop/web")
	d.get(repositoryName("shop/web").SecurityURL("v1")).has("=JNDI lookups", "CVSS 10.0")
	for _, filter := range []string{"fixable=on", "severity=critical"} {
		d.get(securityPath+"?"+filter).lists("shop/web", "CVE-2021-44228", "shop")
		d.get(securityPath + "?q=CVE-2&" + filter).lists()
	}
}

func TestOverviewFiltersByRecentPulls(t *testing.T) {
	s := newImageFixture(t)
	index, _, arm := s.index("shop/app", "a", "v1")
	old := s.plain("shop/old", "b", "v1")
	s.scanned("shop/app", arm, inLibc)
	s.scanned("shop/old", old, inLibc, log4Shell)
	s.wantProjectTotals("pulled=on", "")
	s.clock.Store(time.Now().AddDate(0, 0, -31).UnixNano())
	s.countPull("shop/old", old)
	s.clock.Store(time.Now().AddDate(0, 0, -29).UnixNano())
	s.countPull("shop/app", index)
	s.wantProjectTotals("pulled=on", "shop|2|1|0|1")
	s.click(s.get(securityPath+"?pulled=on"), "CVE-2").lists("shop/app")
}

func TestOverviewFollowsEachChange(t *testing.T) {
	s := newImageFixture(t)
	pushTo := func(repository string) v1.Descriptor {
		config := s.blob(repository, v1.MediaTypeImageConfig, []byte("{}"))
		return s.manifest(repository, v1.MediaTypeImageManifest, map[string]any{"config": config, "layers": []string{}}, "v1")
	}
	image := pushTo("shop/app")
	s.wantProjectTotals("", "shop|1|1|0|0")
	s.scanned("shop/app", image, inLibc)
	pushTo("bank/app")
	s.wantProjectTotals("", "bank|1|0|0|1, shop|1|0|0|1")
	s.scanned("shop/app", image, log4Shell)
	s.wantProjectTotals("", "bank|1|0|1|0, shop|1|0|1|0")

	statement := vulnerable(log4Shell.GetId(), log4Shell.GetPackage(), log4Shell.GetSeverity())
	statement.Vex, statement.VexHonoured = "not_affected", true
	s.command(&metav1.Command{Kind: &metav1.Command_PutReport{PutReport: &metav1.PutReport{
		Repository: "bank/app", Digest: packedDigest(image).Bytes(), Scanner: "trivy",
		Attachments: &metav1.AttachmentReport{Documents: []*metav1.Document{{Kind: "vex"}}, Statements: []*metav1.Finding{statement}},
	}}})
	s.command(&metav1.Command{Kind: &metav1.Command_SetExemption{SetExemption: &metav1.SetExemption{Exemption: &metav1.Exemption{
		Name: "accepted", Repositories: "shop/**", Id: log4Shell.GetId(), Reason: "unused", Until: time.Now().Add(time.Hour).UnixNano(),
	}}}})
	s.wantProjectTotals("", "shop|1|0|1|0, bank|1|0|0|0")
	s.get(securityPath).has("accepted")
	s.get(shopApp.ImageURL("v1")).has("1 Critical")
	s.get(repositoryName("bank/app").ImageURL("v1")).lacks("1 Critical")

	s.command(&metav1.Command{Kind: &metav1.Command_DeleteManifest{DeleteManifest: &metav1.DeleteManifest{
		Repository: "bank/app", Digest: packedDigest(image).Bytes(),
	}}})
	s.wantProjectTotals("", "shop|1|0|1|0")
	s.command(&metav1.Command{Kind: &metav1.Command_SetScanners{SetScanners: &metav1.SetScanners{}}})
	s.wantProjectTotals("", "shop|1|1|0|0")
}

func TestRankingsArePagedAndExportedInFull(t *testing.T) {
	s := newImageFixture(t)
	var found []*metav1.Finding
	var ids []string
	for i := range exportRows + 1 {
		ids = append(ids, fmt.Sprintf("CVE-%04d", i))
		found = append(found, vulnerable(ids[i], "xz", metav1.Severity_SEVERITY_LOW))
	}
	s.scanned("shop/app", s.plain("shop/app", "a"), found...)
	second := s.click(s.click(s.get(securityPath), "Show all"), "Next")
	second.lists(ids[rankingRows : 2*rankingRows]...)
	if got := s.click(second, "Export CSV").csvColumns("id"); !slices.Equal(got, ids) {
		t.Errorf("the export has %d of %d vulnerabilities", len(got), len(ids))
	}
	s.scanned("shop/web", s.plain("shop/web", "b"), found[500], found[900])
	s.get(securityPath).lists("shop/app", "shop/web", "CVE-0500", "CVE-0900", "CVE-0000", "CVE-0001", "CVE-0002", "shop")
	if got := s.get(securityExportPath + "?q=xz").csvColumns("more_matches_omitted"); got[0] != "true" {
		t.Errorf("the export does not say that it omits matches: %q", got)
	}
}
