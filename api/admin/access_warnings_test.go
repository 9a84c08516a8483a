package admin

import (
	"fmt"
	"strings"
	"testing"
)

const noProtections = "{'dryRun':true,'sections':['protect']}"

func TestAPreviewNamesWhatLosesProtection(t *testing.T) {
	o := newAccessFixture(t)
	o.want("root", "ApplyPolicy", releases, "!weakened")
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
		o.want("root", "ApplyPolicy", with(dry, strings.Replace(releases, edit[0], edit[1], 1)), texts...)
	}
	o.want("root", "ApplyPolicy", noProtections, weaker, lost)
	o.want("lead", "ApplyPolicy", noProtections, "!weakened")
	for i := range 110 { // the releases are on the second page
		o.put(t, "pay/api", "v", nil, "", fmt.Sprint("a", i), fmt.Sprint("v", 200+i))
	}
	o.want("root", "ApplyPolicy", noProtections, "pay/api:v208, and more'")
}

func TestAnAdminOfMoreIsToldOfADelegatesProtection(t *testing.T) {
	o, other := newAccessFixture(t), strings.Replace(releases, "**", "pay/api", 1)
	o.want("lead", "ApplyPolicy", other)
	o.want("root", "ApplyPolicy", other, "!delegated")
	for _, request := range []string{noProtections, with(dry, strings.Replace(other, "v*", "*", 1))} {
		o.want("root", "ApplyPolicy", request, "no longer change them: releases'")
		o.want("lead", "ApplyPolicy", request, "!delegated")
	}
}

func TestDisablingAUserSaysWhatEndsAndWhatStays(t *testing.T) {
	o := newAccessFixture(t)
	o.want("root", "DisableSubject", "{'subject':'user:wse'}", "not_found", "!robot")
	o.want("root", "DisableSubject", "{'subject':'user:ci'}", "not_found", "robot disable ci")
	o.want("lead", "RotateRobot", "{'name':'ci'}")
	o.want("lead", "CreateRobot", "{'name':'rotated','role':'viewer','repositories':['pay/**']}")
	o.want("root", "RotateRobot", "{'name':'rotated'}")
	o.want("lead", "CreateToken", "")
	o.want("socket", "CreateToken", "{'user':'gone'}")
	o.serve(func(c *Config) { c.Users = func() []string { return []string{"new", "root"} } })
	o.want("root", "DisableSubject", "{'subject':'user:lead'}", "'endedTokens':1", "revokes them): ci'")
	for _, user := range []string{"new", "dev", "gone"} { // known by the file, a group, a secret
		o.want("root", "DisableSubject", "{'subject':'user:"+user+"'}", "!robots")
	}
}

func TestATokenThatOpensNothingSaysSo(t *testing.T) {
	o := newAccessFixture(t)
	o.want("dev", "CreateToken", "{'repositories':['pya/**']}", "has no access")
	o.want("socket", "CreateToken", "{'user':'new'}", "has no access")
	for _, request := range []string{"", "{'repositories':['**']}", "{'repositories':['pay/api','other']}"} {
		o.want("dev", "CreateToken", request, "!warnings")
	}
}

func TestQuestionsAboutWhatIsAbsentDoNotMislead(t *testing.T) {
	o := newAccessFixture(t)
	o.want("root", "ApplyPolicy", releases)
	signature := "{'repository':'pay/api','tag':'" + strings.Replace(o.put(t, "pay/api", "v", nil, "").String(), ":", "-", 1) + ".sig'}"
	o.want("dev", "CheckAccess", with("'verb':'move'", signature), "{'rule':'releases'")
	o.want("dev", "CheckAccess", with("'verb':'push'", signature), "'allowed':true", "once: then")
	o.want("lead", "ListGrants", "{'repository':'pay/aip'}", "does not exist")
	o.want("lead", "ListGrants", "{'repository':'pay/api'}", "!does not exist")
	o.want("lead", "ListGrants", "{'repository':'pay/**'}", "invalid_argument", "not a pattern")
}

func TestRemovingATagTellsOfItsTombstone(t *testing.T) {
	o := newAccessFixture(t)
	const request = "{'repository':'pay/api','tag':'v1','preview':true}"
	o.want("root", "ApplyPolicy", releases)
	o.want("root", "RemoveTag", request, "'pinnedBy':['releases']")
	o.want("root", "ApplyPolicy", strings.Replace(releases, "'move':['nobody'],", "", 1))
	o.want("root", "RemoveTag", request, "!pinnedBy")
}
