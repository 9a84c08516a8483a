package auth

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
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
		l.do("put_node {node {id: 'n1'}}")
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

func TestMissingMajorityIsSuspendedAndKeepsItsTokens(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, w *fakeProviders) {
		d.bearer(as("carla", "c"))
		d.bearer(as("dan", "d"))
		token, people := as("dan", l.issueFrom("user:dan", "ldap")), w.people
		w.people = nil
		for range 2 {
			d.expect(d.recheck(d.t.Context()), "user:carla, user:dan)")
			d.wantPull(token, "no longer in the directory")
			time.Sleep(2 * forgetAfter)
		}
		w.people = people
		d.expect(d.recheck(d.t.Context()), "nil")
		d.wantPull(token, "yes")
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

func TestLockedMajorityIsSuspended(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, w *fakeProviders) {
		carla, dan, fay := d.bearer(as("carla", "c")), d.bearer(as("dan", "d")), d.bearer(as("fay", "f"))
		w.errs = map[string]error{"carla": ErrLocked, "dan": ErrLocked}
		d.expect(d.recheck(d.t.Context()), "nil")
		d.wantPull(carla, "no longer in the directory")
		d.wantPull(dan, "no longer in the directory")
		d.wantPull(fay, "yes")
	})
}

func TestDuplicateNameDoesNotPreventARecheck(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, w *fakeProviders) {
		dan, eve, duplicate := d.bearer(as("dan", "d")), d.bearer(as("eve", "e")), errors.New("several entries")
		w.errs = map[string]error{"dan": duplicate, "eve": duplicate}
		w.people["eve"] = Person{"eve", "e", []string{"dev"}}
		d.expect(d.recheck(d.t.Context()), "several entries")
		d.wantPull(dan, "yes")
		d.wantPull(eve, "DENIED")
		w.people["dan"] = Person{"dan", "d", nil}
		d.expect(d.recheck(d.t.Context()), "several entries")
		d.wantPull(dan, "DENIED")
		w.errs = map[string]error{"dan": duplicate, "d": ErrLocked}
		d.expect(d.recheck(d.t.Context()), "nil")
		d.wantPull(dan, "no longer in the directory")
	})
}

func TestDisabledPersonStaysBlockedAfterARename(t *testing.T) {
	withProviders(t, func(d *testNode, l *ledger, w *fakeProviders) {
		d.wantPull(as("dan", "d"), "yes") // the others have not logged in
		for _, name := range []string{"dan", "fay", "Carla"} {
			l.do("disable_subject {subject: 'user:" + name + "' disabled: true}")
		}
		d.expect(d.recheck(d.t.Context()), "nil")
		for _, name := range []string{"dan", "fay", "carla"} {
			w.people[name+"2"] = Person{name + "2", name[:1], []string{"dev"}}
			w.people[name] = Person{name, "new " + name, nil}
			if name != "carla" {
				d.wantPull(as(name, "new "+name), "belongs to another user")
			}
			d.wantPull(as(name+"2", name[:1]), "is the same person")
		}
	})
}

func TestRenamedEntryIsFoundByID(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, w *fakeProviders) {
		w.people["danny"], w.people["dan"] = Person{"danny", "d", nil}, Person{"dan", "new", nil}
		for id, want := range map[string]string{"d": "danny", "new": "", "gone": ""} {
			if got, err := d.RenamedEntry(d.t.Context(), "dan", id); got != want || err != nil {
				t.Errorf("%s: got %q, %v; want %q", id, got, err, want)
			}
		}
	})
}

func TestRejectedSingleSignOnSuspendsTheAccount(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, _ *fakeProviders) {
		token := func(id, group string) string { return idToken("", &Person{"gil", id, []string{group}}) }
		earlier := d.exchange(token("1", "dev"))
		d.expect(d.exchange(token("2", "former")), "not admitted")
		d.wantPull(as("gil", token("1", "former")), "not admitted")
		d.wantPull(earlier, "yes")
		d.expect(d.exchange(token("1", "former")), "not admitted")
		d.wantPull(earlier, "UNAUTHENTICATED")
		d.wantPull(d.exchange(token("1", "dev")), "yes")
		d.wantPull(earlier, "yes")
	})
}

