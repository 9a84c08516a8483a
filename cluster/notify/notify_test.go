package notify

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/encoding/prototext"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/payload"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestEachMatchingPushIsDeliveredAsOneEvent(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.push("a/x", "before")
		w.create("a/r", "", "tag", "manifest")
		w.create("a/m", "", "manifest")
		for i, tag := range strings.Fields(numbered("v", 2*searchPageSize)) { // puts a manifest and its tag at every position of a page
			w.push("ab/x", strings.Repeat("other ", i))
			w.push("a/x", tag)
		}
		w.wantDelivered("r", numbered("v", 2*searchPageSize))
		w.wantDelivered("m", "manifest.push")
		for _, want := range []string{"X-Key:[CANARY]", "X-Signature:[sha256=", `"registry":"registry.test"`} {
			if !strings.Contains(w.last, want) {
				t.Errorf("no %s in %s", want, w.last)
			}
		}
		w.do(`remove_webhook {name: "a/r"}`)
		w.push("a/x", "after")
		w.wantDelivered("r", "")
	})
}

func TestOutageLosesNoEventAndLeaksNoSecret(t *testing.T) {
	for _, status := range []int{0, 301, 400, 401, 404, 500, 503} {
		withHarness(t, func(w *harness) {
			w.create("a/r", "")
			w.push("a/x", "v0")
			w.wantDelivered("r", "v0")
			w.rejectPrefix("", status)
			w.push("a/x", "v1 v2")
			time.Sleep(time.Hour)
			w.wantAdvice("is 1h0m0s behind; it is failing")
			if f := w.n.Figures(); f.Lag != time.Hour || f.SetAside != 0 || w.reports.Load() > 5 {
				t.Errorf("status %d: %+v, %d reports", status, f, w.reports.Load())
			}
			w.stop()
			w.must(w.View(w.t.Context(), meta.Read{}, func(v *meta.View) error {
				rows, err := v.Webhooks().All()
				if all := fmt.Sprint(&w.log, rows, w.n.Describe(v, rows[0])); strings.Contains(all, "CANARY") {
					t.Errorf("status %d: %s", status, all)
				}
				return err
			}))
			w.respondWith(nil)
			w.start()
			w.wantDelivered("r", "v1 v2")
			w.wantAdvice("")
		})
	}
}

func TestOutageEndingAtProbeDeadLettersNothing(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("a/r", "")
		status := 500
		w.respondWith(func(_ context.Context, _, event string) int {
			if event == payload.Test {
				status = 200
			}
			return status
		})
		w.push("a/x", "v1 v2")
		time.Sleep(5 * time.Hour)
		w.wantDelivered("r", "webhook.test v1 v2")
	})
}

func TestReceiverAcceptingOnlyIgnoredEventsIsDown(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("a/r", "", "tag", "blob")
		w.rejectPrefix("v", 500)
		w.push("a/x", "v1")
		time.Sleep(3 * time.Hour)
		w.respondWith(nil)
		w.wantDelivered("r", "v1")
		w.rejectPrefix("v", 500)
		w.blob("a/x")
		w.push("a/x", "v2")
		time.Sleep(5 * time.Hour)
		w.respondWith(nil)
		w.wantDelivered("r", "blob.push v2")
	})
}

func TestPoisonEventIsDeadLetteredAndResent(t *testing.T) {
	for _, status := range []int{0, 500} {
		withHarness(t, func(w *harness) {
			w.create("a/r", "")
			w.rejectPrefix("bad", status)
			w.push("a/x", "v1 bad v2")
			time.Sleep(8 * time.Minute)
			w.wantDelivered("r", "v1")
			for range 6 { // the failure time survives changes of leader
				w.start()
				time.Sleep(20 * time.Second)
			}
			w.wantDelivered("r", "v1 v2")
			w.do(`resend_notices {name: "a/r"}`)
			w.push("a/x", "v3")
			w.wantDelivered("r", "v3")
			w.respondWith(nil)
			w.wantDelivered("r", "")
			w.wantAdvice("dead-lettered events (1)")
			w.do(`resend_notices {name: "a/r"}`)
			w.wantDelivered("r", "bad(again)")
			w.wantAdvice("")
		})
	}
}

func TestDeliveryBlocksWhenDeadLetterQueueIsFull(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("a/r", "")
		w.rejectPrefix("bad", 400)
		w.push("a/x", "v1 "+numbered("bad", meta.MaxSetAside+1)+" v2")
		time.Sleep(3 * time.Hour)
		w.wantDelivered("r", "v1")
		w.wantAdvice("no more events can be dead-lettered")
		w.do(`resend_notices {name: "a/r" drop: true}`)
		w.wantDelivered("r", "v1 v2")
		w.wantAdvice("dead-lettered events (1)")
	})
}

