package auth

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestMoveEndsTheFormerLogin(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, w *fakeProviders) {
		d.wantPull(as("dan", "d"), "yes")
		l.do("move_users {moves {subject: 'user:dan' new_subject: 'user:dan@corp' account {source: 'corp'}}}")
		w.people["danny"] = Person{"danny", "d", []string{"dev"}}
		d.wantPull(as("dan", "d"), "moved its user to user:dan@corp")
		d.wantPull(as("danny", "d"), "moved its user to user:dan@corp")
		l.do("move_users {moves {subject: 'user:dan@corp' new_subject: 'user:dan' account {source: 'ldap' id: 'd' groups: 'dev'}}}")
		d.wantPull(as("dan", "d"), "yes")
	})
}

func TestAwaitedUserGetsNoSecondAccountInAnotherCase(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		gil := &Person{"Gil@corp", "1", []string{"dev"}}
		l.do("move_users {moves {subject: 'user:ann' in_htpasswd: true new_subject: 'user:gil@corp' account {source: 'corp'}}}")
		d.expect(d.exchange(idToken("", gil)), "expected as user:gil@corp")
		l.do("move_users {moves {subject: 'user:gil@corp' new_subject: 'user:Gil@corp' account {source: 'corp'}}}")
		d.wantPull(d.exchange(idToken("", gil)), "yes")
	})
}

func TestProviderNamesAreAddresses(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, _ *fakeProviders) {
		for name, want := range map[string]string{"ann.lee": "addresses", "ann@corp": "addresses", "ann@corp.test": "nil"} {
			d.expect(d.CheckProviderName("corp", name), want)
		}
	})
}

func TestEnablingRevivesNoDirectoryLogin(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, w *fakeProviders) {
		bearer := d.bearer(as("dan", "d"))
		l.do("disable_subject {subject: 'user:dan' disabled: true}")
		l.do("disable_subject {subject: 'user:dan'}")
		w.people["dan"] = Person{"dan", "d", []string{"dev", "new"}}
		d.wantPull(d.bearer(as("dan", "d")), "yes")
		d.expect(w.binds, "2")
		d.wantPull(bearer, "log in again")
	})
}

func TestTokensReturnOnlyWithTheSameHtpasswdLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ann, ben := newLedger(t, someRules), entry(t, "ann", "ann"), entry(t, "ben", "ben")
		d, token := l.newNodeWithFile(t, "n1", file(t, ann+ben)).run(), basic("ann", l.issue("user:ann", ""))
		l.newNodeWithFile(t, "n2", file(t, ben)).run() // a node that never had the user suspends nothing
		for _, step := range []struct{ line, want string }{
			{"", "UNAUTHENTICATED"}, {ann, "yes"}, {entry(t, "ann", "changed"), "yes"},
			{"", "UNAUTHENTICATED"}, {entry(t, "ann", "namesake"), "create a new token"},
		} {
			rewrite(t, d.cfg.Path, step.line+ben)
			time.Sleep(2 * flushInterval)
			d.wantPull(token, step.want)
		}
		d.wantPull(basic("ann", l.issue("user:ann", "")), "yes")
	})
}

func TestUnusedRoleDoesNotPassToANamesake(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, w *fakeProviders) {
		l.do(roleOfDan)
		d.expect(d.recheck(d.t.Context()), "nil")
		w.people["dan"] = Person{"dan", "new", nil}
		d.wantPull(as("dan", "new"), "belongs to another user")
	})
}

func TestLaterLeaverIsSuspendedAfterMostUsersHaveLeft(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, w *fakeProviders) {
		carla, dan, fay := d.bearer(as("carla", "c")), d.bearer(as("dan", "d")), d.bearer(as("fay", "f"))
		delete(w.people, "carla")
		delete(w.people, "dan")
		d.expect(d.recheck(d.t.Context()), "user:carla, user:dan)")
		delete(w.people, "fay")
		d.expect(d.recheck(d.t.Context()), "user:carla, user:dan)")
		d.wantPull(carla, "yes")
		d.wantPull(dan, "yes")
		d.wantPull(fay, "no longer in the directory")
	})
}

func TestStandbyUsesTheDirectorysPresentGroups(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, w *fakeProviders) {
		l.do("note_account {subject: 'user:fay' account {source: 'ldap' id: 'former'}}")
		l.do("note_account {subject: 'user:eve' account {source: 'ldap' id: 'e' groups: 'dev'}}")
		l.do("create_project {project: 'p'}")
		l.do("set_project_member {project: 'p' subject: 'user:fay' role: 'admin'}")
		d.cfg.Standby, l.noQuorum = true, true
		bearer := d.bearer(as("dan", "d"))
		d.wantPull(bearer, "yes")
		d.wantPull(as("dan", "d"), "yes")
		d.expect(w.binds, "1")
		d.wantPull(as("eve", "e"), "DENIED")
		d.wantPull(as("fay", "f"), "belongs to another user")
		d.cfg.Standby = false
		d.wantPull(bearer, "UNAUTHENTICATED")
	})
}

func TestAdditionalNameIsNoRename(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, w *fakeProviders) {
		bearer := d.bearer(as("dan", "d"))
		w.people["abe"] = Person{"abe", "d", []string{"dev"}}
		w.people["dan"] = w.people["abe"]
		d.expect(d.recheck(d.t.Context()), "nil")
		d.wantPull(bearer, "yes")
		d.wantPull(as("abe", "d"), "yes user:dan")
	})
}

func TestNoRoleIsReservedWhileMostUsersAreMissing(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, w *fakeProviders) {
		d.bearer(as("carla", "c"))
		d.bearer(as("fay", "f"))
		l.do(roleOfDan)
		dan := w.people["dan"]
		w.people = map[string]Person{"dan": {"dan", "namesake", nil}}
		d.expect(d.recheck(d.t.Context()), "configuration error")
		w.people["dan"] = dan
		d.wantPull(as("dan", "d"), "yes")
	})
}
