package auth

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const confirmAnn = "confirm_accounts {accounts {subject: 'user:ann' account {source: 'htpasswd'}}}"

// restart starts a node with a file that has ben and some other lines, and lets it record the file.
func (l *ledger) restart(t *testing.T, node, lines string) *testNode {
	d := l.newNodeWithFile(t, node, file(t, lines+entry(t, "ben", "ben")))
	d.expect(errors.Join(d.revokeLines(t.Context()), d.recordUsers(t.Context())), "nil")
	return d
}

func (d *testNode) wantUpgradeFinding(l *ledger, want string) {
	d.t.Helper()
	v := l.State().View()
	defer v.Close()
	findings, err := v.CheckUpgradeWith(time.Now().UnixNano(), d.CurrentUsers(d.t.Context()))
	d.expect(findings, want)
	d.expect(err, "nil")
}

func TestLeaversTokenStaysSuspendedAcrossRestartsAndFinalization(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedgerAtVersion11(t)
		leaver := as("ann", l.issue("user:ann", ""))
		l.restart(t, "n1", "")
		d := l.restart(t, "n1", entry(t, "ann", "namesake"))
		namesake := as("ann", l.issue("user:ann", ""))
		d.wantPull(leaver, "create a new token")
		d.wantPull(namesake, "yes")
		d.wantUpgradeFinding(l, "user:ann")
		l.do("raise_version {version: 12}")
		d = l.newNode(t, "n2")
		d.wantPull(leaver, "create a new token")
		d.wantPull(namesake, "yes")
	})
}

func TestConfirmationResumesTheTokensOfAUserWhoWasAbsentAtFinalization(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLedgerAtVersion11(t)
		token := as("ann", l.issue("user:ann", ""))
		d := l.newNodeWithFile(t, "n1", file(t, entry(t, "ben", "ben")))
		d.wantUpgradeFinding(l, "user:ann")
		d.run()
		time.Sleep(rewriteTime + time.Second)
		l.do("raise_version {version: 12}")
		time.Sleep(time.Minute)
		d.setFile(entry(t, "ann", "ann"))
		d.wantPull(token, "pontoon user confirm")
		l.do(confirmAnn)
		d.wantPull(token, "yes")
	})
}

func TestSameLineResumesTokensAfterFinalization(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ann := newLedgerAtVersion11(t), entry(t, "ann", "ann")
		token := as("ann", l.issue("user:ann", ""))
		l.newNodeWithFile(t, "n1", file(t, ann)).run().setFile("")
		l.restart(t, "n2", "")
		l.do("raise_version {version: 12}")
		l.restart(t, "n2", ann).wantPull(token, "yes")
		l.restart(t, "n2", entry(t, "ann", "changed")).wantPull(token, "yes")
	})
}

func TestOldCopyOfTheFileDoesNotReviveALeaverWithoutRoles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ann := newLedger(t), entry(t, "ann", "ann")
		l.restart(t, "n1", ann+entry(t, "not a subject*", "x"))
		l.restart(t, "n1", "")
		standby := l.newNodeWithFile(t, "n1", file(t, ann)) // the sites can have the same node names
		standby.cfg.Standby = true
		standby.wantPull(as("ann", "ann"), "former user")
		l.do("remove_roles {subject: 'user:ann'}")
		l.restart(t, "other", ann).wantPull(as("ann", "ann"), "former user")
		l.restart(t, "n1", ann).wantPull(as("ann", "ann"), "yes")
		standby.wantPull(as("ann", "ann"), "yes")
	})
}

func TestRolesGrantedAfterARemovalAreNotReserved(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		l.restart(d.t, "n1", entry(d.t, "dan", "first"))
		l.restart(d.t, "n1", "")
		l.do(roleOfDan)
		l.newNodeWithFile(d.t, "n1", file(d.t, entry(d.t, "dan", "second"))).wantPull(as("dan", "second"), "yes")
		d.wantPull(as("dan", "d"), "yes")
	})
}

func TestFileThatIsRewrittenInStepsRemovesNoUser(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		l.do(roleOfDan)
		token := as("dan", l.issue("user:dan", ""))
		d.run().setFile(entry(d.t, "dan", "first"))
		for range 2 * flushInterval / time.Second {
			rewrite(d.t, d.cfg.Path, entry(d.t, "ben", "ben"))
			time.Sleep(time.Second)
			synctest.Wait() // The node must not read the file while rewrite has truncated it.
		}
		d.setFile(entry(d.t, "dan", "second"))
		d.wantPull(as("dan", "second"), "yes")
		d.wantPull(token, "yes")
	})
}

