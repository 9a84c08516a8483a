package admin

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	disableDev = "'subject':'user:dev','action':'OFFBOARD_ACTION_DISABLE'"
	removeDev  = "'subject':'user:dev','action':'OFFBOARD_ACTION_REMOVE_MEMBER','project':'web'"
	stopsHook  = "keeps them running): web/w "
)

// newOffboardingFixture has the project web of dev and lead, and the project private of dev alone. dev has created their objects.
func newOffboardingFixture(t *testing.T) *accessFixture {
	f, _ := newProjectFixture(t)
	f.want("dev", "SetProjectMember", member("web", "user:lead", "admin"))
	f.want("dev", "CreateProject", "{'project':'private'}")
	for _, project := range []string{"web", "private"} {
		f.createWebhook("dev", project+"/w")
		f.want("dev", "CreateRobot", "{'name':'"+project+"/ci','role':'admin'}")
	}
	f.mustCommand("dev", `put_remote {remote {name: "web/r" url: "https://r.test"}}`)
	f.mustCommand("dev", `create_mirror {name: "web/m" rule {repositories: "web/**" remote: "web/r" remote_repositories: "web/**"}}`)
	return f
}

func (f *accessFixture) createWebhook(who, name string) {
	f.t.Helper()
	f.want(who, "CreateWebhook", "{'name':'"+name+"','repositories':'"+firstComponent(name)+"/**'}")
}

// command proposes a command in text format, without the checks of the API.
func (f *accessFixture) command(who, text string) error {
	f.t.Helper()
	c := &metav1.Command{}
	if err := prototext.Unmarshal([]byte(text), c); err != nil {
		f.t.Fatal(err)
	}
	c.Envelope = &metav1.Envelope{Actor: meta.ActorOf(f.ids[who])}
	_, err := f.ledger.Propose(f.t.Context(), c)
	return err
}

func (f *accessFixture) mustCommand(who, text string) {
	f.t.Helper()
	if err := f.command(who, text); err != nil {
		f.t.Fatal(err)
	}
}

// wantDependents compares the dependents of a response with lines of the form "NAME STATE OWNER".
func (f *accessFixture) wantDependents(response string, want ...string) {
	f.t.Helper()
	res := &adminv1.OffboardResponse{}
	text := strings.NewReplacer("r's", "rs", "'", `"`).Replace(response)
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal([]byte(text), res); err != nil {
		f.t.Fatalf("%v: %s", err, response)
	}
	var got []string
	for _, d := range res.GetDependents() {
		got = append(got, d.GetName()+" "+d.GetState()+" "+strings.TrimPrefix(d.GetOwner(), policy.KindUser))
	}
	if !slices.Equal(got, want) {
		f.t.Errorf("got the dependents %q, want %q", got, want)
	}
}

func (f *accessFixture) wantOwned(user string, want ...string) {
	f.t.Helper()
	f.wantDependents(f.want("auditor", "DescribeUser", "{'name':'"+user+"'}"), want...)
}

func TestOffboardingPreviewsAndHandsOverAtomically(t *testing.T) {
	f := newOffboardingFixture(t)
	f.want("dev", "CreateToken", "{'description':'laptop'}")
	f.want("auditor", "DescribeUser", "{'name':'dev'}", "laptop", "'through':['group:pay']", "'project':'web','role':'admin'")
	preview := f.want("root", "Offboard", "{'dryRun':true,"+disableDev+"}", "'successors':['root']", "'endedTokens':1", "no other admin")
	f.wantDependents(preview, "web/m stopped dev", "private/w stopped dev", "web/w stopped dev", "private/ci active dev", "web/ci active dev")
	f.want("root", "Offboard", "{'handOver':'lead','revoke':true,"+disableDev+"}", "invalid_argument", "not an admin of private/**")
	f.wantOwned("dev", "web/m active dev", "private/w active dev", "web/w active dev", "private/ci active dev", "web/ci active dev")

	f.want("root", "Offboard", "{'handOver':'root',"+disableDev+"}", "!that stop", "robots with valid secrets")
	handed := []string{"web/m active root", "private/w active root", "web/w active root", "private/ci active root", "web/ci active root"}
	f.wantOwned("root", handed...)
	f.wantOwned("dev", handed...) // dev still knows the secrets, and chose the targets
	f.want("lead", "ListProjectMembers", "{'project':'web'}", "'disabled':['user:dev']")
	if events := f.eventsOf(metav1.Action_ACTION_HAND_OVER_OBJECT); len(events) != len(handed) {
		t.Errorf("got the events %q", events)
	}
	f.want("root", "Offboard", "{'subject':'user:dev','revoke':true}")
	f.wantOwned("root", handed[:3]...)
}