//test:race
func TestSlowReceiverIsIsolatedAndSurvivesElections(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("a/slow", "")
		w.create("a/quick", "")
		w.respondWith(func(ctx context.Context, host, _ string) int {
			if host == "slow" && !pace.Sleep(ctx, 7*time.Second) {
				return 0
			}
			return 200
		})
		w.push("a/x", numbered("v", 40))
		w.wantDelivered("quick", numbered("v", 40))
		for range 20 {
			w.start()
			time.Sleep(20 * time.Second)
		}
		w.wantDelivered("slow", numbered("v", 40))
	})
}

//test:race
func TestPartitionedLeaderSendsNothing(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("a/r", "")
		w.partitioned.Store(true)
		w.push("a/x", "v1")
		w.wantDelivered("r", "")
		w.partitioned.Store(false)
		w.wantDelivered("r", "v1")
	})
}

func TestIdleWebhooksAdvanceCursorsWithFewProposals(t *testing.T) {
	withHarness(t, func(w *harness) {
		for i := range 20 {
			w.create(fmt.Sprintf("p%d/r", i), "", "tag.delete")
		}
		var last uint64
		for range 30 {
			last = w.push("p1/x", "v")
			time.Sleep(time.Second)
		}
		time.Sleep(reportInterval + time.Minute)
		v := w.State().View()
		defer v.Close()
		if slowest, _ := v.Followers().Slowest(); slowest.Index < last || w.reports.Load() > 2 {
			t.Errorf("%d reports; the slowest is at %v of %d", w.reports.Load(), slowest, last)
		}
	})
}

func TestTrimmedEventsAreReplacedByCurrentTags(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("b/r", "")
		w.push("b/x", "told moved")
		w.wantDelivered("r", "told moved")
		w.rejectPrefix("", 503)
		w.push("b/x", "moved moved later gone")
		w.do(`delete_tag {repository: "b/x" tag: "gone"}`)
		w.push("b/y", numbered("v", 40))
		w.push("a/x", "foreign")
		w.push("c/x", "foreign")
		w.do(`trim_events {before: %d limit: 1000}`, w.push("b/x", "later"))
		w.rejectPrefix("v020", 503)
		time.Sleep(time.Minute)
		w.start() // in the middle of the catch-up
		w.respondWith(nil)
		w.wantDelivered("r", strings.ReplaceAll("moved "+numbered("v", 40)+" later", " ", "(now) "))
	})
}

func TestTrimmedDeletionsAreLogged(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("a/r", "", "tag.delete")
		w.stop()
		w.push("a/x", "gone")
		w.do(`trim_events {before: %d limit: 1000}`, 1+w.do(`delete_tag {repository: "a/x" tag: "gone"}`))
		w.start()
		w.wantDelivered("r", "")
		if w.stop(); strings.Count(w.log.String(), "trimmed") != 1 {
			t.Errorf("the log has %q", &w.log)
		}
	})
}

const annPolicy = `apply_policy {revision: %d end_initial: true sections: "rules" policy {
	rules {name: "root" who: "user:root" role: "admin" repositories: "**"}
	rules {name: "b" who: "user:ann" role: "viewer" repositories: "b/**"}
	rules {name: "a" who: ["user:ann", "group:leads"] role: %q repositories: "a/**"}}}`

func TestWebhookStopsWhenCreatorLosesPermissions(t *testing.T) {
	const account = `note_account {subject: "user:bob" account {source: "ldap" id: %q groups: %q}}`
	for names, end := range map[string]func(*harness){
		"user:ann is disabled": func(w *harness) { w.do(`disable_subject {subject: "user:ann" disabled: true}`) },
		"only the role viewer": func(w *harness) { w.do(annPolicy, 1, "viewer") },
		"file lacks ann":       func(w *harness) { w.noUsers.Store(true) },
		"user:bob may not":     func(w *harness) { w.do(account, "1", "others") },
		"the account of user:bob": func(w *harness) {
			w.do(`forget_account {subject: "user:bob"}`)
			w.do(account, "namesake", "leads")
		},
	} {
		withHarness(t, func(w *harness) {
			w.do(annPolicy, 0, "admin")
			creator := `subject: "user:ann"`
			if strings.Contains(names, "bob") {
				creator = fmt.Sprintf(`subject: "user:bob" source: "ldap" issued: %d`, w.do(account, "1", "leads"))
			}
			w.create("a/r", creator, "tag.push", "manifest.pull")
			w.rejectPrefix("v2", 503)
			w.push("a/x", "v1 v2")
			w.wantDelivered("r", "v1")
			end(w)
			w.respondWith(nil)
			w.n.Pulled("manifest.pull", &metav1.Event{Repository: "a/x"})
			w.wantDelivered("r", "")
			w.wantAdvice("is stopped: its creator no longer has the required permissions")
			w.wantAdvice(names)
		})
	}
}

