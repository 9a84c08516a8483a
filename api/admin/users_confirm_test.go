package admin

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// listedDirectory has the IDs of LDAP entries by name. The end-to-end tests use slapd.
type listedDirectory struct {
	Elsewhere
	ids map[string]string
	// reserved has the subjects of the calls of ReserveName.
	reserved map[string]bool
}

func (listedDirectory) Sources() []string { return []string{policy.SourceLDAP, "corp"} }

func (d listedDirectory) DirectoryAccount(_ context.Context, name string) (*metav1.Account, error) {
	switch d.ids[name] {
	case "":
		return nil, meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET, "is not in the directory")
	case "outage":
		return nil, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_SECRET, "is unavailable")
	}
	return &metav1.Account{Source: policy.SourceLDAP, Id: d.ids[name]}, nil
}

func (d listedDirectory) RenamedEntry(ctx context.Context, name, id string) (string, error) {
	if _, err := d.DirectoryAccount(ctx, name); meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE {
		return "", err
	}
	for other := range d.ids {
		if d.ids[other] == id && other != name {
			return other, nil
		}
	}
	return "", nil
}

func (d listedDirectory) ReserveName(_ context.Context, subject string) error {
	d.reserved[subject] = true
	return nil
}

func newIdentityFixture(t *testing.T) (*accessFixture, listedDirectory) {
	f, _ := newProjectFixture(t)
	d := listedDirectory{ids: map[string]string{}, reserved: map[string]bool{}}
	f.serve(func(c *Config) { c.Elsewhere, c.Identities = d, d })
	return f, d
}

// logIn records an external user's login, and makes the name usable as a caller.
func (f *accessFixture) logIn(name, source, id string) error {
	subject := policy.KindUser + name
	if err := f.command("", fmt.Sprintf("note_account {subject: %q account {source: %q id: %q}}", subject, source, id)); err != nil {
		return err
	}
	return f.ledger.View(f.t.Context(), meta.Read{}, func(v *meta.View) error {
		issued := v.Access().Account(subject).GetCreated().GetIndex()
		f.ids[name] = policy.Identity{Name: subject, Subject: subject, Method: source, Source: source, Issued: issued}
		return nil
	})
}

func (f *accessFixture) mustLogIn(name, source, id string) {
	f.t.Helper()
	if err := f.logIn(name, source, id); err != nil {
		f.t.Fatal(err)
	}
}

func TestConfirmationOfASourceSkipsUsersWhoHaveLeft(t *testing.T) {
	f, d := newIdentityFixture(t)
	for _, name := range []string{"ann", "ben", "cat", "dan"} {
		f.mustLogIn(name, "ldap", name)
		f.want("root", "SetProjectMember", member("web", "user:"+name, "viewer"))
	}
	f.mustCommand("", `note_account {subject: "user:dan" account {source: "ldap" id: "dan" absent: true}}`)
	var seen uint64
	_ = f.ledger.View(t.Context(), meta.Read{}, func(v *meta.View) error {
		seen = v.Access().Account("user:dan").GetChanged().GetIndex()
		return nil
	})
	f.mustCommand("", fmt.Sprintf(`forget_account {subject: "user:dan" seen: %d}`, seen))
	d.ids["ann"], d.ids["ben"], d.ids["cat"], d.ids["dan"] = "new ann", "ben", "outage", "new dan"

	f.want("root", "ConfirmUsers", "{'allFrom':'ldap'}", "unavailable")
	f.want("root", "ConfirmUsers", "{'allFrom':'other'}", "invalid_argument")
	delete(d.ids, "cat")
	f.want("root", "ConfirmUsers", "{'allFrom':'ldap','dryRun':true}", "'ann','outcome':'changed'")
	if f.logIn("ann", "ldap", "new ann") == nil {
		t.Fatal("an outage or a dry run has confirmed a user")
	}
	f.want("root", "ConfirmUsers", "{'allFrom':'ldap'}",
		"'ann','outcome':'changed'", "'ben','outcome':'unchanged'", "'cat','outcome':'skipped'", "'dan','outcome':'skipped'")
	f.mustLogIn("ann", "ldap", "new ann")
	f.want("root", "ConfirmUsers", "{'names':['dan','dev']}", "has been missing since", "'dev','outcome':'skipped'")
	f.mustLogIn("dan", "ldap", "new dan")
}

func TestConfirmedOIDCUserGetsTheIDOfTheNextLogin(t *testing.T) {
	f, _ := newIdentityFixture(t)
	f.mustLogIn("ann", "corp", "1")
	f.want("root", "ConfirmUsers", "{'names':['ann']}", "changed")
	f.want("root", "ListUsers", "{'name':'ann'}", "'awaitsLogin':true", "!loginOverdue")
	f.want("root", "ConfirmUsers", "{'names':['ann']}", "'outcome':'changed'", "within 7 days")
	if f.logIn("ann", "ldap", "2") == nil {
		t.Error("another source has taken the name")
	}
	f.mustLogIn("ann", "corp", "2")
	if f.logIn("ann", "corp", "3") == nil {
		t.Error("a second person has taken the name")
	}
}

