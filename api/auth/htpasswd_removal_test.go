package auth

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const roleOfAnn = "apply_policy {sections: 'rules' policy {rules {name: 'r' who: 'user:ann' role: 'admin' repositories: '**'}}}"

func TestTokensResumeIfTheNodesHadDifferentSalts(t *testing.T) {
	for _, confirmed := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			l := newLedger(t, "put_node {node {id: 'n1'}}", "put_node {node {id: 'n2'}}")
			joinAndLeave := func() (secret, line string) {
				secret, line = l.issue("user:ann", ""), entry(t, "ann", "ann")
				l.restart(t, "n1", line)
				l.restart(t, "n2", entry(t, "ann", "ann"))
				l.restart(t, "n1", "")
				l.restart(t, "n2", "")
				return secret, line
			}
			leaver, _ := joinAndLeave()
			namesake, line := joinAndLeave()
			if confirmed {
				line = entry(t, "ann", "changed")
				l.do(confirmAnn)
			}
			d := l.restart(t, "n1", line)
			d.wantPull(as("ann", namesake), "yes")
			d.wantPull(as("ann", leaver), "suspended")
		})
	}
}

func TestStandbyRejectsAnotherHashOfALeaver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, namesake := newLedger(t), entry(t, "ann", "namesake")
		standby := func(line string) *testNode {
			d := l.newNodeWithFile(t, "standby", file(t, line))
			d.cfg.Standby = true
			return d
		}
		l.restart(t, "n1", entry(t, "ann", "ann"))
		stale := standby(entry(t, "ann", "ann"))
		stale.wantPull(as("ann", "ann"), "yes")
		l.restart(t, "n1", "")
		stale.wantPull(as("ann", "ann"), "former user")
		l.do("remove_roles {subject: 'user:ann'}")
		l.restart(t, "n1", namesake)
		stale.wantPull(as("ann", "ann"), "former user")
		standby(namesake).wantPull(as("ann", "namesake"), "yes")
	})
}

func TestLineWithARenamedNameGetsItsOwnAdvice(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		l.do(roleOfDan)
		l.do("move_users {moves {subject: 'user:dan' new_subject: 'user:danny'}}")
		d = l.restart(d.t, "n1", entry(d.t, "dan", "namesake"))
		d.cfg.Sealer = sealerOf(oldKey)
		d.wantPull(as("dan", "namesake"), "files that grant roles")
		d.expect(d.checkReservedLines(d.t.Context()), "renamed users (1): dan")
	})
}

func TestUsersWhoAreLockedOutByAMoveToLDAPAreReported(t *testing.T) {
	for _, keepsFile := range []bool{true, false} {
		withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
			d.cfg.Sealer = sealerOf(oldKey)
			l.do(roleOfDan)
			l.restart(d.t, d.cfg.NodeID, entry(d.t, "dan", "d"))
			check := d.recheck
			if !keepsFile {
				d.cfg.Path, check = "", d.checkReservedLines
			}
			d.expect(d.revokeLines(d.t.Context()), "nil")
			d.expect(check(d.t.Context()), "(1): user:dan")
			l.do("remove_roles {subject: 'user:dan'}")
			d.expect(check(d.t.Context()), "nil")
		})
	}
}

func TestReplacedLineIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, log := newLedger(t), &strings.Builder{}
		l.restart(t, "n1", entry(t, "ann", "ann"))
		d := l.newNodeWithFile(t, "n1", file(t, entry(t, "ann", "namesake")))
		d.cfg.Log = slog.New(slog.NewTextHandler(log, nil))
		d.expect(d.revokeLines(t.Context()), "nil")
		d.expect(log.String(), "user:ann")
	})
}

func TestNamesakeBeforeFinalizationIsReportedAndThenRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedgerAtVersion11(t)
		l.do(roleOfAnn)
		d := l.newNode(t, "n1").run()
		d.setFile("")
		d.setFile(entry(t, "ann", "namesake"))
		d.wantUpgradeFinding(l, "user:ann")
		l.do("raise_version {version: 12}")
		time.Sleep(time.Minute)
		d.wantPull(as("ann", "namesake"), "former user")
		l.do(confirmAnn)
		d.wantPull(as("ann", "namesake"), "yes")
	})
}