func TestUnrecordedUserIsNotRemovedDuringARewrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ann := newLedgerAtVersion11(t), entry(t, "ann", "ann")
		token := as("ann", l.issue("user:ann", ""))
		l.do("raise_version {version: 12}")
		d, check := l.newNodeWithFile(t, "n1", file(t, entry(t, "ben", "ben"))), &leaverCheck{}
		d.expect(d.recordLeavers(t.Context(), check), "nil") // The first call only schedules the check.
		time.Sleep(4 * flushInterval)

		var checking sync.WaitGroup
		checking.Go(func() { d.expect(d.recordLeavers(t.Context(), check), "nil") })
		time.Sleep(rewriteTime / 2)
		d.setFile(ann)
		checking.Wait()
		d.wantPull(token, "yes")

		d.setFile("")
		d.expect(d.recordLeavers(t.Context(), check), "nil")
		d.setFile(entry(t, "ann", "namesake"))
		d.wantPull(token, "create a new token")
	})
}

func TestFileThatIsHalfWrittenAtStartupRemovesNoUser(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		l.do(roleOfDan)
		l.restart(d.t, "n1", entry(d.t, "dan", "first"))
		restarted := l.newNodeWithFile(d.t, "n1", file(d.t, entry(d.t, "ben", "ben"))).run()
		time.Sleep(rewriteTime / 2)
		restarted.setFile(entry(d.t, "dan", "first")) // with a new salt
		restarted.wantPull(as("dan", "first"), "yes")
	})
}

// interceptedLedger calls before with each command, and fails the proposal if it returns an error.
type interceptedLedger struct {
	*ledger
	before func(*metav1.Command) error
}

func (l interceptedLedger) Propose(ctx context.Context, c *metav1.Command) (*metav1.Result, error) {
	if err := l.before(c); err != nil {
		return nil, err
	}
	return l.ledger.Propose(ctx, c)
}

// Before version 12, only the row of the last login tells that a user without tokens had a line.
func TestInterruptedRemovalIsRecordedBeforeVersion12(t *testing.T) {
	const finalize = "raise_version {version: 12}"
	interruptions := map[string]func(d *testNode, l *ledger){
		"the node stops during the wait": func(d *testNode, l *ledger) {
			briefly, cancel := context.WithTimeout(d.t.Context(), rewriteTime/2)
			defer cancel()
			d.expect(d.revokeLines(briefly), "nil")
			l.restart(d.t, "n1", "")
			l.do(finalize)
		},
		"the proposal fails": func(d *testNode, l *ledger) {
			d.cfg.Ledger = interceptedLedger{l, func(c *metav1.Command) error {
				if c.GetNotePassword() != nil {
					return errors.New("the leader has changed")
				}
				return nil
			}}
			d.expect(d.revokeLines(d.t.Context()), "the leader has changed")
			l.restart(d.t, "n1", "")
			l.do(finalize)
		},
		"finalization during the wait": func(d *testNode, l *ledger) {
			time.AfterFunc(rewriteTime/2, func() { l.do(finalize) })
			d.expect(d.revokeLines(d.t.Context()), "nil")
		},
		"finalization just before the proposal": func(d *testNode, l *ledger) {
			finalizeOnce := sync.OnceFunc(func() { l.do(finalize) })
			d.cfg.Ledger = interceptedLedger{l, func(*metav1.Command) error {
				finalizeOnce()
				return nil
			}}
			d.expect(d.revokeLines(d.t.Context()), "the upgrade was finalized")
			d.expect(d.revokeLines(d.t.Context()), "nil")
		},
	}
	for name, interrupt := range interruptions {
		for _, node := range []string{"running", "starting"} {
			t.Run(name+"/"+node, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					l := newLedgerAtVersion11(t)
					l.do(`apply_policy {sections: 'rules' policy {rules {name: 'team' who: 'user:dan' role: 'developer' repositories: 'team/**'}}}`)
					d := l.restart(t, "n1", entry(t, "dan", "first"))
					d.cfg.Sealer = sealerOf(oldKey)
					d.wantPull(d.bearer(as("dan", "first")), "yes")
					d.setFile("")
					if node == "starting" {
						d = l.newNodeWithFile(t, "n1", d.cfg.Path)
					}
					interrupt(d, l)
					l.restart(t, "n1", entry(t, "dan", "namesake")).wantPull(as("dan", "namesake"), "former user")
				})
			})
		}
	}
}