func TestConfirmationOfASourceSkipsOverdueNames(t *testing.T) {
	const overdue = int64((meta.AwaitLoginDays + 1) * 24 * time.Hour)
	f, _ := newIdentityFixture(t)
	f.clock.Add(-overdue)
	f.mustLogIn("ann", "corp", "1")
	f.want("root", "ConfirmUsers", "{'allFrom':'corp'}", "'outcome':'changed'")
	f.clock.Add(overdue)
	f.want("root", "ConfirmUsers", "{'allFrom':'corp'}", "'outcome':'skipped'", "did not log in")
	f.want("root", "ConfirmUsers", "{'names':['ann']}", "'outcome':'changed'")
	f.mustLogIn("ann", "corp", "2")
}

func TestOffboardingFollowsThePersonAndNotTheName(t *testing.T) {
	f, _ := newIdentityFixture(t)
	f.mustLogIn("ann", "corp", "1")
	f.want("root", "SetProjectMember", member("web", "user:ann", "admin"))
	f.want("ann", "CreateRobot", "{'name':'web/ci','role':'developer'}")
	f.mustLogIn("anna", "corp", "1")
	f.wantOwned("anna", "web/ci active anna")
	f.want("root", "ListUsers", "{}", "'renamedTo':'anna'")
	f.want("root", "SetProjectMember", member("web", "user:ann", "viewer"), "is now user:anna")
	f.want("root", "Offboard", "{'subject':'user:ann','action':'OFFBOARD_ACTION_DISABLE'}", "not_found", "disable user:anna instead")

	f.want("root", "Offboard", "{'subject':'user:anna','action':'OFFBOARD_ACTION_DELETE','removeRoles':true,'handOver':'root'}")
	f.want("root", "ApplyObjects", "{'dryRun':true,'objects':[{'name':'web/user:anna','member':{'role':'admin'}}]}", "user:anna was deleted")
	f.mustLogIn("anna", "corp", "2")
	f.want("root", "Offboard", "{'subject':'user:anna','action':'OFFBOARD_ACTION_DISABLE','revoke':true}", "!web/ci")
	f.wantOwned("root", "web/ci active root")
}

func TestNameThatChangedOnlyInCaseCanBeFreed(t *testing.T) {
	f, _ := newIdentityFixture(t)
	f.mustLogIn("Ann", "corp", "1")
	f.want("root", "SetProjectMember", member("web", "user:Ann", "developer"))
	f.mustLogIn("ann", "corp", "1")
	f.want("root", "Offboard", "{'subject':'user:Ann','action':'OFFBOARD_ACTION_DELETE','removeRoles':true}")
	f.want("root", "ListUsers", "{}", "!renamedTo")
	f.wantAccess("user:ann", "push", "web/app", allowed)
}

func TestConfirmationDoesNotUnblockAnybody(t *testing.T) {
	f, d := newIdentityFixture(t)
	for name, source := range map[string]string{"ann": "corp", "ben": "ldap", "cat": "ldap"} {
		f.mustLogIn(name, source, name)
		f.mustCommand("", `disable_subject {subject: "user:`+name+`" disabled: true}`)
	}
	f.mustCommand("", `note_account {subject: "user:dan" account {source: "corp" id: "dan" absent: true}}`)
	d.ids["benny"], d.ids["ben"], d.ids["cat"] = "ben", "namesake", "rebuilt"
	f.want("root", "ConfirmUsers", "{'allFrom':'corp'}", "!changed", "is disabled", "no longer admitted")
	f.want("root", "ConfirmUsers", "{'allFrom':'ldap'}", "'ben','outcome':'skipped'", "'cat','outcome':'changed'")
	if f.logIn("anna", "corp", "ann") == nil || f.logIn("benny", "ldap", "ben") == nil || f.logIn("kate", "ldap", "rebuilt") == nil {
		t.Error("a rename has unblocked a disabled person")
	}
}

func TestConfirmationAcceptsANewHtpasswdLine(t *testing.T) {
	f, _ := newIdentityFixture(t)
	f.want("root", "SetProjectMember", member("web", "user:ann", "admin"))
	f.mustCommand("", `note_password {subject: "user:ann" id: "line" removed: true}`)
	f.want("root", "ConfirmUsers", "{'names':['ann']}", "'changed'")
	f.want("root", "ConfirmUsers", "{'names':['ann']}", "skipped")
}
