package chaos

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// ends runs a verb that must end with an exit code, and say each of the words.
func (n *node) ends(code int, args []string, words ...string) {
	n.t.Helper()
	out, err := exec.CommandContext(n.t.Context(), pontoon(n.t), append(args, "--config", n.config)...).CombinedOutput()
	got := 0
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		got = exit.ExitCode()
	} else {
		must(n.t, err)
	}
	if n.t.Logf("pontoon %s\n%s", strings.Join(args, " "), out); got != code {
		n.t.Fatalf("it ended with %d, expected %d", got, code)
	}
	for _, word := range words {
		if !strings.Contains(string(out), word) {
			n.t.Errorf("it does not say %q", word)
		}
	}
}

// TestAPlantedDefectGoesFromPushToExemption by the real govulncheck, while two leaders die. It types the page.
func TestAPlantedDefectGoesFromPushToExemption(t *testing.T) {
	t.Parallel()
	ctx, scanner, in := t.Context(), newStandIn(t, plantedDefect()), newInbox(t, func(string) int { return http.StatusOK })
	d := newDeployment(t, newDirectory(t), options{quiet: true, drain: "0s", extra: scanner.settings()})
	n, door := d.others(d.leader(time.Minute))[0], at(d.url())
	q, page := newQuill(t), readPage(t, "../deploy/docs/admin/policies.md")
	n.setVerdicts(strings.NewReplacer("cosign.pub", q.public, "name: vulnerabilities", "name: sound").Replace(yamlBlock.FindStringSubmatch(page.text)[1]))
	n.operate("webhook", "create", "team/events", in.URL+"/events", "--action", "finding")
	n.operate("webhook", "create", "team/harbor", in.URL+"/harbor", "--action", "finding.new", "--format", "harbor")
	n.ends(2, strings.Fields("webhook create team/old "+in.URL+" --action finding --format distribution"), "the format distribution supports only")
	typed := func(begin string) []string {
		for _, line := range strings.Split(strings.Join(page.commands, "\n"), "\n") {
			if strings.HasPrefix(line, "pontoon "+begin) {
				return strings.Fields(strings.NewReplacer("CVE-2024-3094", plantedDefect().ID, "'xz is never run'", "never-run", "'", "").Replace(line))[1:]
			}
		}
		t.Fatalf("the page lacks pontoon %s", begin)
		return nil
	}

	release := scanner.hold()
	holed, err := pushLayers(ctx, door, teamRepo, "dev-7", "holed", leakyLayer(t, "v1.0.0"))
	must(t, err)
	q.sign(t, door, teamRepo, holed)
	n.ends(5, strings.Fields("verdict explain team/app:dev-7 --tag prod-7"), "vulnerability policy sound: pending")
	_, err = door.image(ctx, teamRepo, "dev-7") // a pull waits for no scan
	must(t, err)
	waited := make(chan error)
	go func() { _, err := n.cli(typed("promote")...); waited <- err }()
	eventually(t, time.Minute, "the scan to begin", func() error {
		if len(scanner.asked(holed)) == 0 {
			return errors.New("the scanner was not asked")
		}
		return nil
	})
	d.loseLeader()
	release()
	if err := <-waited; err == nil || !strings.Contains(err.Error(), plantedDefect().ID) && !strings.Contains(err.Error(), "try again") {
		t.Fatalf("the promotion that waited while the leader died: %v", err)
	}

	n.ends(4, typed("policy explain"), "by release", "GO-2026-0001  critical  example.com/leaky  v1.0.0   v1.0.1", "pontoon vulnerability exemption create GO-2026-0001 team/app")
	n.ends(1, typed("promote"), "GO-2026-0001 (critical) in example.com/leaky v1.0.0, fixed in v1.0.1")
	n.ends(0, strings.Fields("verdict list --id GO-2026-0001"), "team/app:dev-7", "1 critical")
	n.ends(0, strings.Fields("events --action finding"), `1 new from govulncheck, most severe "GO-2026-0001"`)
	in.await(t, "/events", `"worst":\[{"id":"GO-2026-0001","severity":"critical","package":"example.com/leaky","version":"v1.0.0","fixed":"v1.0.1"}.*"type":"pontoon.finding.new"`)
	in.await(t, "/harbor", `"severity":"Critical".*"summary":{"fixable":1,"summary":{"Critical":1},"total":1}.*"type":"SCANNING_COMPLETED"`)
	n.replies(http.StatusNotFound, "/v2/team/app/manifests/prod-7")

	n.ends(0, typed("vulnerability exemption create"))
	n = d.loseLeader()
	n.ends(0, typed("policy explain"), "exempt: go-2026-0001")
	n.ends(0, typed("promote"))

	// The database learns of another defect. What runs is pulled with a warning, and the next tag does not move.
	scanner.learn(defect{"GO-2026-0002", leaky, "1.0.1", "High"})
	in.await(t, "/events", `"count":1,"worst":\[{"id":"GO-2026-0002"`)
	n.ends(0, strings.Fields("verdict list --failing"), "team/app:prod-7", "sound unmet")
	pulled, err := at(n.url()).want(ctx, http.StatusOK, http.MethodGet, "/v2/team/app/manifests/prod-7", http.Header{"Accept": {mediaManifest}}, nil)
	if must(t, err); digestOf(pulled.body) != holed || !strings.Contains(pulled.header.Get("Warning"), "GO-2026-0002") {
		t.Errorf("the pull has %v", pulled.header)
	}
	n.ends(1, strings.Fields("promote team/app:dev-7 team/app:prod-8"), "GO-2026-0002")
	mended, err := pushLayers(ctx, at(n.url()), teamRepo, "dev-8", "mended", leakyLayer(t, "v1.0.1"))
	must(t, err)
	q.sign(t, door, teamRepo, mended)
	n.ends(0, strings.Fields("verdict explain team/app:dev-8 --tag prod-8 --wait 2m"), "vulnerabilities: none")
	n.ends(0, strings.Fields("promote team/app:dev-8 team/app:prod-8"))
	for _, action := range []string{"verdict.apply", "exemption.set", "finding.new"} {
		n.prints(action, "audit", "--action", action)
	}
	d.agree()
}

