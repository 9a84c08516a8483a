package chaos

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/proxy"
	"github.com/pontoon-registry/pontoon/chaos/slapd"
)

// TestEveryAlertFiresByItsCauseAndClears, and the dashboard shows what happened. Causes that do not disturb each other overlap.
func TestEveryAlertFiresByItsCauseAndClears(t *testing.T) {
	t.Parallel()
	w := newMonitored(t)
	w.largeLayersAlarmNobody()
	w.recordsAreLost()
	w.anUpstreamLimits()
	mendWebhooks, mendFeeds := w.webhooksFail(), w.feedsStall()
	w.spaceAndLoginsGoWrong()
	w.storeGoesWrong()
	mendFeeds()
	mendWebhooks()
	w.quiet() // before a restart can clear anything
	w.nodesFail()
	w.quiet()
	for _, r := range shippedAlerts(t) {
		if name := alertName(r.Alert, r.Labels["severity"]); uncaused[r.Alert] {
			t.Logf("NOT RUN: no cause for %s is built here; only promtool tries its rule", name)
		} else if !w.fired[name] && !ofVerdicts(r) {
			t.Errorf("this test has no cause for %s", name)
		}
	}
	w.dashboardShowsIt()
}

// largeLayersAlarmNobody: each pull takes over a second, and for longer than any alert waits none fires.
func (w *monitored) largeLayersAlarmNobody() {
	r, digest := w.olga(), w.push("models/large", "v1", 24*mebibyte)
	w.until(fmt.Sprintf(`histogram_quantile(0.05, rate(registry_http_request_duration_seconds_bucket{handler="blob"}[10s])) > 0.5
		and on () vector(time()) > %d unless on () last_over_time(ALERTS{alertstate="firing"}[10s])`, time.Now().Add(longestWait).Unix()+2), func() {
		res, err := r.client.Get(r.base + "/v2/models/large/blobs/" + digest)
		must(w.t, err)
		defer w.transport.CloseIdleConnections() // the buffers of a used one could hold the whole layer
		defer res.Body.Close()
		pause(w.t.Context(), 1500*time.Millisecond)
		if n, err := io.Copy(io.Discard, res.Body); n != 24*mebibyte {
			w.t.Fatalf("pulled %d bytes: %s, %v", n, res.Status, err)
		}
	})
}

// webhooksFail for what is pushed from now on: one receiver is away, one refuses a tag, and the maker of a third is disabled.
func (w *monitored) webhooksFail() (mend func()) {
	var mended atomic.Bool
	receiver := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		switch body, _ := io.ReadAll(r.Body); {
		case mended.Load():
		case r.URL.Path == "/away":
			rw.WriteHeader(http.StatusServiceUnavailable)
		case strings.Contains(string(body), "dev-1"):
			rw.WriteHeader(http.StatusBadRequest)
		}
	}))
	w.t.Cleanup(receiver.Close)
	n, remote := w.nodes[0], newProgram(w.t, pontoon(w.t))
	n.operate("webhook", "create", "team/away", receiver.URL+"/away")
	n.operate("webhook", "create", "team/picky", receiver.URL)
	maker := n.issue("maker", "robot", "create", "maker", "--role", "admin", "--repositories", "web/**")
	replaceFile(w.t, w.file("config.json"), fmt.Sprintf(`{"auths": {%q: {"auth": %q}}}`, w.cluster.balancer, strings.TrimPrefix(maker.basic(), "Basic ")))
	remote.env = append(remote.env, "DOCKER_CONFIG="+w.files)
	asMaker := func(args ...string) {
		_, err := remote.run(w.t.Context(), append(args, "--registry", w.cluster.balancer, "--registry-ca", w.file("ca.crt"))...)
		must(w.t, err)
	}
	asMaker("webhook", "create", "web/orphan", receiver.URL)
	mendMirrors := w.mirrorsFail(asMaker)

	w.expect("WebhookLags", "EventsSetAside", "WebhookHalted")
	resume := w.later()
	n.operate("robot", "disable", "maker")
	return func() {
		resume()
		w.fire()
		mended.Store(true)
		mendMirrors()
		n.operate("webhook", "resend", "team/picky")
		n.operate("robot", "enable", "maker")
	}
}

// feedsStall begins what must last for over a minute; mend waits for its alerts first.
func (w *monitored) feedsStall() (mend func()) {
	w.expect("BackupLogLags", "BackupOverdue!", "AuditLags")
	resume := w.later()
	w.expect("BackupFails")
	lift := w.spoil(proxy.Rule{Keys: regexp.MustCompile("backup"), Operations: proxy.Writes(), Effect: proxy.Effect{Do: proxy.Refuse, Code: "AccessDenied"}})
	w.endSyslog()
	return func() {
		resume()
		w.fire()
		lift()
		w.serveSyslog()
	}
}

