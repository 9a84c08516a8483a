package soak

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

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/promtest"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
	"github.com/pontoon-registry/pontoon/chaos/slapd"
)

// TestAlertsFireAndClear triggers the cause of each alert, and verifies that the alert fires, clears and
// shows on the dashboard. Independent causes overlap.
func TestAlertsFireAndClear(t *testing.T) {
	t.Parallel()
	w := newMonitored(t)
	w.checkLargeLayersFireNoAlert()
	w.causeRecordLoss()
	w.causeUpstreamRateLimit()
	mendWebhooks, mendFeeds := w.causeWebhookFailures(), w.stallFeeds()
	w.causeSpaceAndLoginAlerts()
	w.causeStoreAlerts()
	mendFeeds()
	mendWebhooks()
	w.WaitCleared() // before a restart could clear an alert
	w.causeNodeFailures()
	w.WaitCleared()
	for _, r := range promtest.ShippedAlerts(t) {
		if name := promtest.AlertName(r.Alert, r.Labels["severity"]); untriggeredAlerts[r.Alert] {
			t.Logf("NOT RUN: this test does not trigger %s; only promtool tests its rule", name)
		} else if !w.Fired[name] && !promtest.IsPolicyAlert(r) {
			t.Errorf("this test does not trigger %s", name)
		}
	}
	w.checkDashboard()
}

// checkLargeLayersFireNoAlert verifies that no alert fires when pulls of a large layer take over a second each, for longer
// than any alert's pending period.
func (w *monitored) checkLargeLayersFireNoAlert() {
	r, digest := w.olga(), w.push("models/large", "v1", 24*harness.MiB)
	w.WaitForResult(fmt.Sprintf(`histogram_quantile(0.05, rate(registry_http_request_duration_seconds_bucket{handler="blob"}[10s])) > 0.5
		and on () vector(time()) > %d unless on () last_over_time(ALERTS{alertstate="firing"}[10s])`, time.Now().Add(promtest.MaxPending).Unix()+2), func() {
		res, err := r.HTTP.Get(r.BaseURL + "/v2/models/large/blobs/" + digest)
		harness.Must(w.T, err)
		defer w.transport.CloseIdleConnections() // a reused connection's buffers could hold the whole layer
		defer res.Body.Close()
		harness.Sleep(w.T.Context(), 1500*time.Millisecond)
		if n, err := io.Copy(io.Discard, res.Body); n != 24*harness.MiB {
			w.T.Fatalf("pulled %d bytes: %s, %v", n, res.Status, err)
		}
	})
}

// causeWebhookFailures makes webhooks fail for later pushes: one receiver is down, one rejects a tag, and the creator of a third
// is disabled.
func (w *monitored) causeWebhookFailures() (repair func()) {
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
	w.T.Cleanup(receiver.Close)
	n, remote := w.nodes[0], clienttools.NewProgram(w.T, harness.Binary(w.T))
	n.MustCLI("webhook", "create", "team/away", receiver.URL+"/away")
	n.MustCLI("webhook", "create", "team/picky", receiver.URL)
	maker := n.IssueCredential("maker", "robot", "create", "maker", "--role", "admin", "--repositories", "web/**")
	harness.ReplaceFile(w.T, w.file("config.json"), fmt.Sprintf(`{"auths": {%q: {"auth": %q}}}`, w.cluster.BalancerAddr, strings.TrimPrefix(maker.BasicAuth(), "Basic ")))
	remote.Env = append(remote.Env, "DOCKER_CONFIG="+w.files)
	asMaker := func(args ...string) {
		_, err := remote.Run(w.T.Context(), append(args, "--registry", w.cluster.BalancerAddr, "--registry-ca", w.file("ca.crt"))...)
		harness.Must(w.T, err)
	}
	asMaker("webhook", "create", "web/orphan", receiver.URL)
	mendMirrors := w.causeMirrorFailures(asMaker)

	w.Expect("WebhookLags", "EventsSetAside", "WebhookHalted")
	resume := w.ExpectLater()
	n.MustCLI("robot", "disable", "maker")
	return func() {
		resume()
		w.WaitFired()
		mended.Store(true)
		mendMirrors()
		n.MustCLI("webhook", "resend", "team/picky")
		n.MustCLI("robot", "enable", "maker")
	}
}

// stallFeeds stalls backups and syslog, which must last over a minute to alert. The returned function waits for the
// alerts and then repairs both.
func (w *monitored) stallFeeds() (repair func()) {
	w.Expect("BackupLogLags", "BackupOverdue!", "AuditLags")
	resume := w.ExpectLater()
	w.Expect("BackupFails")
	lift := w.injectS3Fault(proxy.Rule{Keys: regexp.MustCompile("backup"), Operations: proxy.Writes(), Effect: proxy.Effect{Do: proxy.Refuse, Code: "AccessDenied"}})
	w.endSyslog()
	return func() {
		resume()
		w.WaitFired()
		lift()
		w.serveSyslog()
	}
}