func TestLineOfAnotherNodeDoesNotEndARemoval(t *testing.T) {
	for _, decision := range []string{confirmAnn, "remove_roles {subject: 'user:ann'}"} {
		synctest.Test(t, func(t *testing.T) {
			l, namesake := newLedger(t, "put_node {node {id: 'n1'}}", "put_node {node {id: 'n2'}}"), entry(t, "ann", "namesake")
			l.do("apply_policy {sections: 'rules' policy {rules {name: 'r' who: ['user:ann', 'login:htpasswd'] role: 'admin' repositories: '**'}}}")
			token := as("ann", l.issue("user:ann", ""))
			l.restart(t, "n1", entry(t, "ann", "ann"))
			l.restart(t, "n2", namesake)
			l.restart(t, "n1", "")
			d := l.restart(t, "n1", namesake)
			d.wantPull(as("ann", "namesake"), "former user")
			d.wantPull(token, "suspended")
			l.do(decision)
			for _, node := range []string{"n1", "n2"} {
				l.restart(t, node, namesake).wantPull(as("ann", "namesake"), "yes")
			}
		})
	}
}

func TestConfirmationDoesNotRestoreTheLineOfADeletedUser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, leaver := newLedger(t), entry(t, "ann", "ann")
		l.restart(t, "n1", leaver)
		l.restart(t, "n1", "")
		l.do("remove_roles {subject: 'user:ann'}")
		l.restart(t, "n1", entry(t, "ann", "namesake"))
		l.do(confirmAnn)
		for _, node := range []string{"n2", "n1"} {
			l.restart(t, node, leaver).wantPull(as("ann", "ann"), "former user")
		}
	})
}

// keepRewriting changes the file every second for longer than maxRewriteTime. In every half minute, dan is missing first, and then eve.
func (d *testNode) keepRewriting() {
	for second := range (maxRewriteTime + 6*flushInterval) / time.Second {
		lines := entry(d.t, "ben", "ben") // with a new salt
		if second%30 >= 18 {
			lines += entry(d.t, "dan", "dan")
		} else {
			lines += entry(d.t, "eve", "eve")
		}
		rewrite(d.t, d.cfg.Path, lines)
		time.Sleep(time.Second)
		synctest.Wait() // The node must not read the file while rewrite has truncated it.
	}
}

// AUTH-6
func TestRemovalIsRecordedWhileTheFileKeepsChanging(t *testing.T) {
	for _, node := range []string{"running", "starting", "new"} {
		t.Run(node, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newLedger(t)
				l.do(roleOfAnn)
				leaver, present := as("ann", l.issue("user:ann", "")), as("dan", l.issue("user:dan", ""))
				d := l.restart(t, "n1", entry(t, "ann", "ann")+entry(t, "dan", "dan")+entry(t, "eve", "eve"))
				rewrite(t, d.cfg.Path, entry(t, "ben", "ben"))
				switch node {
				case "starting":
					d = l.newNodeWithFile(t, "n1", d.cfg.Path)
				case "new":
					d = l.newNodeWithFile(t, "n2", d.cfg.Path)
				}
				l.do("put_node {node {id: '" + d.cfg.NodeID + "'}}")
				d.run().keepRewriting()
				d = l.restart(t, d.cfg.NodeID, entry(t, "ann", "namesake")+entry(t, "dan", "dan")+entry(t, "eve", "eve"))
				d.wantPull(leaver, "suspended")
				d.wantPull(as("ann", "namesake"), "former user")
				d.wantPull(present, "yes")
			})
		})
	}
}

// unreachableLedger fails proposals while down is true, and also reads that need a quorum if failsReads is true.
type unreachableLedger struct {
	*ledger
	down       *atomic.Bool
	failsReads bool
}

var errNoQuorum = meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum")

func (l unreachableLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if l.down.Load() {
		return nil, errNoQuorum
	}
	return l.ledger.Propose(ctx, c)
}

func (l unreachableLedger) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	if l.down.Load() && l.failsReads && !read.Local {
		return errNoQuorum
	}
	return l.ledger.View(ctx, read, fn)
}