func TestOffboardingRevocationOutlastsANewMembership(t *testing.T) {
	f := newOffboardingFixture(t)
	f.want("lead", "RotateRobot", "{'name':'web/ci','overlap':'3600s'}")
	f.wantDependents(f.want("lead", "Offboard", "{'revoke':true,"+removeDev+"}"), "web/m stopped dev", "web/w stopped dev", "web/ci revoked dev")
	f.want("lead", "SetProjectMember", member("web", "user:dev", "admin"))
	f.wantOwned("dev", "web/m stopped dev", "private/w active dev", "web/w stopped dev", "private/ci active dev")
	f.want("lead", "Offboard", "{'subject':'user:dev','handOver':'lead'}", "!private")
	f.wantOwned("lead", "web/m active lead", "web/w active lead", "web/ci active lead")
}

func TestOffboardingListsWhatARobotHasHandedOver(t *testing.T) {
	f := newOffboardingFixture(t)
	f.ids["ci"] = policy.Identity{Subject: "robot:web/ci"}
	f.createWebhook("ci", "web/other")
	f.want("dev", "Offboard", "{'subject':'robot:web/ci','handOver':'root'}")
	f.want("root", "Offboard", "{'revoke':true,"+disableDev+"}", "may have chosen: web/other (user:root)")
}

func TestOffboardingRevokesTrustMappings(t *testing.T) {
	f := newAccessFixture(t)
	f.want("lead", "ApplyPolicy",
		"{'sections':['robots'],'policy':{'robots':[{'name':'ci','trust':[{'issuer':'ci','claims':[{'name':'owner_id','values':['7']}]}]}]}}")
	f.mustCommand("lead", `put_remote {remote {name: "pay/r" url: "https://r.test" user: "lead" sealed: "x"}}`)
	f.wantDependents(f.want("lead", "Offboard", "{'subject':'user:lead','revoke':true}"), "ci revoked lead", "pay/r revoked lead")
	f.want("root", "ListRobots", "", "'name':'hidden'", "!issuers", "!retired")
}

