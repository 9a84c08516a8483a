package auth

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestMissingMajorityIsNotMarkedAbsentBeforeFinalization(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, w *fakeProviders) {
		l := newLedgerAtVersion11(d.t)
		d.cfg.Ledger = l
		l.do(`apply_policy {sections: 'rules' policy {rules {name: 'r' who: 'group:dev' role: 'viewer' repositories: '**'}}}`)
		d.bearer(as("carla", "c"))
		dan, fay := d.bearer(as("dan", "d")), d.bearer(as("fay", "f"))
		delete(w.people, "carla")
		for _, name := range []string{"dan", "fay"} {
			delete(w.people, name)
			d.expect(d.recheck(d.t.Context()), "until the upgrade is finalized")
			d.wantPull(dan, "yes")
		}
		d.wantPull(fay, "no longer in the directory")
		l.do("raise_version {version: 12}")
		d.expect(d.recheck(d.t.Context()), "until they return")
		d.wantPull(dan, "no longer in the directory")
	})
}

func TestWrongGroupFilterIsReportedUntilItIsCorrected(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, w *fakeProviders) {
		d.bearer(as("dan", "d"))
		d.bearer(as("fay", "f"))
		people := w.people
		w.people = map[string]Person{"dan": {"dan", "d", nil}, "fay": {"fay", "f", nil}}
		for range 3 {
			d.expect(d.recheck(d.t.Context()), "2 of 2")
			w.fault = ErrUnavailable
			d.expect(d.recheck(d.t.Context()), "is unavailable")
			w.fault = nil
		}
		w.people = people
		d.expect(d.recheck(d.t.Context()), "nil")
	})
}

func TestOutageAfterAnotherErrorDeletesNoTokens(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, w *fakeProviders) {
		for _, name := range []string{"carla", "dan", "fay"} {
			d.bearer(as(name, name[:1]))
		}
		token := as("dan", l.issueFrom("user:dan", "ldap"))
		delete(w.people, "dan")
		d.expect(d.recheck(d.t.Context()), "nil")
		time.Sleep(2 * forgetAfter)
		w.errs = map[string]error{"carla": errors.New("several entries"), "fay": ErrUnavailable}
		d.expect(d.recheck(d.t.Context()), "user:carla")
		d.wantPull(token, "no longer in the directory")
	})
}

func TestTheUpgradeCheckNamesTheRolesOfFormerHtpasswdUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedgerAtVersion11(t)
		l.do(`apply_policy {sections: 'rules' policy {rules {name: 'r' role: 'viewer' repositories: '**' who: ['user:ben', 'user:gone']}}}`)
		l.restart(t, "n1", "").wantUpgradeFinding(l, "inherit: user:gone: ")
	})
}