// AUTH-6
func TestNameThatIsReusedWithoutAQuorumGetsNoRolesOrTokens(t *testing.T) {
	for name, c := range map[string]struct{ failsReads, restarts, isVersion11 bool }{
		"stale reads": {},
		"no reads":    {failsReads: true},
		"restart":     {failsReads: true, restarts: true},
		"version 11":  {failsReads: true, isVersion11: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, down := newLedger(t), &atomic.Bool{}
				if c.isVersion11 {
					l = newLedgerAtVersion11(t)
				}
				l.do(roleOfAnn)
				l.issue("user:dan", "")
				leaver, dan := as("ann", l.issue("user:ann", "")), entry(t, "dan", "dan")
				d := l.restart(t, "n1", entry(t, "ann", "ann")+dan)
				if c.restarts { // Only the metadata has the former lines.
					d = l.newNodeWithFile(t, "n1", file(t, entry(t, "ben", "ben")))
				}
				d.cfg.Ledger = unreachableLedger{l, down, c.failsReads}
				down.Store(true)
				d.run().setFile("")
				d.setFile(entry(t, "ann", "namesake") + dan + entry(t, "eve", "eve"))
				if users := d.users.snapshot().names; users["ann"] || !users["dan"] || !users["eve"] {
					t.Errorf("only the reused name must wait for a quorum, but the users are %v", users)
				}
				down.Store(false)
				time.Sleep(2 * flushInterval)
				d.wantPull(leaver, "suspended")
				if c.isVersion11 {
					l.do("raise_version {version: 12}")
				}
				d.wantPull(as("ann", "namesake"), "former user")
				l.do(confirmAnn)
				d.wantPull(as("ann", "namesake"), "yes")
			})
		})
	}
}

// AUTH-6
func TestRemovalWithoutAQuorumOutlastsARestart(t *testing.T) {
	for name, c := range map[string]struct{ isVersion11, isSameLine, hasNoToken bool }{
		"namesake":               {},
		"version 11":             {isVersion11: true},
		"version 11, roles only": {isVersion11: true, hasNoToken: true},
		"same line":              {isSameLine: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, down := newLedger(t), &atomic.Bool{}
				if c.isVersion11 {
					l = newLedgerAtVersion11(t)
				}
				l.do(roleOfAnn)
				var token string
				if !c.hasNoToken {
					token = as("ann", l.issue("user:ann", ""))
				}
				line := entry(t, "ann", "ann")
				d := l.restart(t, "n1", line)
				d.cfg.Ledger = unreachableLedger{l, down, true}
				down.Store(true)
				d.setFile("")
				d.expect(d.revokeLines(t.Context()), "no quorum")

				if !c.isSameLine {
					line = entry(t, "ann", "namesake")
				}
				d.setFile(line)
				d = l.newNodeWithFile(t, "n1", d.cfg.Path).run()
				time.Sleep(2 * flushInterval)
				if c.isSameLine {
					d.wantPull(token, "yes")
					return
				}
				if token != "" {
					d.wantPull(token, "suspended")
				}
				if c.isVersion11 {
					l.do("raise_version {version: 12}")
				}
				d.wantPull(as("ann", "namesake"), "former user")
				l.do(confirmAnn)
				l.newNodeWithFile(t, "n1", d.cfg.Path).wantPull(as("ann", "namesake"), "yes")
			})
		})
	}
}

func TestRewriteThatEndsWhileTheNodeIsStoppedRemovesNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedger(t)
		token := as("ann", l.issue("user:ann", ""))
		d := l.restart(t, "n1", entry(t, "ann", "ann"))
		d.setFile("")
		ctx, stop := context.WithTimeout(t.Context(), rewriteTime/2)
		defer stop()
		d.expect(d.revokeLines(ctx), "nil")
		d.setFile(entry(t, "ann", "ann")) // with a new salt
		time.Sleep(2 * maxRewriteTime)
		d = l.newNodeWithFile(t, "n1", d.cfg.Path).run()
		time.Sleep(2 * flushInterval)
		d.wantPull(token, "yes")
	})
}

func TestDamagedFileOfRemovalsIsReported(t *testing.T) {
	c := Config{Mode: ModeHtpasswd, Realm: "Registry", Path: file(t, entry(t, "ann", "ann")), RemovalsPath: file(t, "{")}
	if _, err := New(c); err == nil || !strings.Contains(err.Error(), c.RemovalsPath) {
		t.Errorf("got %v, expected an error that names %s", err, c.RemovalsPath)
	}
}
