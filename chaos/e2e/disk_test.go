package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// waitNotReady waits until the node is not ready and its readiness details contain text.
func waitNotReady(n *harness.Node, within time.Duration, text string) {
	n.T.Helper()
	harness.Eventually(n.T, within, n.Name+" to say "+text, func() error { return n.CheckNotReady(text) })
}

// statusOutput returns the output and exit status of pontoon status on the node.
func statusOutput(n *harness.Node) string {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	out, err := exec.CommandContext(ctx, harness.Binary(n.T), "status", "--config", n.ConfigFile).CombinedOutput()
	return fmt.Sprintf("%s (%v)", out, err)
}

// startPushers pushes and resolves tags through the balancer, with a new connection for each request and no retries.
// Calling stop ends the load and returns the number of pushes.
func startPushers(d *harness.Cluster, repo string, clients int) (stop func() int64) {
	d.T.Helper()
	config := []byte("{}")
	if err := harness.NewClient(d.URL()).PushBlob(d.T.Context(), repo, config); err != nil {
		d.T.Fatal(err)
	}
	working, end := context.WithCancel(context.Background())
	var group sync.WaitGroup
	var done atomic.Int64
	for c := range clients {
		group.Go(func() {
			r := &harness.Client{BaseURL: d.URL(), HTTP: &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}}
			for i := 0; working.Err() == nil && !d.T.Failed(); i++ {
				tag := fmt.Sprintf("c%d-%d-%d", c, i, time.Now().UnixNano())
				body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/disk", Config: new(harness.Describe(harness.MediaEmpty, config)),
					Annotations: map[string]string{"tag": tag}}.Encode()
				began := time.Now()
				if err := r.PutManifest(context.Background(), repo, tag, harness.MediaManifest, body); err != nil {
					if harness.Stalls.ExcusesError(d.T, began, err) {
						harness.Sleep(context.Background(), 30*time.Millisecond) // leave CPU time for the election
						continue
					}
					d.T.Errorf("push of %s: %v", tag, err)
				}
				if digest, err := r.Resolve(context.Background(), repo, tag); err != nil && !harness.Stalls.ExcusesError(d.T, began, err) || err == nil && digest != harness.DigestOf(body) {
					d.T.Errorf("tag %s resolves to %q, %v; pushed as %s", tag, digest, err, harness.DigestOf(body))
				}
				done.Add(1)
				harness.Sleep(working, 10*time.Millisecond)
			}
		})
	}
	return sync.OnceValue(func() int64 {
		end()
		group.Wait()
		return done.Load()
	})
}

