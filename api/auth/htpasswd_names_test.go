package auth

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRejectedLineStaysRejectedWhenItIsAddedAgain(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		d.cfg.Sealer = sealerOf(oldKey)
		l.do(roleOfDan)
		d.run()
		leaver, namesake := entry(d.t, "dan", "first"), entry(d.t, "dan", "namesake")
		for _, lines := range []string{leaver, "", namesake, "", namesake} {
			d.setFile(lines)
		}
		d.wantPull(as("dan", "namesake"), "former user")
		l.do("remove_roles {subject: 'user:dan'}")
		other := l.restart(d.t, "other", leaver)
		other.cfg.Sealer = d.cfg.Sealer
		other.wantPull(as("dan", "first"), "former user")
		other.expect(other.HtpasswdEntries(), "dan:")
	})
}

func TestLockedLineIsARemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ann := newLedger(t), entry(t, "ann", "ann")
		token := as("ann", l.issue("user:ann", ""))
		l.restart(t, "n1", ann)
		l.restart(t, "n1", strings.Replace(ann, ":", ":!", 1))
		l.restart(t, "n1", entry(t, "ann", "namesake")).wantPull(token, "suspended")
		l.restart(t, "n1", ann).wantPull(token, "yes")
	})
}

func TestLineDoesNotTakeTheFormerNameOfARenamedUser(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		l.do(roleOfDan)
		l.do("move_users {moves {subject: 'user:dan' new_subject: 'user:danny'}}")
		d = l.restart(d.t, "n1", entry(d.t, "dan", "namesake"))
		d.wantPull(as("dan", "namesake"), "former user")
		l.do("remove_roles {subject: 'user:dan'}")
		d.wantPull(as("dan", "namesake"), "yes")
	})
}

func TestRemovalEndsWithTheOnlyNodeThatRecordedIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ann := newLedger(t), entry(t, "ann", "ann")
		token := as("ann", l.issue("user:ann", ""))
		for _, node := range []string{"n1", "n2", "n3"} {
			l.do("put_node {node {id: '" + node + "'}}")
			l.restart(t, node, ann)
		}
		l.restart(t, "n2", "")
		l.restart(t, "n3", "")
		for _, step := range [][2]string{{"n3", "former user"}, {"n2", "yes"}} {
			l.do("remove_node {id: '" + step[0] + "'}")
			l.restart(t, "n1", ann)
			l.restart(t, "new", ann).wantPull(token, step[1])
		}
		l.restart(t, "n1", entry(t, "ann", "changed")).wantPull(token, "yes")
	})
}

// restartWithoutFile repeats the node's startup check of the htpasswd file, with the setting unset.
func (d *testNode) restartWithoutFile() {
	d.t.Helper()
	d.cfg.Path = ""
	users, err := openHtpasswd(d.cfg)
	if err != nil {
		d.t.Fatal(err)
	}
	d.users = users
	if err := d.revokeLines(d.t.Context()); err != nil {
		d.t.Fatal(err)
	}
}

func TestImportAfterTheFileWasUnsetKeepsTokens(t *testing.T) {
	withLocalUsers(t, func(c localCluster, one, _ *testNode) {
		ann, token := entry(one.t, "ann", "ann"), as("ann", c.issue("user:ann", ""))
		c.restart(one.t, "n1", ann)
		one.restartWithoutFile()
		c.importFile([]byte(ann + entry(one.t, "ben", "namesake")))
		one.wantPull(token, "yes")
		one.wantPull(as("ben", "namesake"), "is wrong")
	})
}

func TestFinalizationKeepsOrReportsALineWithTheNameOfAnAccount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedgerAtVersion11(t)
		l.do("note_account {subject: 'user:ann' account {source: 'ldap' id: 'a'}}")
		l.do("note_account {subject: 'user:ben' account {source: 'ldap' id: 'b'}}")
		d, token := l.newNode(t, "n1").run(), as("ann", l.issue("user:ann", ""))
		d.wantUpgradeFinding(l, "LDAP or OIDC users: user:ben")
		l.do("raise_version {version: 12}")
		time.Sleep(time.Minute)
		d.wantPull(token, "yes")
	})
}

func TestLastUserCanBeRemovedBesideAnotherLoginMethod(t *testing.T) {
	for name, fileServerAhead := range map[string]time.Duration{"same clock": 0, "slow clock": -time.Hour, "fast clock": time.Hour} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				d := newLedger(t).newNode(t, "n1")
				d.users.allowEmpty, d.cfg.AllowEmptyFile = true, true
				d.expect(os.Truncate(d.cfg.Path, 0), "nil")
				modified := time.Now().Add(fileServerAhead)
				d.expect(os.Chtimes(d.cfg.Path, modified, modified), "nil")
				time.Sleep(reloadInterval)
				d.wantPull(as("ann", "ann"), "yes")
				d.expect(d.Unread(), "nil")
				time.Sleep(rewriteTime)
				d.wantPull(as("ann", "ann"), "is wrong")
				_, err := openHtpasswd(d.cfg)
				d.expect(err, "nil")
			})
		})
	}
}

// The file is emptied after the last request, at different times between the ticks of Run. Half a second is left for the proposals.
func TestNamesakeGetsNoRolesTenSecondsAfterTheFileWasEmptied(t *testing.T) {
	for _, afterTick := range []time.Duration{0, flushInterval / 2, flushInterval - reloadInterval + time.Millisecond} {
		withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
			d.users.allowEmpty = true
			l.do(roleOfDan)
			d.run().setFile(entry(d.t, "dan", "first"))
			time.Sleep(afterTick)
			d.wantPull(as("dan", "first"), "yes")
			rewrite(d.t, d.cfg.Path, "")
			time.Sleep(9500 * time.Millisecond)
			d.setFile(entry(d.t, "dan", "namesake"))
			d.wantPull(as("dan", "namesake"), "former user")
		})
	}
}

func TestFileThatIsTruncatedAtTwoTicksIsNotEmptied(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, _ *fakeProviders) {
		d.users.allowEmpty, d.cfg.Sealer = true, sealerOf(oldKey)
		dan := entry(d.t, "dan", "first")
		d.run().setFile(dan)
		token := d.bearer(as("dan", "first"))
		const moment = time.Millisecond
		time.Sleep(flushInterval - moment)
		for range 2 {
			rewrite(d.t, d.cfg.Path, "")
			time.Sleep(2 * moment)
			rewrite(d.t, d.cfg.Path, dan)
			d.wantPull(token, "yes")
			time.Sleep(flushInterval - 2*moment)
		}
		d.wantPull(token, "yes")
	})
}

// No request triggers a reload, and each read finds a new modification time.
func TestEmptyFileThatIsRewrittenRegularlyTakesEffectWithinTenSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLedger(t).newNode(t, "n1")
		d.users.allowEmpty = true
		d.run()
		time.Sleep(time.Millisecond)
		for range 10 {
			rewrite(t, d.cfg.Path, "")
			time.Sleep(time.Second)
		}
		d.wantPull(as("ann", "ann"), "is wrong")
	})
}