func TestOffboardingWidensNoPermissions(t *testing.T) {
	f := newOffboardingFixture(t)
	f.want("lead", "SetProjectMember", member("web", "user:typo", "admin"))
	f.want("lead", "SetProjectMember", member("web", "user:clerk", "admin"))
	f.want("root", "DisableSubject", "{'subject':'user:clerk'}")
	for _, successor := range []string{"auditor", "typo", "absent", "clerk"} {
		f.want("lead", "Offboard", "{'handOver':'"+successor+"',"+removeDev+"}", "invalid_argument", "is not an admin of web/** who can log in")
	}
	f.want("lead", "Offboard", "{'dryRun':true,"+removeDev+"}", "'successors':['lead','root']", "!private")

	f.mustCommand("root", `put_remote {remote {name: "dr" url: "https://r.test"}}`)
	f.mustCommand("root", `create_mirror {name: "web/dr" rule {repositories: "web/**" remote: "dr" remote_repositories: "web/**"}}`)
	for _, c := range []struct{ who, successor, kind, name, creator, want string }{
		{"lead", "user:auditor", "WEBHOOK", "web/w", "dev", "not an admin"},
		{"lead", "robot:web/ci", "WEBHOOK", "web/w", "dev", "not an admin"},
		{"lead", "user:root", "WEBHOOK", "private/w", "dev", "not found"},
		{"lead", "user:root", "WEBHOOK", "web/w", "clerk", "changed at the same time"},
		{"lead", "", "MIRROR", "web/dr", "root", "not found"},
		{"root", "user:lead", "MIRROR", "web/dr", "root", "not an admin of **"},
	} {
		const text = `hand_over {successor: %q automations {kind: OBJECT_KIND_%s name: %q creator: "user:%s"}}`
		if err := f.command(c.who, fmt.Sprintf(text, c.successor, c.kind, c.name, c.creator)); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%v: got %v", c, err)
		}
	}

	f.want("dev", "Offboard", "{'handOver':'root',"+removeDev+"}")
	err := f.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		hook, _ := v.Webhooks().Named("web/w")
		rights, err := v.Webhooks().Rights(hook)
		if !rights.Allows(policy.Pull, "web/app") || rights.Allows(policy.Pull, "hidden/app") {
			t.Error("the webhook must use root's permissions only within its project")
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestOffboardingWarningsCoverEveryLossOfPermissions(t *testing.T) {
	byGroup := func(f *accessFixture) {
		f.want("root", "SetProjectMember", member("web", "group:pay", "admin"))
		f.want("root", "RemoveProjectMember", "{'project':'web','subject':'user:dev'}", "!that stop", "still has access")
	}
	byRobot := func(f *accessFixture) {
		f.ids["ci"] = policy.Identity{Subject: "robot:web/ci"}
		f.want("dev", "SetProjectMember", member("private", "robot:web/ci", "admin"))
		f.want("dev", "RemoveWebhook", "{'name':'web/w'}")
		f.createWebhook("ci", "web/w")
	}
	alsoElsewhere := func(f *accessFixture) { byRobot(f); f.createWebhook("ci", "private/other") }
	for name, c := range map[string]struct {
		prepare           func(*accessFixture)
		who, method, body string
		want              []string
	}{
		"disable":       {nil, "root", "DisableSubject", "{'subject':'user:dev'}", []string{"web/m (user:dev)", "web/w (user:dev)", "web/ci"}},
		"remove":        {nil, "lead", "RemoveProjectMember", "{'project':'web','subject':'user:dev'}", []string{stopsHook, "web/ci", "!private"}},
		"lower":         {nil, "lead", "SetProjectMember", member("web", "user:dev", "viewer"), []string{stopsHook, "web/ci", "!private"}},
		"keep":          {nil, "lead", "SetProjectMember", member("web", "user:dev", "admin"), []string{"!warnings"}},
		"apply":         {nil, "root", "ApplyObjects", "{'takeOver':true,'dryRun':true,'objects':[" + memberObject("web/user:dev", "viewer") + "]}", []string{stopsHook}},
		"remove group":  {byGroup, "lead", "RemoveProjectMember", "{'project':'web','subject':'group:pay'}", []string{stopsHook, "web/ci"}},
		"leave group":   {byGroup, "root", "ApplyPolicy", "{'sections':['groups'],'dryRun':true,'policy':{'groups':[{'name':'pay'}]}}", []string{stopsHook}},
		"disable robot": {alsoElsewhere, "lead", "DisableSubject", "{'subject':'robot:web/ci'}", []string{stopsHook, "!private"}},
		"lower robot":   {byRobot, "root", "SetProjectRobot", "{'project':'web','robot':{'name':'ci','role':'viewer'}}", []string{stopsHook}},
		"delete robot":  {byRobot, "root", "RemoveRobot", "{'name':'web/ci'}", []string{stopsHook}},
		"project":       {alsoElsewhere, "root", "DeleteProject", "{'project':'web'}", []string{"running): private/other (robot:web/ci)'"}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newOffboardingFixture(t)
			if c.prepare != nil {
				c.prepare(f)
			}
			f.want(c.who, c.method, c.body, c.want...)
		})
	}
}

