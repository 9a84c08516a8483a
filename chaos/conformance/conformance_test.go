package conformance

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/ocisuite"
	"github.com/pontoon-registry/pontoon/chaos/internal/stores"
)

var (
	conformance = flag.String("conformance", "", "path of the built OCI conformance suite; required")
	times       = flag.Int("times", 20, "how often the suite runs on each kind of store")
	restarting  = flag.Bool("restarting", false, "restart the nodes one at a time while the suite runs")
	withRules   = flag.Bool("rules", false, "run the suite as a robot, on a cluster with access rules")
)

// everySwitch enables all options of the suite: those that are optional in 1.1, and those added on its main branch. The
// result files must report each as true.
var everySwitch = []string{
	"OCI_API_PING", "OCI_API_PULL", "OCI_API_PUSH",
	"OCI_API_BLOBS_ATOMIC", "OCI_API_BLOBS_DELETE", "OCI_API_BLOBS_DIGEST_HEADER", "OCI_API_BLOBS_MOUNT_ANONYMOUS",
	"OCI_API_BLOBS_UPLOAD_CANCEL",
	"OCI_API_MANIFESTS_ATOMIC", "OCI_API_MANIFESTS_DELETE", "OCI_API_MANIFESTS_DIGEST_HEADER", "OCI_API_MANIFESTS_TAG_PARAM",
	"OCI_API_TAGS_ATOMIC", "OCI_API_TAGS_DELETE", "OCI_API_TAGS_LIST", "OCI_API_REFERRER",
	"OCI_DATA_IMAGE", "OCI_DATA_INDEX", "OCI_DATA_INDEX_LIST", "OCI_DATA_SPARSE", "OCI_DATA_ARTIFACT", "OCI_DATA_SUBJECT",
	"OCI_DATA_SUBJECT_MISSING", "OCI_DATA_ARTIFACT_LIST", "OCI_DATA_SUBJECT_LIST", "OCI_DATA_DATA_FIELD",
	"OCI_DATA_NONDISTRIBUTABLE", "OCI_DATA_CUSTOM_FIELDS", "OCI_DATA_NO_LAYERS", "OCI_DATA_EMPTY_BLOB", "OCI_DATA_SHA512",
}

// sparse allows manifests and indexes that reference content that was never pushed.
const sparse = `validation:
  manifests:
    indexes:
      platforms: none
    sparse:
      images: true
      indexes: true
`

// TestConformance runs the official suite against three nodes behind HAProxy, on S3 and on a directory. Every second run
// goes through a proxy that opens a connection for each request, so that the balancer rotates the nodes. With -restarting,
// the nodes are restarted continuously, one at a time; the suite never retries. With -rules, it logs in as a robot.
// With STORES, it runs on those rows of package stores instead.
func TestConformance(t *testing.T) {
	if *conformance == "" {
		t.Fatal("-conformance must name the built suite; see make conformance")
	}
	if os.Getenv("STORES") != "" {
		stores.Each(t, func(t *testing.T, s *stores.Store) { checkConformance(t, s) })
		return
	}
	t.Run("s3", func(t *testing.T) { checkConformance(t, harness.NewBucket(t)) })
	t.Run("directory", func(t *testing.T) { checkConformance(t, harness.NewDirectory(t)) })
}

func checkConformance(t *testing.T, over harness.Store) {
	d, who := conformant(t, over)
	proxyAddr := startPerRequestProxy(t, d.URL())
	restarts := 0
	working, stop := context.WithCancel(t.Context())
	defer stop()
	var restarter sync.WaitGroup
	if *restarting {
		restarter.Go(func() { restarts = restartInTurn(working, d) })
	}
	var sum ocisuite.Counts
	for i := range *times {
		addr, how := d.BalancerAddr, "connections kept"
		if i%2 == 1 {
			addr, how = proxyAddr, "a connection per request"
		}
		began := time.Now()
		c, err := runSuite(t, *conformance, addr, who)
		if err != nil {
			t.Errorf("run %d (%s): %v", i+1, how, err)
		}
		t.Logf("run %2d on %s, %s, %v: %v", i+1, over, how, time.Since(began).Round(time.Millisecond), c)
		sum.Add(c)
	}
	stop()
	restarter.Wait()
	t.Logf("%d runs on %s: %v; %d restarts meanwhile", *times, over, sum, restarts)
	if *restarting && restarts < *times {
		t.Errorf("nodes were restarted only %d times in %d runs: too few for a meaningful test", restarts, *times)
	}
	d.WaitConverged()
}

// conformanceRules protect tags that the suite does not use, so that each of its writes goes through the protection checks.
const conformanceRules = `
rules:
  - {name: suite, who: ["robot:suite"], role: maintainer, repositories: [conformance/**]}
protect:
  - {name: releases, repositories: ["**"], tags: [release-*], move: nobody, delete: nobody}
`

// conformant starts the cluster for the suite and returns the account to use.
func conformant(t *testing.T, over harness.Store) (*harness.Cluster, harness.Account) {
	t.Helper()
	o := harness.Options{ExtraYAML: sparse, DrainDelay: "2s"}
	if !*withRules {
		return harness.NewCluster(t, over, o), harness.Account{}
	}
	g := harness.NewAuthCluster(t, over, o, "ann")
	g.MustApplyRules(conformanceRules)
	harness.Must(t, g.CheckAllNodes("", http.StatusUnauthorized, "/v2/conformance/repo1/tags/list", "Bearer realm="))
	return g.Cluster, g.Nodes[0].RotateRobot("suite")
}

// startPerRequestProxy starts a proxy that opens a connection for each request, and returns its address.
func startPerRequestProxy(t testing.TB, target string) string {
	t.Helper()
	to, err := url.Parse(target)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(to)
			r.Out.Host = r.In.Host
		},
		Transport: &http.Transport{DisableKeepAlives: true, DisableCompression: true},
	})
	t.Cleanup(proxy.Close)
	return strings.TrimPrefix(proxy.URL, "http://")
}

// runSuite runs the suite once and checks its result files and exit code.
func runSuite(t testing.TB, suite, registry string, who harness.Account) (ocisuite.Counts, error) {
	t.Helper()
	results := filepath.Join(t.TempDir(), "results")
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, suite)
	cmd.Dir = t.TempDir()
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + cmd.Dir, "OCI_USERNAME=" + who.Name, "OCI_PASSWORD=" + who.Password,
		"OCI_REGISTRY=" + registry, "OCI_TLS=disabled", "OCI_VERSION=dev", "OCI_LOG=warn", "OCI_RESULTS_DIR=" + results}
	for _, s := range everySwitch {
		cmd.Env = append(cmd.Env, s+"=true")
	}
	out, exit := cmd.CombinedOutput()
	c, err := ocisuite.CheckResults(results)
	if err = errors.Join(err, exit); err != nil {
		return c, fmt.Errorf("%w\n%s", err, clienttools.LastLines(out, 40))
	}
	return c, nil
}

// restartNode restarts a node gracefully, after the balancer has noticed that all nodes are up.
func restartNode(ctx context.Context, d *harness.Cluster, n *harness.Node) {
	harness.Sleep(ctx, 2*time.Second)
	d.Stop(n)
	n.Start()
	n.WaitReady()
}

// restartInTurn restarts one node at a time until ctx is done, leaves all running, and returns the number of restarts.
func restartInTurn(ctx context.Context, d *harness.Cluster) (restarts int) {
	for ; ctx.Err() == nil; restarts++ {
		restartNode(ctx, d, d.Nodes[restarts%len(d.Nodes)])
	}
	return restarts
}