func TestTokensNeedTheSameLineAfterARemovalWithARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, ann, ben := newLedger(t), entry(t, "ann", "ann"), entry(t, "ben", "ben")
		token := basic("ann", l.issue("user:ann", ""))
		restart := func(node, lines string) *testNode {
			d := l.newNodeWithFile(t, node, file(t, lines))
			d.expect(errors.Join(d.revokeLines(t.Context()), d.recordUsers(t.Context())), "nil")
			return d
		}
		restart("n1", ann+ben).wantPull(token, "yes")
		restart("n1", ben)
		restart("n2", ann+ben) // an outdated file ends no suspension
		restart("n1", entry(t, "ann", "namesake")+ben).wantPull(token, "create a new token")
		restart("n1", ann+ben).wantPull(token, "yes")
	})
}

func TestRolesOfAFormerHtpasswdUserStayReserved(t *testing.T) {
	for name, c := range map[string]struct {
		before         time.Duration
		decision, want string
	}{
		"removed at once": {0, "remove_roles {subject: 'user:ann'}", "DENIED"},
		"removed later":   {2 * flushInterval, "move_users {moves {subject: 'user:ann' new_subject: 'user:ann' account {source: 'ldap' id: 'a'}}}", "yes"},
	} {
		t.Run(name, func(t *testing.T) {
			withProviders(t, func(d *testNode, l *ledger, _ *fakeProviders) {
				l.do(strings.Replace(roleOfDan, "user:dan", "user:ann", 1))
				d.run()
				time.Sleep(c.before)
				rewrite(d.t, d.cfg.Path, entry(d.t, "ben", "ben"))
				time.Sleep(2 * flushInterval)
				d.expect(d.recheck(d.t.Context()), "nil")
				d.wantPull(as("ann", "a"), "another user, from the htpasswd file")
				l.do(c.decision)
				d.wantPull(as("ann", "a"), c.want)
			})
		})
	}
}

func newLedgerAtVersion11(t *testing.T) *ledger {
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := kv.OpenMemory()
	must(err)
	state, err := meta.Open(store)
	must(err)
	first := metatest.Command(t, "init_cluster {cluster_id: 'solo' epoch: 'e' incarnation: 1 version: 11}")
	data, err := proto.Marshal(&metav1.Entry{Format: 1, Commands: []*metav1.Command{first}})
	must(err)
	_, err = state.Apply([]meta.LogEntry{{Index: 1, Term: 1, Data: data}})
	must(errors.Join(err, state.Close()))
	solo, err := meta.NewSolo(store, metatest.Now)
	must(err)
	t.Cleanup(func() { must(errors.Join(solo.Close(), store.Close())) })
	must(solo.Configure(t.Context(), meta.DefaultSettings()))
	return &ledger{Solo: solo, t: t}
}

