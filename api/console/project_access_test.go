package console

import (
	"net/http"
	"testing"
)

const accessLink = "See your role, the project's admins and its rules"

func TestDeniedMemberFindsRoleAdminsAndRules(t *testing.T) {
	d := newActionFixture(t)
	d.plain("shop/app", "a", "v1")
	seedProject(d, "shop", "text")
	seedPolicies(d, "shop", "text")
	d.submit(d.previewRule("newest", "3").form("save"))
	d.submit(d.get("/ui/freeze?repositories=shop/app").form("freeze", "reason", "stocktaking"))
	d.logIn("ben")
	p := d.click(d.get("/ui/projects/shop/members").wantStatus(http.StatusForbidden), accessLink)
	p.has("developer: pull and push shop/** user:ben", "user:ann", "Freeze stocktaking", "Immutable tags shop/seed",
		"Signature rule shop/signed", "Vulnerability rule shop/sound", "Retention rule shop/dev Keeps the newest 3")
	d.get("/ui/repositories/bank/app").lacksWithStatus(http.StatusForbidden, accessLink)

	d.get(denialsPath).lacks(accessLink)
	d.grant("user:ben", "viewer", "other/**")
	d.click(d.get(denialsPath), accessLink).has("viewer: pull other/**", "no admin of its own")
}

func TestVisitorsOfAPublicProjectSeeNoNames(t *testing.T) {
	s := imageFixtureOn(t, newLoginHarness)
	s.grant("user:ann", "admin", "shop/**")
	s.grant("anonymous", "viewer", "shop/**")
	s.plain("shop/app", "a", "v1")
	const path = "/ui/projects/shop/access"
	for _, p := range []testPage{s.get(path), s.logIn("ben").get(path)} {
		p.has("viewer: pull", "Only members")
		p.lacks("user:", "Rules for your pushes")
	}
}

func TestPatternsInAnUnusedCacheAreNotReportedAsMisspelled(t *testing.T) {
	d := newActionFixture(t)
	createCache(d.imageFixture, "hub/**")
	d.logIn("root")
	for project, check := range map[string]func(testPage, ...string){"hub": testPage.lacks, "hob": testPage.has} {
		rule := d.get(projectsPath+project+"/policies/vulnerability-rule").form("save-vulnerability-rule-preview", "name", "sound")
		check(d.submit(rule).wantStatus(http.StatusOK), "no repository matches")
		freeze := d.get("/ui/freeze?repositories="+project+"/**").form("freeze", "reason", "test")
		check(d.submit(freeze).wantStatus(http.StatusOK), "matches no repository")
	}
}
