package admin

import (
	"fmt"
	"strings"
	"testing"
)

const noProtections = "{'dryRun':true,'sections':['protect']}"

func TestPreviewListsTagsThatLoseProtection(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "ApplyPolicy", releases, "!weakened")
	const weaker, lost = "weakened or removed: releases'", "lose protection: pay/api:v1'"
	for edit, texts := range map[[2]string][]string{
		{"v*", "v.*"}:              {weaker, lost, "any text): v.*'"},
		{"v*", "V*"}:               {weaker, lost, "!regular"},
		{"v*", "v1','v1.*"}:        {weaker, "!lose protection", "!regular"},
		{"'move':['nobody'],", ""}: {weaker, lost},
		{"user:root", "group:pay"}: {weaker, lost},
		{"**", "hidden/**"}:        {weaker, lost},
		{"v*", "*"}:                {"!weakened"},
		{"user:root", "nobody"}:    {"!weakened"},
		{"releases", "renamed"}:    {"!weakened", "!delegated"},
	} {
		f.want("root", "ApplyPolicy", with(dry, strings.Replace(releases, edit[0], edit[1], 1)), texts...)
	}
	f.want("root", "ApplyPolicy", noProtections, weaker, lost)
	f.want("lead", "ApplyPolicy", noProtections, "!weakened")
	for i := range 110 { // the releases are on the second page
		f.put(t, "pay/api", "v", nil, "", fmt.Sprint("a", i), fmt.Sprint("v", 200+i))
	}
	f.want("root", "ApplyPolicy", noProtections, "pay/api:v208, and more'")
}

func TestPreviewWarnsOfChangingADelegatedProtection(t *testing.T) {
	f, other := newAccessFixture(t), strings.Replace(releases, "**", "pay/api", 1)
	f.want("lead", "ApplyPolicy", other)
	f.want("root", "ApplyPolicy", other, "!delegated")
	for _, request := range []string{noProtections, with(dry, strings.Replace(other, "v*", "*", 1))} {
		f.want("root", "ApplyPolicy", request, "no longer change them: releases'")
		f.want("lead", "ApplyPolicy", request, "!delegated")
	}
}

func TestDisableUserReportsAffectedCredentials(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "DisableSubject", "{'subject':'user:wse'}", "not_found", "!robot")
	f.want("root", "DisableSubject", "{'subject':'user:ci'}", "not_found", "robot disable ci")
	f.want("lead", "RotateRobot", "{'name':'ci'}")
	f.want("lead", "CreateRobot", "{'name':'rotated','role':'viewer','repositories':['pay/**']}")
	f.want("root", "RotateRobot", "{'name':'rotated'}")
	f.want("lead", "CreateToken", "")
	f.want("socket", "CreateToken", "{'user':'gone'}")
	f.serve(func(c *Config) { c.Users = func() []string { return []string{"new", "root"} } })
	f.want("root", "DisableSubject", "{'subject':'user:lead'}", "'endedTokens':1", "revokes them): ci'")
	for _, user := range []string{"new", "dev", "gone"} { // known by the file, a group, a secret
		f.want("root", "DisableSubject", "{'subject':'user:"+user+"'}", "!robots")
	}
}

func TestTokenWithoutAccessGetsAWarning(t *testing.T) {
	f := newAccessFixture(t)
	f.want("dev", "CreateToken", "{'repositories':['pya/**']}", "has no access")
	f.want("socket", "CreateToken", "{'user':'new'}", "has no access")
	for _, request := range []string{"", "{'repositories':['**']}", "{'repositories':['pay/api','other']}"} {
		f.want("dev", "CreateToken", request, "!warnings")
	}
}

func TestAccessChecksOfMissingTagsAndRepositories(t *testing.T) {
	f := newAccessFixture(t)
	f.want("root", "ApplyPolicy", releases)
	signature := "{'repository':'pay/api','tag':'" + strings.Replace(f.put(t, "pay/api", "v", nil, "").String(), ":", "-", 1) + ".sig'}"
	f.want("dev", "CheckAccess", with("'verb':'move'", signature), "{'rule':'releases'")
	f.want("dev", "CheckAccess", with("'verb':'push'", signature), "'allowed':true", "once: then")
	f.want("lead", "ListGrants", "{'repository':'pay/aip'}", "does not exist")
	f.want("lead", "ListGrants", "{'repository':'pay/api'}", "!does not exist")
	f.want("lead", "ListGrants", "{'repository':'pay/**'}", "invalid_argument", "not a pattern")
}

func TestRemoveTagReportsMoveProtections(t *testing.T) {
	f := newAccessFixture(t)
	const request = "{'repository':'pay/api','tag':'v1','preview':true}"
	f.want("root", "ApplyPolicy", releases)
	f.want("root", "RemoveTag", request, "'pinnedBy':['releases']")
	f.want("root", "ApplyPolicy", strings.Replace(releases, "'move':['nobody'],", "", 1))
	f.want("root", "RemoveTag", request, "!pinnedBy")
}
