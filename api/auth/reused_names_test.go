package auth

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// setFile replaces the lines other than that of ben, and waits until a running node has recorded the change.
func (d *testNode) setFile(lines string) {
	rewrite(d.t, d.cfg.Path, lines+entry(d.t, "ben", "ben"))
	time.Sleep(2 * flushInterval)
	synctest.Wait() // The node may read the file at this instant too.
}

func TestNewLineGetsNoRolesOfAFormerLine(t *testing.T) {
	for decision, want := range map[string]string{
		"confirm_accounts {accounts {subject: 'user:dan' account {source: 'htpasswd'}}}": "yes",
		"remove_roles {subject: 'user:dan'}":                                             "yes dan", // only the initial rule is left
	} {
		withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
			d.cfg.Sealer = sealerOf(oldKey)
			l.do(roleOfDan)
			d.run()
			first := entry(d.t, "dan", "first")
			for _, lines := range []string{first, "", first, entry(d.t, "dan", "changed")} {
				d.setFile(lines)
				d.expect(d.HasUser("dan") == (lines != ""), "true")
			}
			d.setFile("")
			d.setFile(entry(d.t, "dan", "namesake"))
			d.wantPull(as("dan", "namesake"), "pontoon user confirm")
			d.expect(d.HasUser("dan"), "false")
			d.expect(d.checkReservedLines(d.t.Context()), "(1): dan")
			l.do(decision)
			d.wantPull(as("dan", "namesake"), want)
			d.expect(d.checkReservedLines(d.t.Context()), "nil")
		})
	}
}

func TestRolesStayReservedAfterARemovalWithARestart(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		l.do(roleOfDan)
		for _, name := range []string{"dan", "ben", "dan"} {
			d = l.newNodeWithFile(d.t, "n1", file(d.t, entry(d.t, name, name)))
			d.expect(errors.Join(d.revokeLines(d.t.Context()), d.recordUsers(d.t.Context())), "nil")
		}
		d.wantPull(as("dan", "dan"), "pontoon user confirm")
	})
}

func TestCorrectedFileReservesNoName(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		l.do(roleOfDan)
		d.run().setFile(entry(d.t, "dan", "first"))
		d.setFile("dan:$apr1$x$y\n")
		d.setFile(entry(d.t, "dan", "second"))
		d.wantPull(as("dan", "second"), "yes")
	})
}

func TestLineReturnsAfterTheNodesWereReplaced(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		l.do(roleOfDan)
		dan, token := entry(d.t, "dan", "first"), as("dan", l.issue("user:dan", ""))
		for _, lines := range []string{dan, entry(d.t, "ben", "ben")} {
			old := l.newNodeWithFile(d.t, "old", file(d.t, lines))
			d.expect(errors.Join(old.revokeLines(d.t.Context()), old.recordUsers(d.t.Context())), "nil")
		}
		l.do("put_node {node {id: 'new'}}")
		d = l.newNode(d.t, "new").run()
		time.Sleep(11 * time.Minute)
		d.setFile(dan)
		d.setFile(entry(d.t, "dan", "changed"))
		d.wantPull(as("dan", "changed"), "yes")
		d.wantPull(token, "yes")
		d.expect(d.viewLocal(func(v *meta.View) error {
			v.Access().EachHtpasswdLine(func(_, node, _ string) { d.expect(node, "new") })
			return v.Err()
		}), "nil")
	})
}

func TestFinalizationKeepsATokenThatPrecededItsLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedgerAtVersion11(t)
		d := l.newNode(t, "n2").run()
		time.Sleep(time.Second)
		token := as("cat", l.issue("user:cat", ""))
		time.Sleep(time.Minute)
		d.setFile(entry(t, "cat", "cat"))
		l.do("raise_version {version: 12}")
		time.Sleep(time.Minute)
		d.wantPull(token, "yes")
	})
}

