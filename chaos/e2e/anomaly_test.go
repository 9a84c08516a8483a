package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/chaos/internal/fakes"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

type anomalyAlert struct{ Rule, Identity, Summary, Evidence string }

// waitForAlert returns the alerts, once one of them has a rule and a text in its summary.
func waitForAlert(t *testing.T, n *harness.Node, rule, text string) (found anomalyAlert, all []anomalyAlert) {
	t.Helper()
	harness.Eventually(t, harness.SettleTimeout, "an alert of the rule "+rule, func() error {
		var list struct{ Alerts []anomalyAlert }
		n.DecodeCLI(&list, "anomaly", "list")
		i := slices.IndexFunc(list.Alerts, func(a anomalyAlert) bool { return a.Rule == rule && strings.Contains(a.Summary, text) })
		if i < 0 {
			return fmt.Errorf("got %+v", list.Alerts)
		}
		found, all = list.Alerts[i], list.Alerts
		return nil
	})
	return found, all
}

// TestUnusualPullsAreReported spreads a theft over three nodes, follows its alert to every output, and then kills the leader.
func TestUnusualPullsAreReported(t *testing.T) {
	t.Parallel()
	g := harness.NewAuthCluster(t, harness.NewDirectory(t), harness.Options{
		NoBalancer: true, DrainDelay: "0s", Env: []string{"REGISTRY_ADMIN_ALLOW=127.0.0.0/8"},
		ExtraYAML: "console: {enabled: true}\negress: {allow: [127.0.0.1/32]}\nanomaly: {enabled: true, interval: 1s, decoys: [team/keys], breadth: {minimum: 5}}\n",
	}, "ann", "dan")
	leader, others := g.Roles()
	ann, dan, ctx := harness.User("ann"), harness.User("dan"), t.Context()
	g.MustApplyRules(`robots: [{name: ci}]
rules:
  - {name: root, who: ["user:ann"], role: admin, repositories: ["**"]}
  - {name: team, who: ["user:dan"], role: admin, repositories: ["team/**"]}
  - {name: ci, who: ["robot:ci"], role: viewer, repositories: ["team/**"]}
`)
	robot, receiver := leader.RotateRobot("ci"), fakes.NewReceiver(t, func(string) int { return http.StatusOK })
	as := func(n *harness.Node, a harness.Account) *harness.Client {
		return harness.NewClient(n.URL()).WithAuth(a.BasicAuth())
	}
	leader.MustCLI("webhook", "create", "all", receiver.URL+"/all", "--repositories", "**", "--action", "anomaly.alert")
	leader.MustCLI("webhook", "create", "team/own", receiver.URL+"/team", "--repositories", "team/**", "--action", "anomaly.alert,tag.push")
	harness.Must(t, harness.PushSmall(ctx, as(leader, ann), "team/keys", "v1"))
	for i := range 6 {
		name := fmt.Sprintf("team/app%d", i)
		harness.Must(t, harness.PushSmall(ctx, as(leader, ann), name, "v1"))
		harness.Must(t, as(g.Nodes[i%3], dan).Check(ctx, http.StatusOK, http.MethodHead, "/v2/"+name+"/manifests/v1"))
		harness.Must(t, as(g.Nodes[i%3], robot).Check(ctx, http.StatusOK, http.MethodGet, "/v2/"+name+"/manifests/v1"))
	}
	evidence := func(a anomalyAlert) string { return others[0].MustCLI(strings.Fields(a.Evidence)[1:]...) }
	breadth, _ := waitForAlert(t, others[0], "breadth", "robot:ci pulled more than 5 distinct repositories")
	if out := evidence(breadth); strings.Count(out, "team/app") != 6 || strings.Count(out, "robot:ci") != 6 {
		t.Errorf("%s printed:\n%s", breadth.Evidence, out)
	}
	for secret, want := range map[string]int{robot.ID: 6, "other": 0} { // the evidence of the rules network and dormant uses this flag
		if out := others[0].MustCLI("audit", "--action", "manifest.pull", "--credential", secret); strings.Count(out, "team/app") != want {
			t.Errorf("the pulls with the secret %s are:\n%s", secret, out)
		}
	}
	receiver.WaitFor(t, "/all", `"summary":"robot:ci pulled more than 5 .*"rule":"breadth".*"evidence":"pontoon audit .*"type":"pontoon.anomaly.alert"`)
	others[1].WaitForOutput(strings.TrimPrefix(breadth.Evidence, "pontoon"), "audit", "--action", "anomaly.alert", "--subject", "robot:ci")
	others[1].WaitForOutput(breadth.Summary, "anomaly", "test", "--since", "30d")
	if n, err := others[1].MetricWith("pontoon_anomaly_alerts_total", `rule="breadth"`); n != 1 {
		t.Errorf("the metric is %v: %v", n, err)
	}
	console := harness.NewConsoleClient(t)
	console.WaitForPage(leader.URL()+"/ui/login", harness.LoginForm(ann), "Log out")
	console.WaitForPage(leader.URL()+"/ui/security", nil, breadth.Summary)

	// The admin of a project learns nothing from the audit log or from a webhook.
	request := []byte(`{"action":"anomaly.alert"}`)
	for account, sees := range map[harness.Account]bool{ann: true, dan: false} {
		res, err := harness.NewClientFrom(harness.ListedIP, leader.URL()).WithAuth(account.BasicAuth()).Expect(ctx, http.StatusOK, http.MethodPost,
			"/pontoon.admin.v1.AuditService/SearchAudit", http.Header{"Content-Type": {"application/connect+json"}}, append([]byte{0, 0, 0, 0, byte(len(request))}, request...))
		if err != nil || strings.Contains(string(res.Body), "robot:ci") != sees {
			t.Errorf("%s got %q, %v", account.Name, res.Body, err)
		}
	}
	harness.Must(t, harness.PushSmall(ctx, as(leader, ann), "team/last", "v1"))
	receiver.WaitFor(t, "/team", "team/last")
	if slices.ContainsFunc(receiver.Deliveries("/team"), func(d fakes.Delivery) bool { return strings.Contains(d.Body, "anomaly") }) {
		t.Error("the webhook of a project received an alert")
	}

	// The next leader reports the silent node, a new theft and then the crash, but not the first theft again.
	leader.Proc.Kill()
	harness.Eventually(t, harness.SettleTimeout, "a pull without the leader", func() error {
		return as(others[1], dan).Check(ctx, http.StatusOK, http.MethodGet, "/v2/team/keys/manifests/v1")
	})
	harness.Eventually(t, harness.SettleTimeout, "a new leader", func() error { _, err := others[0].CLI("anomaly", "list"); return err })
	waitForAlert(t, others[0], "gap", "cannot be read: the pulls and denied requests of node "+leader.Name)
	decoy, _ := waitForAlert(t, others[0], "decoy", "user:dan pulled the decoy repository team/keys")
	g.Restart(leader)
	crash, all := waitForAlert(t, others[0], "gap", "did not shut down cleanly")
	harness.Eventually(t, harness.SettleTimeout, "all nodes to respond", func() error { _, err := others[0].CLI("audit", "--action", "gap"); return err })
	if !strings.Contains(evidence(crash), "audit.gap") || !strings.Contains(evidence(decoy), "team/keys:v1") {
		t.Errorf("the evidence is:\n%s\n%s", evidence(crash), evidence(decoy))
	}
	if pulls := slices.DeleteFunc(all, func(a anomalyAlert) bool { return a.Rule == "gap" }); len(pulls) != 2 {
		t.Errorf("got %+v, expected one alert for each theft", pulls)
	}
}