// TestFullDiskAffectsOnlyItsNode verifies that a full disk affects only its own node, and that the node
// recovers when space is freed. It fills a real 224 MiB file system gradually, across a restart, and all at once. It
// requires permission to mount.
func TestFullDiskAffectsOnlyItsNode(t *testing.T) {
	t.Parallel()
	if !harness.CanMount(t) {
		t.Log("NOT RUN: cannot mount here (CAP_SYS_ADMIN); the tests of cluster and cmd only simulate a full disk")
		return
	}
	var small string
	d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{
		ClusterYAML: []string{"disk: {minfree: 64MiB, ballast: 16MiB}"}, MaxNodes: 3,
		BeforeStart: func(d *harness.Cluster) {
			small = filepath.Join(d.DataDir, d.Nodes[0].Name)
			harness.MountSmallDisk(t, small, 224)
		},
	})
	victim := d.Nodes[0]
	ballast := filepath.Join(small, "ballast")
	if info, err := os.Stat(ballast); err != nil || info.Sys().(*syscall.Stat_t).Blocks*512 < 16*harness.MiB {
		t.Fatalf("the ballast file does not occupy 16 MiB: %v", err)
	}

	// Low on space: the node gives up leadership, the balancer stops using it, and no request fails.
	stop := startPushers(d, "chaos/disk", 4)
	leader := d.Leader(10 * time.Second)
	t.Logf("the node with the small disk is the leader: %v", leader == victim)
	// The level is Low from 16 to 64 MiB. The node itself allocates and frees about 9 MiB at a time, for Pebble's logs.
	harness.MustFillDisk(t, small, 40*harness.MiB)
	waitNotReady(victim, 20*time.Second, "disk full: "+small+" has ")
	harness.Eventually(t, 20*time.Second, "another node to lead", func() error {
		if leads, err := victim.Metric("pontoon_raft_leader"); err != nil || leads != 0 {
			return fmt.Errorf("the node is the leader: %v, %w", leads, err)
		}
		return nil
	})
	d.DynamicBalancer.WaitDown(victim.Slot) // so that it gets no request that it would have to reject
	// Full: the node withdraws from Raft before a write can fail.
	harness.MustFillDisk(t, small, 6*harness.MiB)
	harness.Eventually(t, 10*time.Second, "the victim to keep out of Raft", func() error {
		if level, err := victim.Metric("pontoon_disk_level"); err != nil || level != 2 {
			return fmt.Errorf("level %v, %w", level, err)
		}
		return nil
	})
	harness.Sleep(t.Context(), 2*time.Second)
	if n := stop(); n == 0 {
		t.Error("nothing was pushed meanwhile")
	} else {
		t.Logf("%d pushes while the disk filled, none failed", n)
	}

	// Started on a full disk: the node frees its ballast file, and every endpoint reports the problem.
	victim.Proc.Kill()
	harness.MustFillDisk(t, small, 0)
	victim.Start()
	waitNotReady(victim, 30*time.Second, "disk full: "+small+" has ")
	if _, err := os.Stat(ballast); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the ballast file still exists: %v", err)
	}
	if out := statusOutput(victim); !strings.Contains(out, "NOT READY") || !strings.Contains(out, "disk full: "+small) || !strings.Contains(out, "exit status 5") {
		t.Errorf("pontoon status printed %s", out)
	}
	if _, err := harness.HTTPGet(victim.URL()+"/livez", 2*time.Second); err != nil {
		t.Errorf("the liveness check failed: %v", err)
	}
	for path, status := range map[string]int{"/readyz": http.StatusServiceUnavailable, "/v2/": http.StatusServiceUnavailable} {
		if a, err := harness.NewClient(victim.URL()).Expect(t.Context(), status, http.MethodGet, path, nil, nil); err != nil {
			t.Errorf("%v %s", err, a.Body)
		}
	}
	stop = startPushers(d, "chaos/disk", 2)
	harness.Sleep(t.Context(), time.Second)
	stop()

	// Space is freed: the same process resumes and recreates its ballast file.
	pid := victim.Proc.Cmd.Process.Pid
	harness.MustUnfillDisk(t, small)
	victim.WaitReady()
	if victim.Proc.Cmd.Process.Pid != pid {
		t.Error("the node's process was replaced")
	}
	harness.Eventually(t, 10*time.Second, "the ballast file to be restored", func() error {
		_, err := os.Stat(ballast)
		return err
	})
	d.WaitConverged()

	// Filled at once during writes: the node may exit, and the test then restarts it as a supervisor would.
	victim.Proc.AllowExit()
	harness.MustFillDisk(t, small, 0)
	stop = startPushers((&harness.Cluster{T: t, Nodes: d.Nodes[1:], BalancerAddr: d.Nodes[1].Addr}), "chaos/disk", 2)
	harness.Sleep(t.Context(), 4*time.Second)
	stop()
	restarted := false
	harness.Eventually(t, 45*time.Second, victim.Name+" to wait for space, running on or started again", func() error {
		select {
		case <-victim.Proc.Done:
			restarted = true
			victim.Start()
		default:
		}
		_, err := harness.HTTPGet("http://"+victim.DebugAddr+"/readyz", 2*time.Second)
		if err == nil || !strings.Contains(err.Error(), "disk full: "+small+" has ") {
			harness.MustFillDisk(t, small, 0) // tmpfs undoes the whole allocation if the node wrote meanwhile
			return fmt.Errorf("it says %w", err)
		}
		return nil
	})
	t.Logf("the node exited on the full disk: %v", restarted)
	harness.MustUnfillDisk(t, small)
	victim.WaitReady()
	d.WaitConverged()
}
