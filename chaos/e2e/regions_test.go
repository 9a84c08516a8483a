package e2e

import (
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

func TestACutOffRegionServesPullsBeforeAndAfterARestart(t *testing.T) {
	for stale, tagStatus := range map[string]int{"0s": http.StatusServiceUnavailable, "10m": http.StatusOK} {
		t.Run("stale="+stale, func(t *testing.T) {
			t.Parallel()
			testCutOffRegion(t, stale, tagStatus)
		})
	}
}

func testCutOffRegion(t *testing.T, stale string, tagStatus int) {
	const rules = harness.TeamRules + `  - {name: readers, who: ["user:vic"], role: viewer, repositories: [team/**]}` + "\n"
	options := harness.Options{ClusterYAML: []string{"reads: {recent: true, stale: " + stale + "}"}}
	c := harness.NewRegionalCluster(t, harness.NewDirectory(t), 1, options, rules, "ann", "ben", "vic")
	near, far := c.Nodes[0], c.Nodes[2]
	robot, client := near.RotateRobot("ci"), c.Client(far)
	login := func(a harness.Account) *harness.Client {
		return client.WithAuth(client.BearerForScopes(t, a, "repository:"+harness.TeamRepo+":pull"))
	}
	pusher := client.WithAuth(robot.BasicAuth())
	image := pusher.PushTiny(t, harness.TeamRepo, "old")
	awaitProbes := func(ready int) {
		harness.Eventually(t, time.Minute, "the health checks", func() error {
			return errors.Join(client.Check(t.Context(), ready, http.MethodGet, "/readyz"),
				client.Check(t.Context(), http.StatusOK, http.MethodGet, "/readyz/pulls"),
				client.Check(t.Context(), http.StatusOK, http.MethodGet, "/startupz"))
		})
	}
	expect := func(as *harness.Client, status int, method, path string, warning bool) {
		t.Helper()
		response, err := as.Expect(t.Context(), status, method, path, nil, nil)
		harness.Must(t, err)
		if got := response.Header.Values("Warning"); strings.Contains(strings.Join(got, ""), "Stale") != warning {
			t.Errorf("%s %s: the warnings are %q", method, path, got)
		}
	}

	awaitStatus := func(loss string) {
		harness.Eventually(t, time.Minute, "the status", func() error {
			out := near.MustCLI("status", "--wait", "1m")
			if !strings.Contains(out, "loss of a region's nodes: "+loss) || !strings.Contains(out, "region2\n") {
				return errors.New(out)
			}
			return nil
		})
	}

	awaitStatus("if the shared store is still reachable")
	heal := c.CutOff(2)
	awaitStatus("there is no quorum without region0 or without region1")
	newer := c.Client(near).WithAuth(robot.BasicAuth()).PushTiny(t, harness.TeamRepo, "new")
	expectPulls := func() {
		awaitProbes(http.StatusServiceUnavailable)
		viewer := login(harness.User("vic"))
		for _, as := range []*harness.Client{viewer, login(robot)} {
			expect(as, http.StatusOK, http.MethodGet, image.DigestPath(), true)
			expect(as, http.StatusOK, http.MethodGet, image.BlobPath(), true)
		}
		expect(viewer, tagStatus, http.MethodHead, image.TagPath(), tagStatus == http.StatusOK)
		expect(viewer, http.StatusServiceUnavailable, http.MethodGet, newer.DigestPath(), false)
		expect(client, http.StatusUnauthorized, http.MethodGet, image.DigestPath(), false)
		expect(pusher, http.StatusServiceUnavailable, http.MethodPost, image.UploadsPath(), false)
	}
	expectPulls()
	applied, err := far.State()
	harness.Must(t, err)
	harness.Eventually(t, time.Minute, "the node to save its state", func() error {
		var saved struct{ Index uint64 }
		content, err := os.ReadFile(filepath.Join(c.DataDir, far.Name, "confirmed.json"))
		if json.Unmarshal(content, &saved) != nil || saved.Index < applied.Applied {
			return errors.Join(err, errors.New("not saved yet"))
		}
		return nil
	})
	far.Proc.Kill()
	far.Start()
	expectPulls()

	heal()
	awaitProbes(http.StatusOK)
	expect(login(harness.User("vic")), http.StatusOK, http.MethodGet, newer.TagPath(), false)
}