func TestNewLineDoesNotReplaceAnAccount(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		d.cfg.Sealer = sealerOf(oldKey)
		d.wantPull(as("dan", "d"), "yes")
		d.run().setFile(entry(d.t, "dan", "namesake"))
		d.wantPull(as("dan", "namesake"), "is wrong")
		d.wantPull(as("dan", "d"), "yes")
		l.do("forget_account {subject: 'user:dan'}")
		d.wantPull(as("dan", "namesake"), "yes")
	})
}

func TestLineThatReplacedAnAccountBeforeTheUpgradeKeepsWorking(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedgerAtVersion11(t)
		l.do(someRules)
		l.do("note_account {subject: 'user:ann' account {source: 'ldap' id: 'a'}}")
		d := l.newNode(t, "n1").run()
		d.bearer(as("ann", "ann"))
		l.do("raise_version {version: 12}")
		time.Sleep(2 * flushInterval)
		d.setFile(entry(t, "ann", "changed"))
		d.wantPull(as("ann", "changed"), "yes")
		l.newNode(t, "n2").wantPull(as("ann", "ann"), "yes")
	})
}

func TestReplacingTheNodesRemovesAnHtpasswdUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ann := newLedger(t, "put_node {node {id: 'old'}}", "put_node {node {id: 'new'}}"), entry(t, "ann", "ann")
		leaver, stayer := as("ann", l.issue("user:ann", "")), as("ben", l.issue("user:ben", ""))
		old := l.newNodeWithFile(t, "old", file(t, ann+entry(t, "ben", "ben")))
		old.expect(old.recordUsers(t.Context()), "nil")
		d := l.newNodeWithFile(t, "new", file(t, entry(t, "ben", "ben"))).run()
		time.Sleep(time.Minute)
		l.do("remove_node {id: 'old'}")
		time.Sleep(time.Minute)
		d.setFile(entry(t, "ann", "namesake"))
		d.wantPull(leaver, "create a new token")
		d.wantPull(stayer, "yes")
		d.setFile(ann)
		d.wantPull(leaver, "yes")
	})
}

func TestFinalizationEndsTheTokensOfANameThatWasReused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, cat := newLedgerAtVersion11(t), entry(t, "cat", "cat")
		leaver, returner := as("ann", l.issue("user:ann", "")), as("cat", l.issue("user:cat", ""))
		d := l.newNodeWithFile(t, "n1", file(t, cat)).run()
		time.Sleep(time.Second)
		d.setFile("")
		d.setFile(cat + entry(t, "ann", "namesake"))
		d.setFile(entry(t, "cat", "changed") + entry(t, "ann", "namesake"))
		l.do("raise_version {version: 12}")
		time.Sleep(time.Minute)
		d.wantPull(leaver, "create a new token")
		d.wantPull(returner, "yes")
	})
}

func TestTrustMappingAppliesOnlyToItsIssuerURL(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		restart := func(url string) {
			settings := meta.DefaultSettings()
			settings.Security = []*metav1.NamedSetting{{Name: "the issuer of auth.oidc.ci", Value: url}}
			d.cfg.IssuerURLs = map[string]string{"ci": url}
			d.expect(l.Configure(d.t.Context(), settings), "nil")
		}
		restart("https://old.test")
		token, job := as("ci", idToken("app:main", nil)), d.exchange(idToken("app:main", nil))
		restart("https://new.test")
		d.wantPull(token, "another URL")
		d.wantPull(job, "no longer allows")
		d.expect(d.checkIssuerURLs(d.t.Context()), "robot:ci, robot:release")
		restart("https://old.test/")
		d.wantPull(token, "yes")
		restart("https://new.test")
		l.do(`apply_policy {revision: 1 sections: 'robots' policy {robots {name: 'ci' trust {issuer: 'ci' claims {name: 'sub' values: 'app:main'}}}}}`)
		d.wantPull(token, "yes")
		d.expect(d.checkIssuerURLs(d.t.Context()), "nil")
	})
}
