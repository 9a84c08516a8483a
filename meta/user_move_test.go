package meta

import (
	"fmt"
	"testing"
)

// newLocalStory has the local user lea, who runs a mirror and a webhook.
func newLocalStory(t *testing.T) *storyRunner {
	s := newDirectoryStory(t)
	s.accept(`create_user {subject: "user:lea" password {scheme: "s" sealed: "p"}}
		set_project_member {project: "a" subject: "user:lea" role: "admin"}`)
	s.as("lea", createHook)
	s.as("lea", createMirror)
	s.as("lea", `issue_secret {subject: "user:lea" secret {sha256: "0123456789abcdef0123456789abcdef"}}`)
	return s
}

func TestMovedUserKeepsObjectsAlsoAfterARestore(t *testing.T) {
	for name, c := range map[string]struct{ to, login string }{
		"to LDAP":       {"user:lea", `account {source: "ldap" id: "2"}`},
		"to an address": {"user:lea@corp", `account {source: "corp"}`},
		"local rename":  {"user:leah", `local: true password {old: "p" sealed: "q"}`},
		"merge":         {"user:ann", `merge: true`},
	} {
		t.Run(name, func(t *testing.T) {
			s := newLocalStory(t)
			backup := s.backup()
			s.accept(`move_users {moves {subject: "user:lea" new_subject: %q %s}}`, c.to, c.login)
			s.wantCreator(c.to)
			s.restoredFrom(backup, s.backup()).wantCreator(c.to)
			access := s.view().Access()
			if access.User("user:lea") != nil || !access.IgnoresHtpasswd("user:lea") || len(access.SubjectsWithSecrets("", 1)) > 0 {
				t.Error("a former login remains")
			}
		})
	}
}

func TestMoveTakesOverNoOtherUser(t *testing.T) {
	s := newLocalStory(t)
	s.accept(`set_project_member {project: "a" subject: "user:ann" role: "viewer"}
		%s
		disable_subject {subject: "user:off" disabled: true}
		rule name=root who=user:boss role=admin repos=**`, ldapLogin("anna", "1"))
	for move, kind := range map[string]string{
		`new_subject: "user:anna" account {source: "corp"}`:                     "conflict",
		`new_subject: "user:ann" account {source: "corp"}`:                      "conflict",
		`new_subject: "user:lea" account {source: "ldap" id: "1"}`:              "conflict",
		`new_subject: "user:new" local: true password {old: "x" sealed: "q"}`:   "conflict",
		`new_subject: "user:off" account {source: "corp"}`:                      "precondition",
		`new_subject: "user:anna"`:                                              "invalid",
		`new_subject: "robot:a/ci" merge: true`:                                 "invalid",
		`new_subject: "user:b"} moves {subject: "user:b" new_subject: "user:c"`: "invalid",
	} {
		s.reject(kind, `move_users {moves {subject: "user:lea" `+move+`}}`)
	}
	s.reject("denied", `move_users as=user:boss {moves {subject: "user:boss" new_subject: "user:boss" account {source: "corp"}}}`)
	s.wantCreator("user:lea")
}

func TestBulkMoveDoesNotScanTheObjectsForEachUser(t *testing.T) {
	const users, webhooks = 30, 10
	s := newLocalStory(t)
	moves := `moves {subject: "user:lea" new_subject: "user:ann" merge: true}`
	for i := range users {
		s.accept(`create_user {subject: "user:u%d" password {scheme: "s" sealed: "p"}}`, i)
		moves += fmt.Sprintf(` moves {subject: "user:u%d" new_subject: "user:v%[1]d" local: true password {old: "p" sealed: "q"}}`, i)
	}
	command := s.command("move_users {" + moves + "}")
	rowsRead := func() (n int) {
		tx, _, _ := s.view().try(nil)
		tx.src, tx.env = countedSource{rowSource: tx.src, rows: &n}, command.GetEnvelope()
		if _, err := tx.execute(command); err != nil {
			t.Fatal(err)
		}
		if creator := tx.webhook("a/w").GetMaker(); creator.GetSubject() != "user:ann" || creator.GetGone() {
			t.Errorf("got the creator %v, want user:ann", creator)
		}
		return n
	}
	before := rowsRead()
	for i := range webhooks {
		s.as("ann", fmt.Sprintf(`create_webhook {webhook {name: "a/w%d" repositories: "a/**"}}`, i))
	}
	if each := (rowsRead() - before) / webhooks; each > 4 {
		t.Errorf("each webhook was read %d times for %d users", each, users)
	}
}

func TestConfirmationAndMoveAreNoSignOn(t *testing.T) {
	s := newDirectoryStory(t)
	s.accept("%s\n%s", oidcLogin("eve", "1"), `set_project_member {project: "a" subject: "user:eve" role: "admin"}`)
	s.as("eve", createHook)
	s.as("eve", createMirror)
	s.clock += 200 * 24 * hour
	for _, line := range []string{
		`confirm_accounts {accounts {subject: "user:eve" account {source: "corp"}}}`,
		`move_users {moves {subject: "user:eve" new_subject: "user:eva" account {source: "other"}}}`,
	} {
		s.accept("%s", line)
		v := s.view()
		if all, _ := v.Automations(""); v.Access().CheckCreator(all[0]) == nil {
			t.Errorf("the mirror runs again after %s", line)
		}
	}
	s.accept(`note_uses {secrets {subject: "user:eva"}}`)
	s.wantCreator("user:eva")
}
