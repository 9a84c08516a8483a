package admin

import (
	"fmt"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

func TestDisablingFindsAUserWhoHasNotLoggedInSinceARename(t *testing.T) {
	const disable = "{'subject':'user:anna','action':'OFFBOARD_ACTION_DISABLE','revoke':true}"
	f, d := newIdentityFixture(t)
	f.mustLogIn("ann", "ldap", "1")
	f.want("root", "SetProjectMember", member("web", "user:ann", "admin"))
	f.want("ann", "CreateRobot", "{'name':'web/ci','role':'developer'}")
	f.mustCommand("", `note_account {subject: "user:ann" account {source: "ldap" id: "1" absent: true}}`)
	f.want("root", "Offboard", disable, "gone from ldap: user:ann")
	d.ids["anna"] = "1"
	f.want("root", "Offboard", disable, "applies to user:ann,", "'state':'revoked'")
}

func TestOffboardingReportsEditedAndOldTrustMappings(t *testing.T) {
	const apply = "{'sections':['robots'],'policy':{'robots':[{'name':'ci','trust':[{'issuer':'ci','claims':[{'name':'owner_id','values':[%s]}]}]}%s]}}"
	const disable = "{'subject':'user:lead','action':'OFFBOARD_ACTION_DISABLE','dryRun':true}"
	f := newAccessFixture(t)
	f.want("lead", "ApplyPolicy", fmt.Sprintf(apply, "'7','8','9'", ""))
	f.want("root", "ApplyPolicy", fmt.Sprintf(apply, "'7','8'", ",{'name':'hidden'}"))
	f.want("root", "ApplyPolicy", fmt.Sprintf(apply, "'7'", ",{'name':'hidden'}"))
	f.wantDependents(f.want("root", "Offboard", "{'subject':'user:lead','revoke':true}"), "ci active root")
	f.want("root", "Offboard", disable, "!no longer known")
	for i := range 1000 {
		f.want("root", "ApplyPolicy", fmt.Sprintf(apply, "'7'", fmt.Sprintf(",{'name':'hidden','description':'%d'}", i)))
	}
	f.want("root", "Offboard", disable, "no longer known")
}

func TestOffboardingListsWhatTheUsersRobotsHaveCreated(t *testing.T) {
	f, _ := newProjectFixture(t)
	create := func(caller, name string) {
		f.want(caller, "CreateRobot", "{'name':'web/"+name+"','role':'admin'}")
		f.ids[name] = policy.Identity{Name: "robot:web/" + name, Subject: "robot:web/" + name, Method: "robot"}
	}
	create("dev", "c")
	create("c", "b")
	create("b", "a")
	f.mustCommand("a", `put_remote {remote {name: "web/r" url: "https://r.test" user: "u" sealed: "x"}}`)
	f.want("root", "Offboard", "{'revoke':true,"+disableDev+"}")
	f.want("root", "RotateRobot", "{'name':'web/c'}")
	create("c", "later")
	f.wantOwned("dev", "web/a active robot:web/b", "web/b active robot:web/c", "web/r active robot:web/a")
}

func TestOffboardingSparesTheSecretsOfAnEarlierHtpasswdUser(t *testing.T) {
	f, _ := newProjectFixture(t)
	f.want("dev", "CreateRobot", "{'name':'web/ci','role':'viewer'}")
	f.mustCommand("", `remove_roles {subject: "user:dev"}`)
	f.want("root", "Offboard", "{'revoke':true,"+disableDev+"}", "!web/ci")
}

func TestDeletedUserStaysDisabledForTheDirectory(t *testing.T) {
	f, _ := newIdentityFixture(t)
	f.mustCommand("", `create_user {subject: "user:ann" password {scheme: "s" sealed: "p"}}`)
	f.mustCommand("", `disable_subject {subject: "user:ann" disabled: true}`)
	f.want("root", "Offboard", "{'subject':'user:ann','action':'OFFBOARD_ACTION_DELETE'}", "stays disabled")
	f.want("root", "ListUsers", "{'name':'ann'}", "'disabled':true")
}

func TestTokenThatOutlastsSingleSignOnHasAWarning(t *testing.T) {
	f, _ := newIdentityFixture(t)
	f.mustLogIn("ann", "corp", "1")
	f.want("socket", "CreateToken", "{'user':'ann'}", "if its user leaves corp")
}

func TestFormerNameWithoutRolesIsRejected(t *testing.T) {
	const disable = "{'subject':'user:ann','action':'OFFBOARD_ACTION_DISABLE','revoke':true}"
	f, d := newIdentityFixture(t)
	f.mustLogIn("ann", "ldap", "1")
	f.mustLogIn("anna", "ldap", "1")
	f.want("root", "Offboard", disable, "not_found", "disable user:anna instead")
	f.want("root", "Offboard", "{'subject':'user:ann','handOver':'root'}", "not_found", "belong to user:anna")
	d.ids["ann"] = "2"
	f.want("root", "Offboard", disable, "is now user:anna")
	if !d.reserved["user:ann"] {
		t.Error("the entry of a user who has not logged in was not recorded")
	}
}

func TestAllCommandsFindAUserByTheNewName(t *testing.T) {
	f, d := newIdentityFixture(t)
	f.mustLogIn("ann", "ldap", "1")
	d.ids["anna"] = "1"
	f.want("root", "DisableSubject", "{'subject':'user:anna'}", "applies to user:ann,")
	f.want("auditor", "DescribeUser", "{'name':'anna'}", "'name':'ann'", "'disabled':true")
	f.want("root", "DisableSubject", "{'subject':'user:anna','enable':true}", "applies to user:ann,")
	f.want("auditor", "DescribeUser", "{'name':'ann'}", "!'disabled':true")
	f.want("dev", "Offboard", "{'subject':'user:anna'}", "!applies to")
	f.want("root", "Offboard", "{'subject':'user:anna','action':'OFFBOARD_ACTION_DELETE'}", "applies to user:ann,")
	f.want("auditor", "DescribeUser", "{'name':'ann'}", "not_found")
}

func TestFreeingANameDeletesNoRenamedUser(t *testing.T) {
	const free = "{'subject':'user:ann','action':'OFFBOARD_ACTION_DELETE','removeRoles':true"
	f, d := newIdentityFixture(t)
	f.mustLogIn("ann", "ldap", "1")
	f.mustLogIn("ben", "ldap", "2")
	f.want("root", "SetProjectMember", member("web", "user:ann", "developer"))
	d.ids["ann"] = "outage"
	f.want("root", "Offboard", free+",'dryRun':true}", "was not checked")
	d.ids["anna"], d.ids["ann"] = "1", "2"
	f.want("root", "Offboard", free+"}", "failed_precondition", "`pontoon user move ann anna`")
	f.want("root", "MoveUsers", "{'users':[{'name':'ann','newName':'anna'}]}", "changed")
	f.want("root", "Offboard", free+"}", "!user:ben")
	f.wantAccess("user:anna", "push", "web/app", allowed)
	f.mustLogIn("ann", "ldap", "2")
}

func TestSecretsOfADeletedUserCanBeRevoked(t *testing.T) {
	for _, action := range []string{"DISABLE", "DELETE"} {
		f, _ := newProjectFixture(t)
		f.mustLogIn("ann", "corp", "1")
		f.want("root", "SetProjectMember", member("web", "user:ann", "admin"))
		f.want("ann", "CreateRobot", "{'name':'web/ci','role':'developer'}")
		f.want("root", "Offboard", "{'subject':'user:ann','action':'OFFBOARD_ACTION_DELETE','removeRoles':true}")
		f.want("root", "Offboard", "{'subject':'user:ann','action':'OFFBOARD_ACTION_"+action+"','revoke':true}", "'state':'revoked'")
	}
}
