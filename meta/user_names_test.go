package meta

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func ldapLogin(name, id string) string {
	return fmt.Sprintf(`note_account {subject: "user:%s" account {source: "ldap" id: %q groups: "leads"}}`, name, id)
}

// newDirectoryStory has the LDAP user ann, who is an admin of a/** through a group.
func newDirectoryStory(t *testing.T) *storyRunner {
	s := newStoryRunner(t)
	s.accept("init version=12\nterm n=1\n%s", ldapLogin("ann", "1")+`
		create_project {project: "a"}
		set_project_member {project: "a" subject: "group:leads" role: "admin"}
		set_project_robot {project: "a" robot {name: "ci" role: "developer"}}
		put_remote {remote {name: "a/r" url: "https://b.test"}}`)
	return s
}

// as applies a command as a user, with the login of the user's account if there is one.
func (s *storyRunner) as(name, line string) {
	s.t.Helper()
	subject := policy.KindUser + name
	account, c := s.view().Access().Account(subject), s.command(line)
	c.Envelope.Actor = &metav1.Actor{Name: subject, Subject: subject, Source: account.GetSource(), Issued: account.GetCreated().GetIndex()}
	c.Envelope.Actor.Method = policy.SourceLDAP
	if user := s.view().Access().User(subject); user != nil {
		c.Envelope.Actor.Method, c.Envelope.Actor.Issued = policy.MethodLocal, user.GetGeneration()
	}
	s.accepted(c)
}

const (
	createHook   = `create_webhook {webhook {name: "a/w" repositories: "a/**"}}`
	createMirror = `create_mirror {name: "a/m" rule {repositories: "a/**" remote: "a/r" remote_repositories: "a/**" events: true}}`
	issueToRobot = `issue_secret {subject: "robot:a/ci" secret {sha256: "0123456789abcdef0123456789abcdef"}}`
)

// wantCreator checks that the mirror and the webhook run as a subject.
func (s *storyRunner) wantCreator(subject string) {
	s.t.Helper()
	v := s.view()
	all, err := v.Automations("")
	if len(all) != 2 || err != nil {
		s.t.Fatalf("got %d objects (%v), want 2", len(all), err)
	}
	for _, x := range all {
		if err := v.Access().CheckCreator(x); err != nil || x.Creator.GetSubject() != subject {
			s.t.Errorf("%s runs as %s (%v), want %s", x.Name, x.Creator.GetSubject(), err, subject)
		}
	}
}

func TestNameIsReservedWhileAnythingDependsOnIt(t *testing.T) {
	for name, line := range map[string]string{
		"member":       `set_project_member {project: "a" subject: "user:ann" role: "viewer"}`,
		"exemption":    `set_project_protection {project: "a" protection {name: "p" repositories: "a/**" tags: "v*" move: "user:ann"}}`,
		"webhook":      createHook,
		"mirror":       createMirror,
		"robot secret": issueToRobot,
		"token":        `issue_secret {subject: "user:ann" secret {sha256: "0123456789abcdef0123456789abcdef"}}`,
	} {
		t.Run(name, func(t *testing.T) {
			s := newDirectoryStory(t)
			s.accept("%s", ldapLogin("ann", "2")) // nothing depends on the name yet
			s.as("ann", line)
			s.reject("unauthenticated", ldapLogin("ann", "3"))
			s.accept(`forget_account {subject: "user:ann"}`+"\n"+`remove_roles {subject: "user:ann"}`+"\n%s", ldapLogin("ann", "3"))
			if s.view().Access().NameReserved("user:ann", 0) {
				t.Error("the new user has inherited something")
			}
		})
	}
}

func TestConfirmedAccountKeepsItsObjects(t *testing.T) {
	s := newDirectoryStory(t)
	s.as("ann", createHook)
	s.as("ann", createMirror)
	s.accept("%s", ldapLogin("ben", "2"))
	const confirm = `confirm_accounts {accounts {subject: "user:ann" account {source: %q id: %q groups: "leads"}}}`
	s.reject("conflict", fmt.Sprintf(confirm, "ldap", "2"))
	s.reject("invalid", fmt.Sprintf(confirm, "ldap", ""))
	s.reject("unknown", fmt.Sprintf(confirm, "corp", "3"))
	s.accept(confirm, "ldap", "3")
	s.wantCreator("user:ann")
	s.reject("unauthenticated", ldapLogin("ann", "1"))
	s.accept("%s", ldapLogin("anna", "3"))
	s.wantCreator("user:anna")
}