func (w *monitored) spaceAndLoginsGoWrong() {
	first, disk := w.nodes[0], filepath.Join(w.cluster.data, w.follower().name)
	ann := account{name: "ann", password: "ann-password"}
	w.logIn(ann)

	w.expect("DiskFilling", "QuotaFilling", "RetentionWaits")
	mustFill(w.t, disk, monitoredDisk*mebibyte*22/100)
	first.operate("quota", "set", "team", "--bytes", "10MiB")
	w.push("team/app", "v1", 6*mebibyte)
	w.push("team/app", "dev-0", mebibyte) // a run may delete half of the tags of a small project without approval
	w.push("team/app", "dev-1", mebibyte)
	replaceFile(w.t, w.file("retention.yml"), "schedule: '@every 10s'\n"+noBuilds)
	first.operate("retention", "set", w.file("retention.yml"), "--yes")

	w.expect("LDAPFails", "IssuerFails", "RobotSecretExpires", "PublicCertificateExpires!", "NodeCertificateExpires!", "FailedLogins")
	w.directory.Kill()
	replaceFile(w.t, w.file("keys"), "half a file")
	first.operate("robot", "create", "ci", "--role", "viewer", "--repositories", "team/**", "--expires", "6d")
	w.certify(6, "public", "node2")
	for range 5 {
		w.logIn(account{name: "ben", password: "a former one"})
	}
	w.fire()

	w.expect("DiskFilling!", "DiskFull!", "QuotaFilling!", "QuotaRefuses", "LoginsBraked")
	mustFill(w.t, disk, monitoredDisk*mebibyte*10/100)
	w.push("team/app", "dev-2", mebibyte)
	if w.olga().pushBlob(w.t.Context(), "team/app", noise("too much", 11*mebibyte)) == nil {
		w.t.Error("the quota took more than it has")
	}
	for i := range 11 {
		w.client(first, account{name: "ben", password: fmt.Sprint("wrong", i)}).do(w.t.Context(), http.MethodGet, "/v2/", nil, nil)
	}
	w.fire()

	empty(w.t, disk)
	first.operate("retention", "apply", "--yes") // which makes room in the quota too
	first.operate("robot", "rotate", "ci", "--expires", "90d")
	w.directory.Serve(slapd.Person("ann"))
	w.publishKeys()
	w.certify(90, "public", "node2")
	w.until("max(pontoon_logins_failed_in_a_row) == 0", w.transport.CloseIdleConnections, func() { w.logIn(person("ben")) })
}

// follower is not the first node, with which the clients talk.
func (w *monitored) follower() *node { return w.cluster.others(w.cluster.leader(time.Minute))[1] }

// recordsAreLost: a busy node can write neither its audit trail nor its log.
func (w *monitored) recordsAreLost() {
	n := w.nodes[0]
	w.expect("AuditFails", "AuditLost!", "LogDropped")
	mustFill(w.t, w.file("audit-"+n.name), 0)
	defer empty(w.t, w.file("audit-"+n.name))
	read, err := n.proc.taker.stop()
	must(w.t, err)
	defer read()
	header := http.Header{"Accept": {mediaManifest}, "User-Agent": {strings.Repeat("builder ", 100)}}
	w.fire(func() {
		var group sync.WaitGroup
		for range 16 {
			group.Go(func() {
				for range 150 {
					w.olga().do(w.t.Context(), http.MethodGet, "/v2/models/large/manifests/v1", header, nil)
				}
			})
		}
		group.Wait()
	})
}

func (w *monitored) storeGoesWrong() {
	digest, lost := w.push("web/site", "v1", 300<<10), w.push("web/site", "v2", 212<<10)
	pull := func() { w.olga().blob(w.t.Context(), "web/site", digest) }
	w.expect("LayerLost!")
	must(w.t, os.Remove(w.bucket.object(w.t, 212<<10)))
	w.fire(func() { w.olga().blob(w.t.Context(), "web/site", lost) })
	w.push("web/site", "v2", 212<<10)

	w.expect("SlowPulls")
	lift := w.spoil(proxy.Rule{Method: http.MethodGet, Effect: proxy.Effect{Do: proxy.Lag, For: 700 * time.Millisecond}})
	w.fire(pull)
	lift()

	w.expect("StoreRefuses!", "ServerErrors!")
	lift = w.spoil(proxy.Rule{Effect: proxy.Effect{Do: proxy.Refuse, Code: "AccessDenied"}})
	w.fire(pull, func() { w.olga().pushBlob(w.t.Context(), "web/site", []byte("refused")) })
	lift()

	w.expect("StoreDown!")
	w.bucket.server.kill()
	w.fire(pull)
	w.bucket.restart()
	w.await("the store", func() error { return w.olga().blob(w.t.Context(), "web/site", digest) })
}

func (w *monitored) nodesFail() {
	w.expect("LeaderUnstable")
	w.fire(func() {
		w.cluster.voting()
		leader := w.cluster.leader(time.Minute)
		leader.proc.pause()
		pause(w.t.Context(), 2500*time.Millisecond)
		leader.proc.wake()
	})

	last := w.nodes[2]
	w.expect("NodeDown", "NoFailureTolerance")
	last.proc.kill()
	w.fire()

	w.expect("WrongStore!")
	last.reconfigure("  s3:\n", "  s3:\n    rootdirectory: /typo\n")
	last.start()
	w.fire()
	last.reconfigure("    rootdirectory: /typo\n", "")

	w.expect("NoLeader!", "CollectionOverdue", "RetentionOverdue")
	last.proc.kill()
	w.nodes[1].proc.kill()
	w.fire()

	w.expect("AllNodesDown!")
	w.nodes[0].proc.kill()
	w.fire()
	w.cluster.start()
	// No alert may be quiet for lack of metrics, or because it waits anew.
	w.until("sum(pontoon_failure_tolerance) == 3 and count(min_over_time(pontoon_task_due[10s]) == 0) == 9 unless on () ALERTS")
}

// uncaused are the alerts that need an adopted store, another cluster secret or a restore, which this cluster does not have.
var uncaused = map[string]bool{
	"PontoonOldStoreUnreadable": true, "PontoonOldStoreStuck": true, "PontoonAdoptedLayersLost": true,
	"PontoonRemoteLocked": true, "PontoonPausedSinceRestore": true,
	"PontoonScannerDegraded": true, "PontoonScansFail": true, "PontoonVEXUnreadable": true,
}