func (w *monitored) causeSpaceAndLoginAlerts() {
	first, disk := w.nodes[0], filepath.Join(w.cluster.DataDir, w.follower().Name)
	ann := harness.Account{Name: "ann", Password: "ann-password"}
	w.logIn(ann)

	w.Expect("DiskFilling", "QuotaFilling", "RetentionWaits")
	harness.MustFillDisk(w.T, disk, monitoredDisk*harness.MiB*22/100)
	first.MustCLI("quota", "set", "team", "--bytes", "10MiB")
	w.push("team/app", "v1", 6*harness.MiB)
	w.push("team/app", "dev-0", harness.MiB) // a run may delete half of a small project's tags without approval
	w.push("team/app", "dev-1", harness.MiB)
	harness.ReplaceFile(w.T, w.file("retention.yml"), "schedule: '@every 10s'\n"+harness.DeleteDevTagsRules)
	first.MustCLI("retention", "set", w.file("retention.yml"), "--yes")

	w.Expect("LDAPFails", "IssuerFails", "RobotSecretExpires", "PublicCertificateExpires!", "NodeCertificateExpires!", "FailedLogins")
	w.directory.Kill()
	harness.ReplaceFile(w.T, w.file("keys"), "half a file")
	first.MustCLI("robot", "create", "ci", "--role", "viewer", "--repositories", "team/**", "--expires", "6d")
	w.writeCertificates(6, "public", "node2")
	for range 5 {
		w.logIn(harness.Account{Name: "ben", Password: "a former one"})
	}
	w.WaitFired()

	w.Expect("DiskFilling!", "DiskFull!", "QuotaFilling!", "QuotaRefuses", "LoginsBraked")
	harness.MustFillDisk(w.T, disk, monitoredDisk*harness.MiB*10/100)
	w.push("team/app", "dev-2", harness.MiB)
	if w.olga().PushBlob(w.T.Context(), "team/app", harness.RandomBytes("too much", 11*harness.MiB)) == nil {
		w.T.Error("a push that exceeds the quota succeeded")
	}
	for i := range 11 {
		w.client(first, harness.Account{Name: "ben", Password: fmt.Sprint("wrong", i)}).Do(w.T.Context(), http.MethodGet, "/v2/", nil, nil)
	}
	w.WaitFired()

	harness.MustUnfillDisk(w.T, disk)
	first.MustCLI("retention", "apply", "--yes") // this also frees quota
	first.MustCLI("robot", "rotate", "ci", "--expires", "90d")
	w.directory.Serve(slapd.Person("ann"))
	w.publishKeys()
	w.writeCertificates(90, "public", "node2")
	w.WaitForResult("max(pontoon_logins_failed_in_a_row) == 0", w.transport.CloseIdleConnections, func() { w.logIn(harness.User("ben")) })
}

// follower returns a follower other than the first node, which the clients use.
func (w *monitored) follower() *harness.Node {
	return w.cluster.Others(w.cluster.Leader(time.Minute))[1]
}

// causeRecordLoss prevents a busy node from writing its audit trail and its log.
func (w *monitored) causeRecordLoss() {
	n := w.nodes[0]
	w.Expect("AuditFails", "AuditLost!", "LogDropped", "JobFails")
	harness.MustFillDisk(w.T, w.file("audit-"+n.Name), 0)
	defer harness.MustUnfillDisk(w.T, w.file("audit-"+n.Name))
	read, err := n.Proc.LogPipe.Stall()
	harness.Must(w.T, err)
	defer read()
	header := http.Header{"Accept": {harness.MediaManifest}, "User-Agent": {strings.Repeat("builder ", 100)}}
	w.WaitFired(func() {
		var group sync.WaitGroup
		for range 16 {
			group.Go(func() {
				for range 150 {
					w.olga().Do(w.T.Context(), http.MethodGet, "/v2/models/large/manifests/v1", header, nil)
				}
			})
		}
		group.Wait()
	})
}

func (w *monitored) causeStoreAlerts() {
	digest, lost := w.push("web/site", "v1", 300<<10), w.push("web/site", "v2", 212<<10)
	pull := func() { w.olga().PullBlob(w.T.Context(), "web/site", digest) }
	w.Expect("LayerLost!")
	harness.Must(w.T, os.Remove(w.bucket.FileOfSize(w.T, 212<<10)))
	w.WaitFired(func() { w.olga().PullBlob(w.T.Context(), "web/site", lost) })
	w.push("web/site", "v2", 212<<10)

	w.Expect("SlowPulls")
	lift := w.injectS3Fault(proxy.Rule{Method: http.MethodGet, Effect: proxy.Effect{Do: proxy.Lag, For: 700 * time.Millisecond}})
	w.WaitFired(pull)
	lift()

	w.Expect("StoreRefuses!", "ServerErrors!")
	lift = w.injectS3Fault(proxy.Rule{Effect: proxy.Effect{Do: proxy.Refuse, Code: "AccessDenied"}})
	w.WaitFired(pull, func() { w.olga().PushBlob(w.T.Context(), "web/site", []byte("refused")) })
	lift()

	w.Expect("StoreDown!")
	w.bucket.Server.Kill()
	w.WaitFired(pull)
	w.bucket.Restart()
	w.Eventually("the store", func() error { return w.olga().PullBlob(w.T.Context(), "web/site", digest) })
}