func TestMountSourceRespectsCreatorsTokenScope(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.do(annPolicy, 0, "admin")
		issued := w.do(`issue_secret {subject: "user:ann" secret {sha256: "%032d" limit {role: "admin" repositories: "a/**"}}}`, 0)
		w.create("a/limited", fmt.Sprintf(`subject: "user:ann" secret: "3030303030303030" issued: %d`, issued))
		w.create("a/whole", `subject: "user:ann"`)
		v := w.State().View()
		defer v.Close()
		for name, want := range map[string]string{"a/limited": "", "a/whole": "b/x"} {
			row, _ := v.Webhooks().Named(name)
			h, err := w.n.open(v, row)
			w.must(err)
			if m := w.n.message(v, h, &metav1.Notice{Event: &metav1.Event{Action: metav1.Action_ACTION_MOUNT_BLOB, Subject: "b/x"}}); m.From != want {
				t.Errorf("%s is told %q", name, m.From)
			}
		}
	})
}

func endpoint(name string) Endpoint {
	return Endpoint{Name: name, URL: "http://" + name, Timeout: time.Second, Backoff: time.Second}
}

func TestEndpointStartsAtRegistrationAndSurvivesLeaderWithoutIt(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.push("a/x", numbered("old", 9))
		time.Sleep(time.Second)
		w.prepare(endpoint("e"))
		w.push("a/x", "v1")
		w.run()
		w.wantDelivered("e", "v1")
		w.start()
		w.push("a/x", "v2")
		w.wantDelivered("e", "")
		w.wantAdvice("behind; it is failing: on the leader: this endpoint is missing or disabled")
		w.start(endpoint("e"))
		w.wantDelivered("e", "v2")
		w.wantAdvice("")
	})
}

func TestEndpointCanOverrideContentType(t *testing.T) {
	withHarness(t, func(w *harness) {
		e := endpoint("e")
		e.Headers = map[string][]string{"content-type": {"application/vnd.docker.distribution.events.v1+json"}}
		w.start(e)
		w.push("a/x", "v1")
		if w.wantDelivered("e", "v1"); !strings.Contains(w.last, "Content-Type:[application/vnd.docker.distribution.events.v1+json]") {
			t.Errorf("got %s", w.last)
		}
	})
}

func TestARestoredClusterSendsNothingUntilItIsResumed(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("a/r", "")
		for _, id := range []string{"second", "third"} {
			w.stop()
			w.must(w.Close())
			w.must(meta.Restore(w.store, meta.Restoration{ClusterID: id, Epoch: id, Life: id, NodeID: id, Configuration: []byte(id)}))
			w.openLedger()
			w.start(endpoint(id))
			w.create("a/new"+id, "")
			w.push("a/x", "v1")
			w.wantDelivered("new"+id, "v1")
			w.n.Pulled("manifest.pull", &metav1.Event{Repository: "a/x", Tag: "pulled"})
			w.wantDelivered("r", "")
			w.wantDelivered(id, "")
			w.wantAdvice("is paused")
			w.do(`resume_webhooks {}`)
			w.wantDelivered("r", "v1")
			w.wantDelivered(id, "v1")
		}
	})
}

func TestWebhookSurvivesSecretRotation(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("a/r", "")
		next := trust.GenerateSecret()
		w.keys.Reload([]string{next})
		w.push("a/x", "v1")
		w.wantDelivered("r", "")
		w.wantAdvice("a cluster secret that this node does not have")
		w.keys.Reload([]string{next, w.secret})
		w.wantDelivered("r", "v1")
		w.keys.Reload([]string{next})
		w.push("a/x", "v2")
		w.wantDelivered("r", "v2")
	})
}

//test:race
func TestPullsWaitInABoundedQueue(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.create("a/r", "", "manifest")
		if time.Sleep(time.Minute); w.n.WantsPulls() {
			t.Error("nobody has asked for pulls")
		}
		w.create("a/pulls", "", "manifest.pull")
		time.Sleep(time.Minute)
		w.respondWith(func(context.Context, string, string) int { time.Sleep(time.Millisecond); return 200 })
		for range 1 + maxPulls + 7 {
			w.n.Pulled("manifest.pull", &metav1.Event{Repository: "a/x", Tag: "v1"})
			w.n.Pulled("manifest.pull", &metav1.Event{Repository: "b/x", Tag: "foreign"})
			synctest.Wait()
		}
		if w.wantDelivered("pulls", "v1"); w.n.Figures().Dropped != 7 {
			t.Errorf("%+v", w.n.Figures())
		}
	})
}