// ofVerdicts says whether TestTheAlertsOfVerdictsFireAndClear has the cause of an alert.
func ofVerdicts(r alertRule) bool {
	return strings.Contains(r.Annotations["runbook_url"], "admin/policies.md")
}

// TestTheAlertsOfVerdictsFireAndClear in a real Prometheus.
func TestTheAlertsOfVerdictsFireAndClear(t *testing.T) {
	t.Parallel()
	ctx, scanner, b, q := t.Context(), newStandIn(t, plantedDefect()), newDirectory(t), newQuill(t)
	d := newDeployment(t, b, options{quiet: true, drain: "0s", extra: strings.Replace(scanner.settings(), "check: 1s", "check: 1s, repositories: [team/**]", 1)})
	m, n, door := newMonitor(t, d), d.nodes[0], at(d.url())
	policy := func(gated string) string {
		return fmt.Sprintf("signers: [{name: release, key: %q}]\nrequire: [{name: signed, repositories: team/**, tags: prod-*, signed_by: release}]\n"+
			"gates: [{name: sound, repositories: %q, tags: prod-*, severity: high}]\n", q.public, gated)
	}
	holed, err := pushLayers(ctx, door, teamRepo, "prod-1", "holed", leakyLayer(t, "v1.0.0"))
	must(t, err)
	lost, err := pushLayers(ctx, door, teamRepo, "dev-1", "lost", []byte("a layer"))
	must(t, err)
	tag, body, blobs := q.signature(t, lost)
	newMirrored(t).put(door, teamRepo, tag, body, blobs...)
	loseLayer(t, b.root, blobs[1])
	m.until(`pontoon_verdict_vulnerable_images{severity="critical"} == 1 and on () pontoon_verdict_platforms{scan="scanned"} == 2`)

	m.expect("UnsignedImages", "VulnerableImages", "GateWithoutScanner", "ScannerDatabaseOld", "SignaturesUnreadable")
	n.setVerdicts(policy("**"))
	scanner.learnAt(time.Now().AddDate(0, -2, 0))
	m.fire()
	n.ends(0, []string{"status"}, "gate sound applies to repositories that have no scanner", "the database of scanner govulncheck")

	m.expect("ScannerDown", "ImagesUnscanned")
	scanner.setDown(true)
	n.prints("scanner govulncheck is unavailable", "status")
	late, err := pushLayers(ctx, door, teamRepo, "dev-2", "late", []byte("another layer"))
	must(t, err)
	q.sign(t, door, teamRepo, late)
	n.operate("promote", teamRepo+":dev-2", teamRepo+":prod-2") // an alarm, and no block
	m.fire()

	scanner.setDown(false)
	scanner.learn()
	n.setVerdicts(policy("team/**"))
	q.sign(t, door, teamRepo, holed)
	_, _ = n.cli("gc", "verify", "--mark-lost") // it ends with 1, since something differs
	q.sign(t, door, teamRepo, lost)
	n.operate("verdict", "exempt", plantedDefect().ID, teamRepo, "--for", "1d", "--reason", "a test")
	m.until(`pontoon_verdict_images{signatures="signed"} == 3 and on () pontoon_verdict_platforms{scan="unscanned"} == 0`)
	for _, r := range shippedAlerts(t) {
		if name := alertName(r.Alert, r.Labels["severity"]); ofVerdicts(r) {
			if m.quiet(name); !m.fired[name] {
				t.Errorf("this test has no cause for %s", name)
			}
		}
	}
}

// loseLayer removes the file with this content from a directory of layers.
func loseLayer(t *testing.T, root string, content []byte) {
	must(t, filepath.WalkDir(root, func(path string, _ fs.DirEntry, err error) error {
		if has, _ := os.ReadFile(path); bytes.Equal(has, content) {
			return os.Remove(path)
		}
		return err
	}))
}