func (w *monitored) causeNodeFailures() {
	w.Expect("LeaderUnstable")
	w.WaitFired(func() {
		w.cluster.WaitVoters()
		leader := w.cluster.Leader(time.Minute)
		leader.Proc.Pause()
		harness.Sleep(w.T.Context(), 2500*time.Millisecond)
		leader.Proc.Resume()
	})

	last := w.nodes[2]
	w.Expect("NodeDown", "NoFailureTolerance")
	last.Proc.Kill()
	w.WaitFired()

	w.Expect("WrongStore!")
	last.EditConfig("  s3:\n", "  s3:\n    rootdirectory: /typo\n")
	last.Start()
	w.WaitFired()
	last.EditConfig("    rootdirectory: /typo\n", "")

	w.Expect("NoLeader!", "CollectionOverdue", "RetentionOverdue")
	last.Proc.Kill()
	w.nodes[1].Proc.Kill()
	w.WaitFired()

	w.Expect("AllNodesDown!")
	w.nodes[0].Proc.Kill()
	w.WaitFired()
	w.cluster.Start()
	// Make sure that alerts are not silent merely because metrics are missing or their pending period restarted.
	w.WaitForResult("sum(pontoon_failure_tolerance) == 3 and count(min_over_time(pontoon_task_due[10s]) == 0) == 9 unless on () ALERTS")
}

// untriggeredAlerts lists the alerts that this test does not trigger, because they need an imported store, another cluster
// secret, a restore, a scanner, a replica, a standby, regional stores, a pass of the scrub, anomaly detection or lifecycle rules,
// which versitygw does not implement.
var untriggeredAlerts = map[string]bool{
	"PontoonLayersDamaged": true, "PontoonScrubOverdue": true, "PontoonBucketLosesData": true,
	"PontoonOldStoreUnreadable": true, "PontoonOldStoreStuck": true, "PontoonAdoptedLayersLost": true,
	"PontoonUnusualPulls": true, "PontoonPullsNotChecked": true,
	"PontoonRemoteLocked": true, "PontoonPausedSinceRestore": true,
	"PontoonScannerDegraded": true, "PontoonScansFail": true, "PontoonVEXUnreadable": true, "PontoonJiraFails": true,
	"PontoonReplicaBehind": true, "PontoonReplicaIncomplete": true, "PontoonReplicaFails": true, "PontoonReplicaDeletionHeld": true,
	"PontoonStandbyBehind": true, "PontoonStandbyFails": true,
	"PontoonRegionStoreUnusable": true, "PontoonLayersInOneRegion": true,
}

// causeMirrorFailures makes mirrors fail for later pushes: one target is unavailable, one rejects all images, and the creator of
// a third will be disabled.
func (w *monitored) causeMirrorFailures(asMaker func(args ...string)) (repair func()) {
	picky := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v2/" {
			rw.WriteHeader(http.StatusBadRequest)
		}
	}))
	w.T.Cleanup(picky.Close)
	n := w.nodes[0]
	n.MustCLI("remote", "add", "picky", picky.URL)
	n.MustCLI("remote", "add", "web/away", picky.URL+"/away")
	n.MustCLI("mirror", "create", "team/picky", "team/**", "picky:")
	n.MustCLI("mirror", "create", "web/away", "web/away:app", "web/app", "--schedule", "@daily")
	asMaker("mirror", "create", "web/orphan", "web/away:app", "web/other")
	w.Expect("MirrorLags", "MirrorFailsOnTags", "MirrorHalted")
	return func() {
		for _, name := range []string{"team/picky", "web/away", "web/orphan"} {
			n.MustCLI("mirror", "remove", name, "--yes")
		}
	}
}

// causeUpstreamRateLimit triggers the alert for a rate-limited upstream. Clients get 429, which does not count as a server
// error.
func (w *monitored) causeUpstreamRateLimit() {
	upstream := httptest.NewServer(http.HandlerFunc(func(rw http.ResponseWriter, _ *http.Request) { rw.WriteHeader(http.StatusTooManyRequests) }))
	defer upstream.Close()
	w.nodes[0].MustCLI("remote", "add", "limited", upstream.URL)
	w.nodes[0].MustCLI("proxy", "add", "hub", "--remote", "limited", "--allow", "**")
	w.Expect("UpstreamFails")
	w.WaitFired(func() { w.olga().Do(w.T.Context(), http.MethodGet, "/v2/hub/app/manifests/v1", nil, nil) })
	w.nodes[0].MustCLI("proxy", "delete", "hub", "--yes") // or its job would report the failure for 10 minutes
}
