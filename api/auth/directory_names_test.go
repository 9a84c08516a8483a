package auth

import (
	"testing"
	"time"
)

const roleOfDan = `apply_policy {revision: 1 sections: 'rules' policy {
	rules {name: 'team' who: 'user:dan' role: 'developer' repositories: 'team/**'}}}`

// withDan runs a test in which the LDAP user dan has the given ID, a role by name, and a running recheck.
func withDan(t *testing.T, id string, test func(d *testNode, l *ledger, become func(name, id string, wait time.Duration))) {
	withProviders(t, func(d *testNode, l *ledger, w *fakeProviders) {
		l.do(roleOfDan)
		go d.Recheck(d.t.Context())
		become := func(name, id string, wait time.Duration) {
			w.change(func() {
				clear(w.people)
				w.people[name] = Person{name, id, nil}
			})
			time.Sleep(wait)
		}
		become("dan", id, 0)
		d.wantPull(as("dan", id), "yes user:dan")
		test(d, l, become)
	})
}

func TestNameStaysReservedLongAfterItsUserHasLeft(t *testing.T) {
	withDan(t, "d", func(d *testNode, l *ledger, become func(string, string, time.Duration)) {
		become("other", "o", 3*forgetAfter)
		d.expect(d.Rechecked(d.t.Context()), "nil")
		become("dan", "new", time.Hour)
		d.wantPull(as("dan", "new"), "`pontoon user confirm NAME`")
		d.expect(d.Rechecked(d.t.Context()), "(1, including dan)")
		l.do("remove_roles {subject: 'user:dan'}")
		time.Sleep(time.Hour)
		d.expect(d.Rechecked(d.t.Context()), "nil")
		d.wantPull(as("dan", "new"), "DENIED")
	})
}

func TestUserWhoWasRenamedDuringALongAbsenceKeepsRoles(t *testing.T) {
	withDan(t, "d", func(d *testNode, _ *ledger, become func(string, string, time.Duration)) {
		become("danny", "d", 3*forgetAfter)
		d.wantPull(as("danny", "d"), "yes user:danny")
	})
}

func TestDNThatReturnsAfterADayIsNotTheSameUser(t *testing.T) {
	const dn = ByDN + "uid=dan"
	withDan(t, dn, func(d *testNode, _ *ledger, become func(string, string, time.Duration)) {
		become("other", "o", time.Hour)
		become("dan", dn, time.Hour)
		d.wantPull(as("dan", dn), "yes")
		become("other", "o", 2*forgetAfter)
		become("dan", dn, time.Hour)
		d.wantPull(as("dan", dn), "belongs to another user")
	})
}

func TestCachedLoginDoesNotOutliveAConfirmation(t *testing.T) {
	withDan(t, "d", func(d *testNode, l *ledger, _ func(string, string, time.Duration)) {
		l.do("confirm_accounts {accounts {subject: 'user:dan' account {source: 'ldap' id: 'other'}}}")
		d.wantPull(as("dan", "d"), "belongs to another user") // the directory was asked again
	})
}

func TestRenameTakesNoRolesFromAnHtpasswdUser(t *testing.T) {
	withDan(t, "d", func(d *testNode, l *ledger, become func(string, string, time.Duration)) {
		d.bearer(as("ann", "ann"))
		l.do("note_account {subject: 'user:ann' account {source: 'ldap' id: 'a'}}") // ann is also in the htpasswd file
		become("anna", "a", 0)
		d.wantPull(as("anna", "a"), "your previous name ann")
	})
}
