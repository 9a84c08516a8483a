package admin

import (
	"errors"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// fakeProviders is an Elsewhere with LDAP and the OIDC issuer ci.
type fakeProviders struct{}

func (fakeProviders) Sources() []string { return []string{policy.SourceLDAP} }

func (fakeProviders) CheckTrust(_ string, claims map[string][]string) error {
	if claims["owner_id"] == nil {
		return errors.New("expected owner_id")
	}
	return nil
}

func TestCheckAccessExplainsExternalGroups(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) { c.Elsewhere = fakeProviders{} })
	for _, subject := range []string{"user:eve", "user:clerk"} {
		note := &metav1.NoteAccount{Subject: subject, Account: &metav1.Account{Source: "ldap", Id: subject, Groups: []string{"chess", "pay"}}}
		if _, err := f.ledger.Propose(t.Context(), &metav1.Command{Kind: &metav1.Command_NoteAccount{NoteAccount: note}}); err != nil {
			t.Fatal(err)
		}
	}
	push := func(user string) string {
		return "{'verb':'push','repository':'pay/api','subject':'user:" + user + "'}"
	}
	f.want("root", "CheckAccess", push("eve"), "'allowed':true", "'group':'pay','source':'ldap'", "'decides':true", "chess", "!warnings")
	f.want("lead", "CheckAccess", push("eve"), "'group':'pay'", "!chess")
	f.want("root", "CheckAccess", push("dev"), "{'group':'pay','decides':true}")
	f.want("root", "CheckAccess", push("clerk"), "!'allowed'", "!ldap") // the htpasswd file takes precedence
	f.want("root", "CheckAccess", push("new"), "has not logged in by ldap yet")
	f.want("lead", "ListGrants", "{'repository':'pay/api'}", "'subject':'user:eve','verbs':['list','pull','push'],'rules':['dev'],'groups':['pay']")
	f.want("root", "ListUsers", "", "{'name':'eve','groups':['pay'],'source':'ldap'}")
	f.want("root", "ApplyPolicy", with(dry, rulesOf(fixtureRules, "{'name':'x','who':['login:ldpa'],'role':'viewer','repositories':['**']}")),
		"members from an identity provider: group:pay", "does not have: login:ldpa")
	for user, source := range map[string]string{"eve": "ldap", "clerk": ""} {
		if got := f.secret("socket", "CreateToken", "{'user':'"+user+"'}").GetSource(); got != source {
			t.Errorf("the token of %s is of the source %q", user, got)
		}
		f.want("root", "ForgetUser", "{'subject':'user:"+user+"'}")
	}
	f.want("root", "DisableSubject", "{'subject':'user:new'}", "is the name right?")
	f.want("root", "DisableSubject", "{'subject':'user:Dev'}", "not_found", "there is user:dev")
	f.want("root", "ListTokens", "", "user:clerk", "!user:eve")
}

func TestInvalidTrustMappingIsRejected(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) { c.Elsewhere = fakeProviders{} })
	trust := func(robot, claim string) string {
		return "{'sections':['robots'],'policy':{'robots':[{'name':'" + robot + "','trust':[{'issuer':'ci','claims':[{'name':'" + claim + "','values':['7']}]}]}"
	}
	f.want("lead", "ApplyPolicy", trust("ci", "owner")+"]}}", "invalid_argument", "expected owner_id")
	f.want("lead", "ApplyPolicy", trust("hidden", "owner_id")+",{'name':'ci'}]}}", "permission_denied")
	f.want("lead", "ApplyPolicy", trust("ci", "owner_id")+"]}}", `'added':['ci owner_id=[\'7\']']`, "!without a secret")
	f.want("lead", "ApplyPolicy", trust("ci", "owner_id")+"]}}", "!applied")
	f.want("lead", "ListRobots", "", "'issuers':['ci']")
}

// TestRobotWarningsCoverTrustMappings verifies that mappings are treated like secrets: a mapping gives its author access,
// and rotation does not end that access.
func TestRobotWarningsCoverTrustMappings(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) { c.Elsewhere = fakeProviders{} })
	f.want("lead", "ApplyPolicy", "{'sections':['robots'],'policy':{'robots':[{'name':'ci','trust':[{'issuer':'ci','claims':[{'name':'owner_id','values':['7']}]}]}]}}")
	more := with(dry, rulesOf(fixtureRules, "{'name':'new','role':'developer','who':['robot:ci'],'repositories':['**']}"))
	f.want("root", "ApplyPolicy", more, "ci (by user:lead)'")
	f.want("root", "ApplyPolicy", strings.Replace(more, "'sections':['rules'],'policy':{", "'sections':['rules','robots'],'policy':{'robots':[{'name':'ci'},{'name':'hidden'}],", 1),
		"'removed':['ci owner_id", "!gain rights")
	f.want("root", "DisableSubject", "{'subject':'user:dev'}", "!robots")
	f.want("root", "DisableSubject", "{'subject':'user:lead'}", "ID tokens that user:lead configured", "access show`): ci'")
	f.want("socket", "ApplyPolicy", rulesOf())
	f.want("socket", "ApplyPolicy", with(dry, rulesOf(fixtureRules)), "become valid: ci'")
}

func TestNameInWrongCaseGetsAHint(t *testing.T) {
	f := newAccessFixture(t)
	f.serve(func(c *Config) { c.Elsewhere = fakeProviders{} })
	const typed, exists = "{'subject':'user:bsmith'}", "there is user:BSmith"
	rules := rulesOf(fixtureRules, "{'name':'x','who':['user:bsmith'],'role':'viewer','repositories':['**']}")
	f.want("root", "DisableSubject", typed, "is the name right?")
	note := &metav1.NoteAccount{Subject: "user:BSmith", Account: &metav1.Account{Source: "ldap", Id: "1"}}
	if _, err := f.ledger.Propose(t.Context(), &metav1.Command{Kind: &metav1.Command_NoteAccount{NoteAccount: note}}); err != nil {
		t.Fatal(err)
	}
	f.want("root", "DisableSubject", typed, "not_found", exists)
	f.want("root", "DisableSubject", "{'subject':'user:bsmith','enable':true}", "!not_found", exists)
	f.want("root", "ApplyPolicy", rules, "(names are case-sensitive): user:bsmith")
	f.want("root", "CheckAccess", "{'verb':'pull','repository':'pay/api','subject':'user:bsmith'}", exists)
	f.want("root", "CheckAccess", "{'verb':'push','repository':'pay/api','subject':'user:bsmith'}", exists)
	f.want("lead", "CheckAccess", "{'verb':'pull','repository':'pay/api','subject':'user:bsmith'}", "!BSmith")
	f.want("root", "DisableSubject", "{'subject':'user:bsmith','enable':true}", "not_found", exists)
	f.want("root", "ListTokens", "{'user':'bsmith'}", "not_found", exists)
	for _, call := range []string{"DisableSubject", "ForgetUser", "RevokeSecret"} {
		f.want("root", call, typed, "not_found", exists)
		f.want("lead", call, typed, "permission_denied", "!BSmith")
	}
	f.want("socket", "CreateToken", "{'user':'bsmith'}", exists)
	f.want("root", "RevokeSecret", typed, "'revoked':1")
}