func TestOffboardingExternalUsers(t *testing.T) {
	for _, source := range []string{"ldap", "sso"} {
		f := newOffboardingFixture(t)
		logIn := `note_account {subject: "user:eve" account {source: "` + source + `" id: "1" groups: "sre"}}`
		f.mustCommand("nameless", logIn)
		f.want("root", "SetProjectMember", member("web", "group:sre", "admin"))
		f.want("root", "SetProjectMember", member("private", "user:eve", "viewer"))
		f.want("lead", "Offboard", "{'handOver':'eve','revoke':true,"+removeDev+"}")
		f.wantOwned("eve", "web/m active eve", "web/w active eve")

		f.want("root", "ForgetUser", "{'subject':'user:eve'}", stopsHook, "the next user of this name gets its roles", "project private")
		f.mustCommand("nameless", logIn)
		f.wantOwned("eve", "web/m stopped eve", "web/w stopped eve")
		f.wantAccess("user:eve", "pull", "private/app", allowed)
		f.want("root", "Offboard", "{'subject':'user:eve','action':'OFFBOARD_ACTION_DELETE','removeRoles':true}")
		f.mustCommand("nameless", logIn)
		f.wantAccess("user:eve", "pull", "private/app", notAllowed)
	}
}

func TestOffboardingAUserWhoLeftTheHtpasswdFile(t *testing.T) {
	f := newOffboardingFixture(t)
	const deletion = "{'subject':'user:dev','action':'OFFBOARD_ACTION_DELETE','removeRoles':true}"
	f.want("root", "Offboard", deletion, "not_found", "remove the line")
	f.serve(func(c *Config) { c.Users = func() []string { return without(fixtureUsers(), []string{"dev"}) } })
	f.want("root", "DescribeUser", "{'name':'dev'}", "the htpasswd file lacks dev")
	f.want("root", "Offboard", deletion, "project private, project web, group pay")
	f.serve(func(*Config) {})
	f.want("root", "DescribeUser", "{'name':'dev'}", "!'roles'", "!'groups'", "user:dev was removed")
}

func TestOffboardingRejectsBadRequests(t *testing.T) {
	f := newOffboardingFixture(t)
	for _, body := range []string{
		"", "'subject':'dev'", "'subject':'user:dev','action':9", "'subject':'user:dev','project':'a/b'",
		"'subject':'user:dev','action':'OFFBOARD_ACTION_REMOVE_MEMBER'", "'subject':'robot:ci','action':'OFFBOARD_ACTION_DISABLE'",
		"'project':'web'," + disableDev, "'removeRoles':true," + disableDev, "'handOver':'dev'," + disableDev,
		"'handOver':'" + strings.Repeat("x", 5000) + "'," + disableDev,
	} {
		f.want("root", "Offboard", "{"+body+"}", "invalid_argument")
	}
	f.want("root", "DescribeUser", "{'name':'Dev'}", "not_found", "there is user:dev")
}

func TestOffboardingWarnsBeforeTheUpgradeIsFinalized(t *testing.T) {
	f := newAccessFixture(t)
	ledger := ledgerOfVersion(t, 10).(*meta.Solo)
	if err := ledger.Configure(t.Context(), meta.DefaultSettings()); err != nil {
		t.Fatal(err)
	}
	f.serve(func(c *Config) { c.Ledger = ledger })
	f.want("socket", "ApplyPolicy", rulesOf(fixtureRules, "{'name':'web','who':['user:dev'],'role':'admin','repositories':['web/**']}"))
	f.createWebhook("dev", "web/w")
	f.want("root", "Offboard", "{'handOver':'root',"+disableDev+"}", "failed_precondition", "finalize")
	f.want("root", "DisableSubject", "{'subject':'user:dev'}", stopsHook)
}

func TestOffboardingNamesALinkWhoseIssuerWasNotRecorded(t *testing.T) {
	f := newAccessFixture(t)
	ledger := ledgerOfVersion(t, 11).(*meta.Solo)
	if err := ledger.Configure(t.Context(), meta.DefaultSettings()); err != nil {
		t.Fatal(err)
	}
	f.serve(func(c *Config) { c.Ledger = ledger })
	f.want("socket", "ApplyPolicy", rulesOf(fixtureRules))
	f.want("socket", "CreateUser", "{'name':'new'}")
	f.want("root", "Offboard", "{'revoke':true,"+disableDev+"}", "'kind':'link','name':'new'", "may have seen")
}