func TestRedirectKeepsBodyAndDropsSecretsAcrossOrigins(t *testing.T) {
	for _, host := range []string{"r", "moved", "r:8443", "below.r"} {
		withHarness(t, func(w *harness) {
			w.location = "https://" + host + "/moved"
			w.create("a/r", "")
			next := 307
			w.respondWith(func(context.Context, string, string) (status int) { status, next = next, 200; return status })
			w.push("a/x", "v1")
			w.wantDelivered(host, "v1")
			for name, want := range map[string]bool{"Referer": false, "Content-Type": true, "CANARY": host == "r", "X-Signature": host == "r"} {
				if strings.Contains(w.last, name) != want {
					t.Errorf("%s at %s: %s", name, host, w.last)
				}
			}
		})
	}
}

func TestEndpointCanOverrideHostHeader(t *testing.T) {
	withHarness(t, func(w *harness) {
		e := endpoint("e")
		e.Headers = http.Header{"host": {"virtual.test"}}
		w.start(e)
		w.push("a/x", "v1")
		if w.wantDelivered("e", "v1"); !strings.HasPrefix(w.last, "virtual.test ") {
			t.Error(w.last)
		}
	})
}

func TestRestoredTagIsDeliveredWhenVisibleOrAfterAMinute(t *testing.T) {
	for _, ends := range []bool{true, false} {
		withHarness(t, func(w *harness) {
			w.do(`open_term {term: 2 node_id: "solo" settings {grace: 1 upload_lifetime: 1 trash {keep: %d}}}`, time.Hour)
			life := w.push("a/x", "v1")
			w.do(`delete_repository {repository: "a/x" limit: 100}`)
			w.create("a/r", "", "tag")
			w.do(`restore_repository {repository: "a/x" life: %d}`, life)
			w.do(`restore_content {repository: "a/x" life: %d manifests: "\x01%32s" tags {tag: "v1" digest: "\x01%32[2]s"}}`, life, "v1")
			w.respondWith(func(context.Context, string, string) int { t.Error("told while it is hidden"); return 200 })
			time.Sleep(time.Minute - time.Second)
			if w.respondWith(nil); ends {
				w.do(`restore_repository {repository: "a/x" life: %d done: true}`, life)
			}
			w.wantDelivered("r", "v1")
		})
	}
}

func TestReceiverWithoutTLSIsDiagnosed(t *testing.T) {
	for _, err := range []error{http.ErrSchemeMismatch, tls.RecordHeaderError{}} {
		if got := describeError(fmt.Errorf("post: %w", err), 0); !strings.Contains(got, "TLS") {
			t.Errorf("%T: %s", err, got)
		}
	}
}

func TestOnlyEndpointsBypassEgressFilter(t *testing.T) {
	withHarness(t, func(w *harness) {
		w.prepare(endpoint("e"))
		w.n.filtered = New(w.n.cfg).filtered
		w.run()
		w.create("a/r", "")
		w.push("a/x", "v1")
		w.wantDelivered("e", "v1")
		w.wantAdvice("does not resolve")
	})
}

func TestInvalidWebhookIsRejectedWithoutLeakingSecrets(t *testing.T) {
	withHarness(t, func(w *harness) {
		for request, names := range map[string]string{
			`format: "irc"`:                                      "expected cloudevents",
			`format: "harbor" actions: "blob"`:                   "the format harbor supports only",
			`target {url: "r/CANARY"}`:                           "begins with https",
			`target {url: "http://r/%zCANARY"}`:                  "begins with https",
			`target {url: "http://r" headers: "CANARY"}`:         "Name: value",
			`target {url: "http://r" headers: "a b:CANARY"}`:     "Name: value",
			`target {url: "http://r" headers: "host:CANARY"}`:    "set automatically",
			`target {url: "http://r" headers: "Trailer:CANARY"}`: "set automatically",
			`target {url: "http://[::1]/CANARY"}`:                "egress.allow",
		} {
			req := &adminv1.CreateWebhookRequest{}
			w.must(prototext.Unmarshal([]byte(request), req))
			if _, err := w.n.Prepare(w.t.Context(), req); !strings.Contains(fmt.Sprint(err), names) || strings.Contains(err.Error(), "CANARY") {
				t.Errorf("%s: %v", request, err)
			}
		}
	})
}