func TestTokensOfUsersWhoLeftBeforeTheUpgradeEnd(t *testing.T) {
	for name, wait := range map[string]time.Duration{"namesake at once": 0, "namesake later": time.Minute} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, ben := newLedgerAtVersion11(t), entry(t, "ben", "ben")
				token := func(user string) string { return basic(user, l.issue("user:"+user, "")) }
				for _, node := range []string{"n1", "n2", "n3"} {
					l.do("put_node {node {id: '" + node + "' min_version: 1 max_version: 12}}")
				}
				leaver, elsewhere := token("ann"), token("cat")
				d := l.newNodeWithFile(t, "n1", file(t, ben)).run()
				time.Sleep(time.Second)
				other := l.newNodeWithFile(t, "n2", file(t, ben+entry(t, "cat", "cat"))).run()
				time.Sleep(time.Minute + time.Second)
				other.wantPull(elsewhere, "yes")
				other.wantUpgradeFinding(l, "user:ann, user:cat")
				l.do("raise_version {version: 12}")
				early := token("dan")          // created before the user is added
				l.do("add_pulls {lost: true}") // as after a crash
				l.newNodeWithFile(t, "n3", file(t, ben)).run()
				time.Sleep(wait)
				rewrite(t, d.cfg.Path, ben+entry(t, "ann", "namesake")+entry(t, "dan", "dan"))
				time.Sleep(flushInterval)
				d.wantPull(leaver, "create a new token")
				time.Sleep(time.Minute)
				l.do(strings.Replace(confirmAnn, "ann", "cat", 1))
				other.wantPull(elsewhere, "yes")
				d.wantPull(early, "yes")
				d.wantPull(token("ann"), "yes")
			})
		})
	}
}

func TestTheUpgradeCheckKnowsTheFileAndTheDirectory(t *testing.T) {
	withProviders(t, func(d *testNode, _ *ledger, w *fakeProviders) {
		l := newLedgerAtVersion11(d.t)
		l.do("note_account {subject: 'user:eve' account {source: 'ldap' id: 'e'}}")
		l.do(`apply_policy {sections: 'rules' policy {rules {name: 'r' role: 'viewer' repositories: '**'
			who: ['user:ben', 'user:dan', 'user:gone', 'user:gil@corp.test']}}}`)
		v := l.State().View()
		defer v.Close()
		for fault, want := range map[error]string{nil: "inherit: user:gone: ", ErrUnavailable: "inherit: user:dan, user:gone: "} {
			w.fault = fault
			findings, err := v.CheckUpgradeWith(0, d.CurrentUsers(d.t.Context()))
			d.expect(findings, want)
			d.expect(err, "nil")
		}
	})
}

func TestWebhooksOfAnInactiveSingleSignOnUserStopAfterAWarning(t *testing.T) {
	const day = 24 * time.Hour
	for _, finalized := range []bool{true, false} {
		withProviders(t, func(d *testNode, _ *ledger, _ *fakeProviders) {
			l, gil := newLedgerAtVersion11(d.t), &Person{"gil", "1", []string{"dev"}}
			d.cfg.Ledger = l
			l.do(`apply_policy {sections: 'rules' policy {rules {name: 'r' who: 'group:dev' role: 'admin' repositories: '**'}}}`)
			d.exchange(idToken("", gil))
			state := func() (text string) {
				l.do("tidy {}")
				v := l.State().View()
				defer v.Close()
				all, _ := v.Automations("")
				findings, _ := v.CheckUpgrade(v.WallTime())
				return fmt.Sprint(v.Access().CheckCreator(all[0]), "; ", d.checkSignOns(d.t.Context()), "; ", findings)
			}
			v := l.State().View()
			l.do(fmt.Sprintf(`envelope {actor {subject: 'user:gil' source: 'corp' issued: %d}}
				create_webhook {webhook {name: 'w' repositories: '**'}}`, meta.LoginGeneration(v.Access().Account("user:gil"))))
			v.Close()
			if finalized {
				l.do("raise_version {version: 12}")
			}
			time.Sleep(30 * day)
			d.expect(state(), "<nil>; <nil>; []")
			time.Sleep(day)
			if finalized {
				d.expect(state(), "<nil>; replication rules or webhooks will stop")
			}
			d.expect(state(), "of user:gil (days left: 29)")
			time.Sleep(30 * day)
			if !finalized {
				d.expect(state(), "<nil>; <nil>; [finalizing the upgrade stops")
				l.do("raise_version {version: 12}")
			}
			d.expect(state(), "must log in again; <nil>; []")
			d.exchange(idToken("", gil))
			d.expect(state(), "<nil>; <nil>; []")
		})
	}
}
