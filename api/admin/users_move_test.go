package admin

import (
	"context"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (listedDirectory) PrepareLocalMove(_ context.Context, m *metav1.UserMove, _ *metav1.User) error {
	m.Local = true
	return nil
}

func TestMoveOfASourceSkipsTheCallerAndUnknownNames(t *testing.T) {
	f, d := newIdentityFixture(t)
	d.ids["dev"], d.ids["root"] = "1", "2"
	f.want("root", "MoveUsers", "{'allFrom':'htpasswd','source':'other'}", "invalid_argument")
	f.want("root", "MoveUsers", "{'allFrom':'htpaswd','source':'ldap'}", "invalid_argument")
	f.want("root", "MoveUsers", "{'allFrom':'htpasswd','source':'ldap'}",
		"'dev','outcome':'changed'", "'lead','outcome':'skipped'", "your own user", "!edits")
	if f.logIn("dev", "ldap", "3") == nil {
		t.Error("another entry has taken the name")
	}
}

func TestMoveNamesTheEditsAndLostRules(t *testing.T) {
	f, _ := newIdentityFixture(t)
	f.mustLogIn("ann", "ldap", "1")
	f.mustLogIn("ann@corp", "corp", "2")
	const objects = `{'source':'git','objects':[{'name':'web/user:ann','member':{'role':'admin'}},
		{'name':'staff','accessRule':{'who':['login:ldap'],'role':'viewer','repositories':['base/**']}}]}`
	f.want("root", "ApplyObjects", objects)
	const move = "{'users':[{'name':'ann','newName':'ann@corp'}]"
	f.want("root", "MoveUsers", move+"}", "already has a user")
	f.want("root", "MoveUsers", move+",'merge':true,'source':'ldap'}", "a user from corp")
	f.want("root", "MoveUsers", move+",'merge':true}", "no longer apply: staff", "'source':'git'", "web/user:ann", "'newSubject':'user:ann@corp'")
	f.wantAccess("user:ann@corp", "push", "web/app", allowed)
	f.want("root", "MoveUsers", move+"}", "unchanged")

	f.want("root", "ApplyObjects", objects, "is now user:ann@corp")
	if f.logIn("ann", "ldap", "3") == nil {
		t.Error("another person has the roles that an unedited file has granted")
	}
	f.want("root", "MoveUsers", move+"}", "'changed'")
	f.wantAccess("user:ann", "push", "web/app", notAllowed)
}

func (listedDirectory) CheckProviderName(_, name string) error {
	if !strings.Contains(name, "@") {
		return invalid(metav1.Noun_NOUN_SECRET, "expected an address")
	}
	return nil
}

func TestMoveSkipsNamesThatTheProviderDoesNotSend(t *testing.T) {
	f, _ := newIdentityFixture(t)
	f.mustLogIn("Dev@corp", "corp", "1")
	f.want("root", "MoveUsers", "{'users':[{'name':'dev','newName':'dev@corp'}],'source':'corp'}", "skipped", "there is user:Dev@corp")
	f.want("root", "MoveUsers", "{'allFrom':'htpasswd','source':'corp'}", "expected an address", "!changed")
}

func TestMoveOfSeveralUsersSkipsThoseWhoHaveLeft(t *testing.T) {
	f, d := newIdentityFixture(t)
	for _, name := range []string{"ann", "ben", "cat"} {
		f.mustLogIn(name, "ldap", name)
	}
	f.want("root", "SetProjectMember", member("web", "user:ann", "admin"))
	f.createWebhook("ann", "web/w")
	f.mustCommand("", `note_account {subject: "user:ann" account {source: "ldap" id: "ann" absent: true}}`)
	f.mustCommand("", `note_account {subject: "user:cat" account {source: "ldap" id: "cat" absent: true}}`)
	const ann = "{'name':'ann','newName':'ann@corp'}"
	f.want("root", "MoveUsers", "{'source':'corp','users':["+ann+",{'name':'ben','newName':'ben@corp'}]}", "has left ldap, so only", "changed")
	d.ids["kate"], d.ids["anna"] = "cat", "namesake"
	f.want("root", "MoveUsers", "{'users':[{'name':'ann','newName':'anna'},{'name':'cat','newName':'kate'}]}",
		"'ann','outcome':'skipped'", "'cat','outcome':'changed'")
	f.wantOwned("ann", "web/w stopped ann")
	f.want("root", "MoveUsers", "{'source':'corp','users':["+ann+"]}", "changed", "has left ldap", "start again: web/w")
}

func TestMoveNamesTheGainedRules(t *testing.T) {
	f, _ := newIdentityFixture(t)
	f.mustLogIn("ann", "ldap", "1")
	f.want("root", "SetProjectMember", member("web", "user:unused", "viewer"))
	f.want("root", "ApplyObjects", "{'objects':[{'name':'staff','accessRule':{'who':['login:htpasswd'],'role':'viewer','repositories':['base/**']}}]}")
	for _, name := range []string{"ann", "unused"} {
		f.want("root", "MoveUsers", "{'source':'local','users':[{'name':'"+name+"'}]}", "these rules now apply: staff'")
	}
}

func TestMoveNamesTheObjectsThatStop(t *testing.T) {
	f, d := newIdentityFixture(t)
	d.ids["ann"] = "1"
	f.mustLogIn("ann", "ldap", "1")
	f.mustCommand("", `note_account {subject: "user:ann" account {source: "ldap" id: "1" groups: "leads"}}`)
	f.want("root", "SetProjectMember", member("web", "group:leads", "admin"))
	f.createWebhook("ann", "web/w")
	f.want("root", "MoveUsers", "{'source':'corp','users':[{'name':'ann','newName':'ann@corp'}]}", "with the admin role: web/w")
}

func TestDisablingRejectsTheDirectoryNameOfAMovedUser(t *testing.T) {
	f, d := newIdentityFixture(t)
	f.mustLogIn("ann", "ldap", "1")
	f.want("root", "MoveUsers", "{'source':'corp','users':[{'name':'ann','newName':'ann@corp'}]}", "changed")
	for _, name := range []string{"ann", "anna"} {
		d.ids[name] = "1"
		f.want("root", "Offboard", "{'subject':'user:"+name+"','action':'OFFBOARD_ACTION_DISABLE'}", "not_found", "disable user:ann@corp instead")
	}
}

func TestUserOfARemovedSourceRunsNoObjects(t *testing.T) {
	f, _ := newIdentityFixture(t)
	f.mustLogIn("ann", "corp", "1")
	f.want("root", "SetProjectMember", member("web", "user:ann", "admin"))
	f.createWebhook("ann", "web/w")
	f.createWebhook("dev", "web/other")
	f.serve(func(c *Config) { c.Elsewhere = fakeProviders{} })
	f.wantOwned("ann", "web/w stopped ann")
	f.want("root", "Offboard", "{'dryRun':true,"+disableDev+"}", "successors", "!'ann'")
}