func TestEverythingFollowsARenamedUser(t *testing.T) {
	s := newDirectoryStory(t)
	s.accept(`rule name=r who=user:ann,user:anna role=viewer repos=b/**
		protect name=p repos=b/** tags=v* move=user:ann
		create_personal_project {subject: "user:ann" names: "ann"}
		set_project_member {project: "ann" subject: "user:anna" role: "viewer"}
		set_project_protection {project: "a" protection {name: "p" repositories: "a/**" tags: "v*" delete: "user:ann"}}`)
	s.as("ann", createHook)
	s.as("ann", createMirror)
	s.accept("%s", ldapLogin("anna", "1"))

	s.wantCreator("user:anna")
	access := s.view().Access()
	rules, project := access.Rules(), access.Rules().Project("ann")
	personal, _ := access.PersonalProject("user:anna")
	got := slices.Concat([]string{personal, project.GetCreator()}, rules.ProjectAdmins("ann"), rules.ProjectsNaming("user:anna"),
		rules.Policy().GetProtections()[0].GetMove(), rules.Matching("b/x")[len(rules.Matching("b/x"))-1].GetWho())
	if want := []string{"ann", "user:anna", "user:anna", "a", "ann", "user:anna", "user:anna"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if rules.Names("user:ann") || access.RenamedTo("user:ann") != "user:anna" {
		t.Error("the former name has roles, or is not reserved")
	}
	s.reject("unauthenticated", ldapLogin("ann", "2"))
	s.reject("conflict", `create_user {subject: "user:ann" link {sha256: "0123456789abcdef0123456789abcdef"}}`)
	s.accept("%s", ldapLogin("ann", "1"))
	s.wantCreator("user:ann")
}

func TestStampsFollowAUserOnlyWithinThePeriodOfTheName(t *testing.T) {
	s := newDirectoryStory(t)
	stampOfAnn := func() *metav1.Stamp { return &metav1.Stamp{Actor: "user:ann", Index: s.view().Index() + 1} }
	first := stampOfAnn()
	s.accept("%s\n%s\n%s", ldapLogin("bea", "1"), ldapLogin("cat", "1"), ldapLogin("ann", "2"))
	second := stampOfAnn()
	s.accept(`forget_account {subject: "user:ann"}` + "\n" + `remove_roles {subject: "user:ann"}`)
	if got := s.view().Access().ActorNow(second); got != "user:ann" {
		t.Errorf("a deleted user's objects belong to %s, want the unused name", got)
	}
	s.accept("%s\n%s", ldapLogin("ann", "3"), ldapLogin("bea", "4"))
	access := s.view().Access()
	got := []string{access.ActorNow(first), access.ActorNow(second), access.ActorNow(stampOfAnn())}
	if want := []string{"user:cat", "user:ann (deleted)", "user:ann"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestRestoredObjectsFollowAUserWhoWasRenamedLater(t *testing.T) {
	s := newDirectoryStory(t)
	s.as("ann", createHook)
	s.as("ann", createMirror)
	backup, second := s.backup(), s.backup()
	s.accept("%s\n%s", ldapLogin("anna", "1"), ldapLogin("ann", "2"))
	s.restoredFrom(backup, s.backup()).wantCreator("user:anna")

	s.accept(`hand_over {revoked_subject: "user:anna" revoked_repositories: "**"}`+"\n%s", ldapLogin("annie", "1"))
	all, err := s.restoredFrom(second, s.backup()).view().Automations("")
	if err != nil || slices.ContainsFunc(all, func(x Automation) bool { return !x.Creator.GetGone() }) {
		t.Errorf("got %v (%v), want objects that stay revoked", all, err)
	}
}

func oidcLogin(name, id string) string {
	return fmt.Sprintf(`note_account {subject: "user:%s" account {source: "corp" id: %q}}`, name, id)
}

func TestOIDCRenameTakesNothingThatWasAssignedToTheName(t *testing.T) {
	s := newDirectoryStory(t)
	s.accept("%s\n%s\n%s", oidcLogin("eve", "1"), oidcLogin("awaited", "2"),
		`confirm_accounts {accounts {subject: "user:awaited" account {source: "corp"}}}
		set_project_member {project: "a" subject: "user:eve" role: "viewer"}
		set_project_member {project: "a" subject: "user:boss" role: "admin"}`)
	s.reject("unauthenticated", oidcLogin("boss", "1"))
	s.reject("unauthenticated", oidcLogin("awaited", "1"))

	// An outdated file does not keep a user from returning to the former name.
	s.accept("%s\n%s\n%s", oidcLogin("eva", "1"), `set_project_member {project: "a" subject: "user:eve" role: "viewer"}`, oidcLogin("eve", "1"))
	s.accept(`move_users {moves {subject: "user:eve" new_subject: "user:boss" account {source: "corp" id: "1"}}}`)
	s.accept("%s", oidcLogin("boss", "1"))
}

func TestAccountAwaitsItsLoginForALimitedTime(t *testing.T) {
	const confirm = `confirm_accounts {accounts {subject: "user:%s" account {source: "corp"}}}`
	const limit = AwaitLoginDays * 24 * hour
	s := newDirectoryStory(t)
	s.accept("%s\n"+confirm, oidcLogin("eve", "1"), "eve")
	s.accept(`move_users {moves {subject: "user:ann" new_subject: "user:ann" account {source: "corp"}}}`)
	s.clock += limit + hour
	for _, name := range []string{"eve", "ann"} {
		s.reject("unauthenticated", oidcLogin(name, name))
		s.accept(confirm, name)
	}
	s.clock += limit - hour
	s.accept("%s\n%s", oidcLogin("eve", "eve"), oidcLogin("ann", "ann"))
}

func TestRestoreGivesTheNextUserOfANameNoObjects(t *testing.T) {
	for name, end := range map[string]string{
		"deleted":  `forget_account {subject: "user:ann"}`,
		"replaced": `remove_webhook {name: "a/w"}`,
		"expired":  `remove_webhook {name: "a/w"}` + "\n" + `forget_account {subject: "user:ann" seen: 3}`,
		"renamed":  ldapLogin("anna", "1") + "\n" + `forget_account {subject: "user:anna"}`,
	} {
		t.Run(name, func(t *testing.T) {
			s := newDirectoryStory(t)
			s.as("ann", createHook)
			backup := s.backup()
			s.accept("%s\n%s\n%s", end, ldapLogin("ann", "2"), ldapLogin("anna", "2"))
			access := s.restoredFrom(backup, s.backup()).view().Access()
			x, found := access.Automation(metav1.ObjectKind_OBJECT_KIND_WEBHOOK, "a/w")
			if !found || access.CheckCreator(x) == nil {
				t.Errorf("got the creator %v, want a stopped webhook", x.Creator)
			}
		})
	}
}

func TestRestoreAppliesRevocationsToThePersonAndNotTheName(t *testing.T) {
	const revoke = `hand_over {revoked_subject: "user:ann" revoked_repositories: "**"}`
	for _, revoked := range []bool{false, true} {
		s := newDirectoryStory(t)
		s.as("ann", createHook)
		backup := s.backup()
		if revoked {
			s.accept(revoke)
		}
		s.accept("%s\n%s\n%s\n%s", ldapLogin("anna", "1"), `remove_roles {subject: "user:ann"}`, ldapLogin("ann", "2"), revoke)
		access := s.restoredFrom(backup, s.backup()).view().Access()
		x, _ := access.Automation(metav1.ObjectKind_OBJECT_KIND_WEBHOOK, "a/w")
		if err := access.CheckCreator(x); (err != nil) != revoked || x.Creator.GetSubject() != "user:anna" {
			t.Errorf("revoked before the rename: %t: got the creator %v (%v)", revoked, x.Creator, err)
		}
	}
}

func TestDeletionFreesTheNameOfAFormerHtpasswdUser(t *testing.T) {
	const grant = `set_project_member {project: "a" subject: "user:ben" role: "viewer"}`
	s := newDirectoryStory(t)
	s.accept("%s\n%s", grant, `disable_subject {subject: "user:ben" disabled: true}
		note_password {subject: "user:ben" id: "line" removed: true}
		disable_subject {subject: "user:ben"}`)
	s.reject("unauthenticated", ldapLogin("ben", "2"))
	s.reject("unauthenticated", oidcLogin("ben", "2"))
	s.accept("%s\n%s\n%s", `remove_roles {subject: "user:ben"}`, grant, ldapLogin("ben", "2"))
}
