package drill

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// singleMistakes need another setup than the pairs. Their checks wait for a lasting state, so a slow machine only delays them.
var singleMistakes = map[string]func(*pairRun){
	"store-hangs":          (*pairRun).hangStore,
	"store-stays-full":     (*pairRun).collectFullStore,
	"former-store-returns": (*pairRun).returnToFormerStore,
	"voter-without-store":  (*pairRun).unmountOneVoter,
	"rotation-unfinished":  (*pairRun).keepRetiredSecret,
	"storage-link-down":    (*pairRun).cutStorageLink,
}

// TestSingleMistakes checks that Pontoon reports or repairs each of singleMistakes (M7).
//
//test:mistakes
//test:unpaired
func TestSingleMistakes(t *testing.T) {
	for name, mistake := range harness.FullOrBrief(singleMistakes, nil) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mistake(&pairRun{t: t, pair: name, began: time.Now(), dir: harness.LogDir(t), keys: newBackupKeys(t)})
		})
	}
}

// startPrimary starts a site with an image, and returns its first node.
func (r *pairRun) startPrimary(nodes int, backups bool) *harness.Node {
	r.active = r.newSite(r.t, "primary", nodes, r.newVolume(), r.newVolume())
	r.active.noBackups = !backups
	r.active.start()
	r.active.waitReady()
	r.mustPushImages(1)
	return r.active.nodes[0]
}

// expect fails the test unless a condition is met in time. The condition also describes what it has observed.
func (r *pairRun) expect(want string, condition func() (bool, any)) {
	r.t.Helper()
	harness.Must(r.t, retry(adviceTime, func() error {
		if met, got := condition(); !met {
			return fmt.Errorf("M7: expected %s, got %v", want, got)
		}
		return nil
	}))
}

// expectOutput waits until a command prints a text, whatever its exit code.
func (r *pairRun) expectOutput(n *harness.Node, command, text string) {
	r.t.Helper()
	r.expect(text, func() (bool, any) {
		out, _ := runCLI(n, command)
		return strings.Contains(out, text), out
	})
}

// hangStore replaces the ownership marker with a pipe. As on a hanging mount, opening it ignores every timeout.
func (r *pairRun) hangStore() {
	n := r.startPrimary(1, false)
	store := r.active.store.volume
	r.expect("503 for a push", func() (bool, any) {
		harness.Must(r.t, syscall.Mkfifo(store.path("pipe"), 0o600)) // A running write may have replaced the last pipe.
		harness.Must(r.t, os.Rename(store.path("pipe"), store.path("_objects/pontoon-owner.json")))
		err := (&ackedImage{tag: fmt.Sprint(time.Now().UnixNano())}).push(n)
		response, ok := errors.AsType[*harness.StatusError](err)
		return ok && response.Status == http.StatusServiceUnavailable, err
	})
}

// collectFullStore deletes the images in a full store. Garbage collection must free their space without the operator's help.
func (r *pairRun) collectFullStore() {
	if !harness.CanMount(r.t) {
		r.t.Log("NOT RUN: this machine allows no mounts, so no store can be filled")
		return
	}
	n := r.startPrimary(1, false)
	store := r.active.store.volume
	err := retry(noticeTime, func() error {
		_, err := os.Stat(store.path("_objects/pontoon-reserve-3"))
		return err
	})
	r.logf("waiting for the reserve of a new store: error %v", err)
	r.fill(store)
	n.MustCLI("repo", "delete", mistakesRepo, "--permanent", "--yes")
	r.expect("the deletion of the layer", func() (bool, any) {
		return store.read(r.t).find(r.images[0].layer()) == "", r.status().problems()
	})
}

// useStore restarts a node with another store.
func useStore(n *harness.Node, path string) {
	n.Proc.Kill()
	n.Env = append([]string{"REGISTRY_STORAGE_FILESYSTEM_ROOTDIRECTORY=" + path}, lowCPU...)
	n.StartAllowingExit()
}

// returnToFormerStore moves a node to a complete copy of its store, pushes an image, and rolls the configuration back.
func (r *pairRun) returnToFormerStore() {
	n := r.startPrimary(1, false)
	harness.Must(r.t, n.Proc.Terminate(harness.SettleTimeout))
	moved := r.newVolume()
	moved.replace(r.t, r.active.store.volume.read(r.t))
	useStore(n, string(moved))
	r.active.waitReady()
	r.mustPushImages(1)
	harness.Sleep(r.t.Context(), archiveTime)
	harness.Must(r.t, n.Proc.Terminate(harness.SettleTimeout))
	useStore(n, r.active.store.path)
	r.expectOutput(n, "status", "is a copy of")
	if err := r.pushImage(r.active, 0); err == nil {
		r.t.Error("M7: the former store accepts a push")
	}
}

// unmountOneVoter restarts one of three voters with an empty mount point. The status, the metric and a removal must not count it.
func (r *pairRun) unmountOneVoter() {
	n := r.startPrimary(3, false)
	n.MustCLI("status", "--tolerance", "1", "--wait", "100s")
	useStore(r.active.nodes[2], string(r.newVolume()))
	r.expectOutput(r.active.nodes[2], "status", "same-store")
	harness.Sleep(r.t.Context(), holdTime) // A voter that has just restarted does not count either.
	r.expect("no failure tolerance", func() (bool, any) {
		tolerance, err := n.Metric("pontoon_failure_tolerance")
		out, statusErr := runCLI(n, "status --tolerance 1")
		return err == nil && tolerance == 0 && statusErr != nil, fmt.Sprintf("the metric %v, error %v, and %s", tolerance, err, out)
	})
	r.expectOutput(n, "cluster remove node2 --dry-run", "fewer than a majority")
}

// keepRetiredSecret starts a standby that has missed the end of a secret rotation.
func (r *pairRun) keepRetiredSecret() {
	r.startPrimary(1, true).MustCLI("storage", "status", "--wait", "100s")
	current, err := os.ReadFile(r.active.path("secret"))
	harness.Must(r.t, err)
	standby := r.newSite(r.t, "standby", 1, r.active.replica.volume, r.newVolume())
	standby.isStandby = true
	harness.ReplaceFile(r.t, standby.path("secret"), harness.DigestOf([]byte("retired"))+"\n"+string(current))
	standby.start()
	r.expectOutput(standby.nodes[0], "standby failover --dry-run", "cluster secrets")
}

// cutStorageLink separates a region's node from the other buckets, and its bucket from the other nodes. The nodes reach each other.
func (r *pairRun) cutStorageLink() {
	if _, err := os.Stat(harness.FaultsBinary(r.t)); err != nil {
		r.t.Log("NOT RUN: it needs the binary of make faults")
		return
	}
	c := harness.NewRegionalCluster(r.t, nil, 1, harness.Options{}, harness.TeamRules, "ann", "ben")
	far := c.Nodes[2]
	for _, n := range c.Others(far) {
		for from, to := range map[*harness.Node]*harness.Node{n: far, far: n} {
			heal, err := c.Mesh.Set(proxy.Between([]string{from.Name}, []string{harness.RegionName(to.Region())}), proxy.Hole())
			harness.Must(r.t, err)
			r.t.Cleanup(heal)
		}
	}
	r.expect("that only the separated node is unready", func() (bool, any) {
		err := errors.Join(far.CheckNotReady("store"), c.Nodes[0].Ready(), c.Nodes[1].Ready())
		return err == nil, err
	})
}