func TestHalfWrittenFileRevokesNoRegistryToken(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, _ *fakeProviders) {
		d.cfg.Sealer = sealerOf(oldKey)
		dan := entry(d.t, "dan", "first")
		d.run().setFile(dan)
		token := d.bearer(as("dan", "first"))
		rewrite(d.t, d.cfg.Path, entry(d.t, "ben", "ben"))
		time.Sleep(flushInterval + rewriteTime/2) // The node has read the file, and waits for further changes.
		d.setFile(dan)
		d.wantPull(token, "yes")
	})
}

func TestRequestsDoNotShortenTheWaitForARewrite(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, _ *fakeProviders) {
		d.cfg.Sealer = sealerOf(oldKey)
		dan := entry(d.t, "dan", "first")
		d.run().setFile(dan)
		token := d.bearer(as("dan", "first"))
		rewrite(d.t, d.cfg.Path, entry(d.t, "ben", "ben"))
		time.Sleep(flushInterval + rewriteTime - reloadInterval/2)
		d.wantPull(token, "is not in the htpasswd file") // This request checks the file shortly before the wait ends.
		d.setFile(dan)
		d.wantPull(token, "yes")
	})
}

func TestRemovalWhileStoppedRevokesTheTokensOfOtherNodes(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		l.do(roleOfDan)
		dan := entry(d.t, "dan", "first")
		l.do("put_node {node {id: 'n1'}}")
		l.do("put_node {node {id: 'n2'}}")
		l.restart(d.t, "n1", dan)
		other := l.restart(d.t, "n2", dan)
		other.cfg.Sealer = sealerOf(oldKey)
		token := other.bearer(as("dan", "first"))
		other.wantPull(token, "yes")
		l.restart(d.t, "n1", "")
		other.wantPull(token, "has ended")
	})
}

func TestNodeWithoutAFileKeepsTheTokensOfOtherNodes(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
		l.do(roleOfDan)
		dan := entry(d.t, "dan", "first")
		l.do("put_node {node {id: 'n1'}}")
		l.do("put_node {node {id: 'n2'}}")
		one := l.restart(d.t, "n1", dan)
		other := l.restart(d.t, "n2", dan)
		other.cfg.Sealer = sealerOf(oldKey)
		token := other.bearer(as("dan", "first"))
		one.restartWithoutFile()
		other.wantPull(token, "yes")
	})
}

func TestTruncatedFileDelaysARemoval(t *testing.T) {
	for truncatedFor, want := range map[time.Duration]string{rewriteTime: "yes", 3 * flushInterval: "former user"} {
		withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
			l.do(roleOfDan)
			d.run().setFile(entry(d.t, "dan", "first"))
			rewrite(d.t, d.cfg.Path, entry(d.t, "ben", "ben"))
			time.Sleep(flushInterval + rewriteTime/4) // The node has read the file, and waits for further changes.
			rewrite(d.t, d.cfg.Path, "")
			time.Sleep(truncatedFor)
			d.setFile(entry(d.t, "dan", "second"))
			d.wantPull(as("dan", "second"), want)
		})
	}
}

func TestTokenOfAnInactiveSingleSignOnUserStopsAfterAWarning(t *testing.T) {
	const day = 24 * time.Hour
	withProviders(t, func(d *testNode, _ *ledger, _ *fakeProviders) {
		l, gil := newLedgerAtVersion11(d.t), &Person{"gil", "1", []string{"dev"}}
		d.cfg.Ledger = l
		l.do(`apply_policy {sections: 'rules' policy {rules {name: 'r' who: 'group:dev' role: 'admin' repositories: '**'}}}`)
		d.exchange(idToken("", gil))
		token := as("gil", l.issueFrom("user:gil", "corp"))
		time.Sleep(80 * day)
		d.wantPull(token, "yes")
		d.wantUpgradeFinding(l, "of user:gil (days left: 0)")
		l.do("raise_version {version: 12}")
		d.wantPull(token, "must log in again")
		d.expect(d.checkTokenSignOns(d.t.Context()), "nil")
		d.wantPull(as("gil", l.issueFrom("user:gil", "corp")), "yes")
		d.exchange(idToken("", gil))
		time.Sleep(31 * day)
		d.wantPull(token, "yes")
		d.expect(d.checkTokenSignOns(d.t.Context()), "of user:gil (days left: 29)")
	})
}

// issueFrom creates a personal token for a user of an identity provider, as an admin does on a node.
func (l *ledger) issueFrom(subject, source string) string {
	secret, sum := policy.NewSecret(subject, sha256.Sum256([]byte(rand.Text())))
	l.do("issue_secret {subject: '"+subject+"' secret {source: '"+source+"'}}",
		func(c *metav1.Command) { c.GetIssueSecret().Secret.Sha256 = sum[:] })
	return secret
}
