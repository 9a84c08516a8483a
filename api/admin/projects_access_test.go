package admin

import (
	"fmt"
	"strings"
	"testing"
)

func TestMembersSeeTheirRoleAndAdminsAndOthersSeeNoNames(t *testing.T) {
	f, _ := newProjectFixture(t)
	const open = "{'project':'open'}"
	f.want("socket", "CreateProject", "{'project':'open','visibility':'public'}", "'name':'open'")
	for subject, role := range map[string]string{"user:lead": "admin", "user:auditor": "admin", "user:dev": "viewer", "user:peer": "viewer"} {
		f.want("root", "SetProjectMember", member("open", subject, role), "!'code'")
	}
	f.want("root", "DisableSubject", "{'subject':'user:auditor'}", "!'code'")
	f.want("root", "SetProjectProtection", "{'project':'open','protection':{'name':'stable','tags':['v*'],'move':['user:lead']}}", "!'code'")
	f.want("root", "SetVerdictPolicy", `{'policy':{'gates':[
		{'name':'wide','repositories':['open/**','hidden/**'],'severity':'SEVERITY_HIGH'},
		{'name':'hidden','repositories':['hidden/**'],'severity':'SEVERITY_HIGH'}]}}`, "!'code'")

	f.want("dev", "GetOwnAccess", open, "'who':['user:dev']", "'admins':['user:lead']", "open/stable", "wide", "!peer", "!hidden", "!root")
	f.want("clerk", "GetOwnAccess", open, "'who':['anonymous']", "!user:", "!member", "!stable", "!wide")
	f.want("token", "GetOwnAccess", open, "'tokenRole':'viewer'", "!lead", "!wide") // root's token for another project
	f.want("dev", "GetOwnAccess", "{'project':'pay'}", "'who':['group:pay']", "'admins':['user:lead']", "!wide")
	f.want("dev", "GetOwnAccess", "{'project':'hidden'}", "not_found")
}

func TestMemberNamesAreCompletedAmongTenThousandUsers(t *testing.T) {
	f := newAccessFixture(t)
	users := fixtureUsers()
	for i := range 10_000 {
		users = append(users, fmt.Sprintf("user%04d", i))
	}
	f.serve(func(c *Config) { c.Users = func() []string { return users } })
	want := func(who, kind, prefix string, texts ...string) string {
		t.Helper()
		return f.want(who, "SuggestMembers", fmt.Sprintf("{'project':'pay','kind':'%s','prefix':'%s'}", kind, prefix), texts...)
	}
	f.want("lead", "SetProjectMember", member("pay", "user:user9991", "viewer"), "!'code'")
	f.want("root", "DisableSubject", "{'subject':'user:user9992'}", "!'code'")
	want("lead", "user", "USER999", "['user9990','user9993',")
	if n := strings.Count(want("lead", "user", "us", "user0000"), "user"); n != maxSuggestedMembers {
		t.Errorf("got %d names", n)
	}
	want("lead", "user", "u", "!names")
	want("lead", "user", "ser", "!names")
	want("lead", "robot", "ci", "['ci']")
	for _, kind := range []string{"group", "robot"} {
		want("lead", kind, "hi", "!names")
		want("root", kind, "hi", "['hidden']")
	}
	want("dev", "user", "us", "permission_denied")
	want("lead", "login", "us", "invalid_argument")
	want("lead", "user", strings.Repeat("u", maxMemberPrefixBytes+1), "invalid_argument", "at most 255")
}

func TestPersonalProjectCompletesNoNames(t *testing.T) {
	f, log := newProjectFixture(t)
	personal := NewPersonalProjects(Config{Ledger: f.ledger, Audit: log, Users: fixtureUsers})
	if _, err := personal.Ensure(t.Context(), f.ids["clerk"]); err != nil {
		t.Fatal(err)
	}
	const request = "{'project':'clerk','kind':'user','prefix':'le'}"
	f.want("clerk", "SuggestMembers", request, "{}")
	f.want("root", "SuggestMembers", request, "['lead']")
}
