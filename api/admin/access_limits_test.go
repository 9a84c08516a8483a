package admin

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ruleOf returns a rule with the patterns team/rFROM to team/r(TO-1).
func ruleOf(who, role string, from, to int) string {
	var patterns []string
	for i := from; i < to; i++ {
		patterns = append(patterns, fmt.Sprintf("'team/r%d'", i))
	}
	return fmt.Sprintf("{'name':'r%d','who':['%s'],'role':'%s','repositories':[%s]}", from, who, role, strings.Join(patterns, ","))
}

func TestPreviewWarnsOfPatternLimits(t *testing.T) {
	f := newAccessFixture(t)
	request := func(rules ...string) string {
		return "{'sections':['rules'],'policy':{'rules':[" + fixtureRules + "," + strings.Join(rules, ",") + "]}}"
	}
	const tooMany, widened = "is an admin through more than 200 patterns in the project team", "original permissions have more than 10 patterns"
	f.want("root", "ApplyPolicy", with(dry, request(ruleOf("user:dev", "admin", 0, 200))), "!"+tooMany)
	f.want("root", "ApplyPolicy", with(dry, request(ruleOf("user:dev", "maintainer", 0, 201))), "!"+tooMany)
	f.want("root", "ApplyPolicy", with(dry, request(ruleOf("user:root", "admin", 0, 201))), "!"+tooMany)
	for _, who := range []string{"user:dev", "robot:ci", "group:of-the-directory", "login:ldap", "everybody"} {
		f.want("root", "ApplyPolicy", with(dry, request(ruleOf(who, "admin", 0, 201))), who+" "+tooMany, "such as team/**")
	}
	f.want("root", "ApplyPolicy", with(dry, request(ruleOf("robot:new", "viewer", 0, 10))), "!"+widened)
	f.want("root", "ApplyPolicy", with(dry, request(ruleOf("robot:new", "viewer", 0, 11))), widened)

	// The patterns of a user and of their group add up. Admins of other projects get no warning.
	f.want("root", "ApplyPolicy", request(ruleOf("user:dev", "admin", 0, 101), ruleOf("group:pay", "admin", 101, 201),
		"{'name':'also','who':['user:dev'],'role':'admin','repositories':['pay/**']}"), "'applied':true", "user:dev "+tooMany, "!group:pay is admin")
	f.want("lead", "ApplyPolicy", noProtections, "!team")
}

func TestAPreviewWarnsOfExceptionsThatWeakenAProtection(t *testing.T) {
	f := newAccessFixture(t)
	except := func(tags string) string {
		return strings.Replace(releases, "'move'", "'exceptTags':["+tags+"],'move'", 1)
	}
	f.want("root", "ApplyPolicy", releases)
	f.want("root", "ApplyPolicy", with(dry, except("'v1'")), "weakened or removed: releases'", "lose protection: pay/api:v1'")
	f.want("root", "ApplyPolicy", with(dry, except("'*-rc'")), "weakened or removed: releases'", "!lose protection")
	f.want("root", "ApplyPolicy", with(dry, except("'latest'")), "!weakened", "!cover all")
	f.want("root", "ApplyPolicy", with(dry, except("'*'")), "cover all of their tags: releases'")
	f.want("root", "ApplyPolicy", except("'v1','v2'"))
	f.want("root", "ApplyPolicy", with(dry, except("'v1'")), "!weakened")
	f.want("root", "ApplyPolicy", noProtections, "weakened or removed: releases'", "!lose protection")
}

func TestGitHubMappingsWithoutAnEventAreRecognized(t *testing.T) {
	for claims, want := range map[string]bool{
		"repository_id=1":                        true,
		"repository_owner_id=1 event_name=*":     true,
		"repository_id=1 event_name=push":        false,
		"repository_id=1 event_name=workflow_d*": false,
		"project_id=1":                           false,
	} {
		trust := &metav1.Trust{}
		for claim := range strings.FieldsSeq(claims) {
			name, value, _ := strings.Cut(claim, "=")
			trust.Claims = append(trust.Claims, &metav1.Claim{Name: name, Values: []string{value}})
		}
		if got := trustsAnyGitHubEvent(&metav1.Robot{Trust: []*metav1.Trust{trust}}); got != want {
			t.Errorf("%s: got %v", claims, got)
		}
	}
}
