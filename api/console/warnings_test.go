package console

import (
	"net/url"
	"testing"
	"time"

	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func newRegistryAdminFixture(t *testing.T) *actionFixture {
	d := newActionFixture(t)
	d.grant("user:ben", "admin", "**")
	d.logIn("ben")
	return d
}

func TestCacheRemovalWarnsOfNewlyAllowedPulls(t *testing.T) {
	d := newRegistryAdminFixture(t)
	d.harness.command(`put_remote {remote {name: "up" url: "https://upstream.example"}}`)
	d.submit(d.get("/ui/admin/caches/edit").form("save-cache", "prefix", "hub", "remote", "up", "allow", "library/*", "min_age", "3d"))
	d.get("/ui/admin/caches/remove?name=hub/**").has("newly allowed", "below the minimum age")
}

func TestRollbackWarnsOfDeniedPulls(t *testing.T) {
	d := newRegistryAdminFixture(t)
	old := d.plain("shop/web", "old", "v1")
	d.scanned("shop/web", old, &metav1.Finding{Id: "CVE-1", Package: "xz", Severity: metav1.Severity_SEVERITY_HIGH})
	d.scanned("shop/web", d.plain("shop/web", "new", "v1"))
	preview := link("/ui/restore", "repository", "shop/web", "tag", "v1", "digest", old.Digest.String())
	for revision, denies := range []bool{false, true} {
		d.get(preview).lacks("DENIED")
		d.command(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{
			Revision: uint64(revision),
			Policy: &metav1.VerdictPolicy{Gates: []*metav1.Gate{
				{Name: "clean", Repositories: []string{"shop/**"}, Severity: metav1.Severity_SEVERITY_HIGH, RefusePulls: denies},
			}},
		}}})
	}
	p := d.get(preview)
	p.has("DENIED after the restore", "clean")
	d.submit(p.form("undo")).has("Restored")
}

func TestDeletingASignatureWarnsOfDeniedPulls(t *testing.T) {
	const warning, signature = "If a policy requires", "application/vnd.cncf.notary.signature"
	d := newRegistryAdminFixture(t)
	image := d.plain("shop/web", "a", "v1")
	tag := "sha256-" + image.Digest.Encoded() + ".sig"
	tagged, referrer := d.artifact("shop/web", signature, nil, tag), d.artifact("shop/web", signature, &image)
	for _, path := range []string{"/ui/delete", "/ui/tags/delete"} {
		d.get(link(path, "repository", "shop/web", "tag", tag)).has(warning)
		d.get(link(path, "repository", "shop/web", "tag", "v1")).lacks(warning)
	}
	d.get("/ui/delete?repository=shop/web&digest=" + tagged.Digest.String()).has(warning)
	d.get("/ui/delete?repository=shop/web&digest=" + referrer.Digest.String()).has(warning)
}

func TestLibraryWarnsOfNamesWithoutASlash(t *testing.T) {
	d := newRegistryAdminFixture(t)
	d.plain("nginx", "a", "v1")
	d.get(projectsPath+"library/retention").has("without a slash", "All tags are kept in library/**")
	d.get(projectsPath + "library/access").has("without a slash")
	d.submit(d.get("/ui/protect?repository=library/**&project=library").form("protect", "tags", "v*")).has("names have no slash")
}

func TestDemotionWarnsOfRemainingPermissions(t *testing.T) {
	const edit = projectsPath + "shop/members/edit"
	d := newRegistryAdminFixture(t)
	d.plain("shop/web", "a", "v1")
	d.grant("user:eve", "maintainer", "shop/**")
	for _, user := range []string{"eve", "joe"} {
		d.submit(d.get(edit).form("save-member", "name", user, "role", "maintainer")).lacks("still has")
	}
	d.submit(d.get(edit+"?subject=user:eve").form("save-member", "role", "viewer")).has("still has")
	d.submit(d.get(edit+"?subject=user:joe").form("save-member", "role", "viewer")).lacks("still has")
}

func TestImageFilterWarnsOfAnInvalidSearch(t *testing.T) {
	s := newImageFixture(t)
	s.scanned("shop/app", s.plain("shop/app", "a", "v1"), &metav1.Finding{Id: "CVE-2021-44228", Package: "log4j"})
	for text, want := range map[string]string{
		"CVE\u20112021\u201144228":       "log4j",
		"CVE-2021":                       "log4j",
		"CVE-2021-44228, CVE-2021-45046": "expected one complete ID",
		"CVE-2021-*":                     "expected one complete ID",
		"CVE-2021-45046":                 "No matching vulnerabilities",
	} {
		s.get(shopApp.SecurityURL("v1") + "&q=" + url.QueryEscape(text)).has(want)
	}
	s.get(shopApp.PackagesURL("v1") + "&q=openssl,zlib").has("expected")
}

func TestAuditFilterFindsProjectsAndNamesWithoutASlash(t *testing.T) {
	d := newRegistryAdminFixture(t)
	for _, name := range []string{"nginx", "library/redis", "shop/web"} {
		d.plain(name, "a", "v1")
		d.audit.add(time.Now(), &auditv1.Record{Action: "tag.push", Repository: name, Tags: []string{"v1"}, Outcome: "accepted"})
	}
	d.get("/ui/admin/audit?repository=shop").has("shop/web:v1")
	d.get(projectsPath + "library/audit?repository=nginx").has("nginx:v1")
	d.get(projectsPath + "library/audit?repository=redis").has("library/redis:v1")
}

func TestExemptionWarnsOfItsScopeAndOfShortening(t *testing.T) {
	d := newRegistryAdminFixture(t)
	d.plain("shop/web", "a", "v1")
	save := func(field, value string) testPage {
		return d.submit(d.get(shopPolicies+"/exemption").form("save-exemption", "id", "CVE-1", "reason", "x", field, value))
	}
	save("repositories", "shop/web/**").has("match no repository")
	save("days", "300").lacks("shortens", "match no repository")
	save("days", "1").has("shortens the exemption cve-1")
}

func TestAccessCheckWarnsOfPolicies(t *testing.T) {
	d := newRegistryAdminFixture(t)
	d.get("/ui/admin/access/check?subject=user:ben&verb=pull&repository=shop/app").has("Allowed", "can still deny")
}
