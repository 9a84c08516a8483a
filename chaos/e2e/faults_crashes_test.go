package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// faultCluster is three nodes with fault injection.
type faultCluster struct {
	*faultNode // targets the node selected by at
	ps         map[*harness.Node]*harness.FaultAPI
	needed     map[string]int64 // blobs that manifests need
}

func newFaultyCluster(t testing.TB, extra string) *faultCluster {
	t.Helper()
	b := &faultCluster{faultNode: &faultNode{t: t, bucket: harness.NewBucket(t)}, needed: map[string]int64{}}
	b.d, b.ps = harness.NewFaultCluster(t, b.bucket, extra)
	b.selectNode(b.d.Nodes[0])
	return b
}

// selectNode selects the node that requests are sent to.
func (b *faultCluster) selectNode(n *harness.Node) { b.n, b.p = n, b.ps[n] }

// exitAtPoint makes a node exit when it reaches a fault point.
func (b *faultCluster) exitAtPoint(t *testing.T, n *harness.Node, point, match string) {
	t.Helper()
	n.Proc.AllowExit()
	if _, err := b.ps[n].ExitAt(t.Context(), point, match); err != nil {
		t.Fatal(err)
	}
}

// TestCrashesAtFaultPoints crashes nodes and pauses requests between the critical steps of the protocols, and verifies
// that the cluster recovers.
func TestCrashesAtFaultPoints(t *testing.T) {
	t.Parallel()
	b := newFaultyCluster(t, "gc:\n  unsafeshort: true\n  grace: 4s\n  delay: 1s\n  uploads: 4s\n  orphans: 2s\n  schedule: never\nbackup:\n  enabled: false\n")
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"a push is held between store and ledger while garbage is swept", b.heldPush},
		{"a leader ends after it stored an entry", func(t *testing.T) { b.crashLeaderDuringWrite(t, "log.store.after") }},
		{"a leader ends before it applies an entry", func(t *testing.T) { b.crashLeaderDuringWrite(t, "state.apply.before") }},
		{"a leader ends after it applied an entry", func(t *testing.T) { b.crashLeaderDuringWrite(t, "state.apply.after") }},
		{"a collector ends between deleting and forgetting", b.crashLeaderDuringGC},
		{"a peer is reached by another way", b.reroutes},
		{"a state is held on its way", b.pauseSnapshotTransfer},
		{"a node ends before and after it points at a new state", b.crashDuringSnapshotInstall},
	} {
		t.Run(step.name, step.run)
	}
	for _, p := range b.ps {
		if err := p.Reset(t.Context()); err != nil {
			t.Error(err)
		}
	}
	b.d.WaitConverged()
}

// heldPush pauses pushes at each step between the end of the upload to the store and the metadata commit. They stay
// paused for longer than all garbage collection delays, while cycles run. Each push must either succeed with its layer
// intact, or fail so that a retry succeeds (META-4, GC-8).
func (b *faultCluster) heldPush(t *testing.T) {
	_, others := b.d.Roles()
	b.selectNode(others[0])
	var pushes []*heldPush
	for _, point := range []string{"store.finish.before", "store.finish.after", "ledger.propose.before", "ledger.propose.after"} {
		pushes = append(pushes, b.hold(t, point))
	}
	for began, cycles := time.Now(), 0; time.Since(began) < 6*time.Second || cycles < 3; cycles++ {
		if err := harness.NewClient(others[1].URL()).PushBlob(t.Context(), faultRepo, b.content(1000)); err != nil { // create garbage
			t.Fatal(err)
		}
		if _, err := others[1].CLI("gc", "run", "--wait", "--delete-leftovers", "--yes"); err != nil {
			t.Fatal(err)
		}
	}
	for _, p := range pushes {
		if seen, err := p.rule.Release(t.Context()); err != nil || seen.Held != 1 {
			t.Fatalf("%+v, %v", seen, err)
		}
		got := <-p.status
		t.Logf("%s: paused for longer than the grace period, delay and upload lifetime: responded with %d", p.point, got)
		b.checkHeldPush(t, p, got)
	}
}

// heldPush is a push that is paused at a fault point.
type heldPush struct {
	point   string
	content []byte
	rule    *harness.ArmedRule
	status  chan int // -1 if there was no response
}

func (b *faultCluster) hold(t *testing.T, point string) *heldPush {
	t.Helper()
	p := &heldPush{point: point, content: b.content(1000), status: make(chan int, 1)}
	r := harness.FaultRule{Point: point, Action: "pause", Times: 1}
	if strings.HasPrefix(point, "ledger") {
		r.Match = harness.DigestOf(p.content)
	}
	p.rule = b.arm(t, r)
	go func() {
		got, err := b.status(context.WithoutCancel(t.Context()), p.content)
		if err != nil {
			got = -1
		}
		p.status <- got
	}()
	if err := p.rule.WaitTriggered(t.Context(), time.Minute); err != nil {
		t.Fatal(err)
	}
	return p
}

// checkHeldPush checks the result of a paused push. An acknowledged blob must survive once a manifest references it, and a failed
// push must succeed when retried.
func (b *faultCluster) checkHeldPush(t *testing.T, p *heldPush, status int) {
	r := b.registry()
	if status != http.StatusCreated {
		if status < 400 {
			t.Errorf("%s: responded with %d, neither success nor a clean failure", p.point, status)
		}
		if err := r.PushBlob(t.Context(), faultRepo, p.content); err != nil {
			t.Errorf("%s: a push after the one that failed: %v", p.point, err)
		}
	}
	body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/points", Config: new(harness.Describe(harness.MediaConfig, p.content))}.Encode()
	err := r.PutManifest(t.Context(), faultRepo, "kept", harness.MediaManifest, body)
	if err != nil && p.point == "ledger.propose.after" { // the grace period ended before the response; pushing again fixes that
		if err = r.PushBlob(t.Context(), faultRepo, p.content); err == nil {
			err = r.PutManifest(t.Context(), faultRepo, "kept", harness.MediaManifest, body)
		}
	}
	if err != nil {
		t.Errorf("%s: a manifest for a layer that was acknowledged just now: %v", p.point, err)
		return
	}
	b.needed[harness.DigestOf(p.content)] = int64(len(p.content))
	if _, err := b.d.Nodes[0].CLI("gc", "run", "--wait"); err != nil {
		t.Error(err)
	}
	for _, n := range b.d.Nodes {
		if err := harness.NewClient(n.URL()).PullBlob(t.Context(), faultRepo, harness.DigestOf(p.content)); err != nil {
			t.Errorf("%s: on %s: %v", p.point, n.Name, err)
		}
	}
}

// crashLeaderDuringWrite crashes the leader while it processes a conditional write forwarded by another node. The write must
// succeed exactly once: a duplicate would be rejected, because the tag would already exist.
func (b *faultCluster) crashLeaderDuringWrite(t *testing.T, point string) {
	leader, others := b.d.Roles()
	b.selectNode(others[0])
	config := b.content(100)
	if err := b.registry().PushBlob(t.Context(), faultRepo, config); err != nil {
		t.Fatal(err)
	}
	b.needed[harness.DigestOf(config)] = int64(len(config))
	body := harness.Manifest{MediaType: harness.MediaManifest, ArtifactType: "chaos/points", Config: new(harness.Describe(harness.MediaConfig, config))}.Encode()
	tag := fmt.Sprintf("once-%d", b.count.Add(1))
	b.exitAtPoint(t, leader, point, harness.DigestOf(body))
	header := http.Header{"Content-Type": {harness.MediaManifest}, "If-None-Match": {"*"}}
	_, err := b.registry().Expect(t.Context(), http.StatusCreated, http.MethodPut, "/v2/"+faultRepo+"/manifests/"+tag, header, body)
	if err != nil {
		t.Errorf("a write must be applied exactly once despite the leader's crash: %v", err)
	}
	if err := harness.WaitFaultExit(leader); err != nil {
		t.Error(err)
	}
	if found, err := b.registry().Resolve(t.Context(), faultRepo, tag); err != nil || found != harness.DigestOf(body) {
		t.Errorf("got %q: %v", found, err)
	}
	b.d.Revive(leader)
}

// crashLeaderDuringGC crashes the leader after it has deleted objects but before it has recorded that. The next leader must
// continue, and leave exactly the referenced blobs in the bucket.
func (b *faultCluster) crashLeaderDuringGC(t *testing.T) {
	points := []harness.FaultRule{{Point: "gc.delete.after"}, {Point: "gc.delete.before"}, {Point: "ledger.propose.before", Match: "ForgetKeys"}, {Point: "ledger.propose.after", Match: "ForgetKeys"}}
	if !harness.Long {
		points = points[:1]
	}
	for _, point := range points {
		leader, others := b.d.Roles()
		b.exitAtPoint(t, leader, point.Point, point.Match)
		b.selectNode(others[0])
		ended := make(chan error, 1)
		go func() { ended <- harness.WaitFaultExit(leader) }()
		for cycles := 0; len(ended) == 0; cycles++ {
			if cycles == 20 {
				t.Fatalf("%s: not reached in %d cycles", point.Point, cycles)
			}
			_ = b.garbage(t.Context()) // the leader may exit meanwhile
		}
		if err := <-ended; err != nil {
			t.Error(err)
		}
		b.d.Revive(leader)
		harness.Eventually(t, time.Minute, "the next leader to delete all garbage", func() error {
			if err := b.collect(t.Context()); err != nil {
				return err
			}
			return harness.CheckContents(t.Context(), b.bucket, b.needed)
		})
		if out, err := b.n.CLI("gc", "verify"); err != nil {
			t.Errorf("%s: %v\n%s", point.Point, err, out)
		}
	}
}

// reroutes redirects one node's connections to a peer through a test proxy, and then restores the direct route.
func (b *faultCluster) reroutes(t *testing.T) {
	leader, others := b.d.Roles()
	line, err := proxy.OpenLine("127.0.0.1:0", others[0].PeerAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer line.Close()
	table := map[string]string{others[0].PeerAddr: line.Addr()}
	if err := b.ps[leader].SetRoutes(t.Context(), table); err != nil {
		t.Fatal(err)
	}
	b.selectNode(leader)
	harness.Eventually(t, 30*time.Second, "the leader to take the other way", func() error {
		if line.Counts().Accepted == 0 {
			return errors.New("it has not")
		}
		return b.push(t.Context())
	})
	line.Set(proxy.Hole())
	harness.Eventually(t, 30*time.Second, "the leader to miss the node behind a black hole", func() error {
		tolerance, err := leader.Metric("pontoon_failure_tolerance")
		if err == nil && tolerance != 0 {
			err = fmt.Errorf("the node reports that %v more may fail", tolerance)
		}
		return err
	})
	if err := b.ps[leader].SetRoutes(t.Context(), map[string]string{}); err != nil {
		t.Fatal(err)
	}
	b.d.WaitVoters()
}

// makeNodeLag kills a node and writes until the leader has compacted away the log entries that the node would need.
func (b *faultCluster) makeNodeLag(t *testing.T, n *harness.Node) {
	t.Helper()
	leader := b.d.Leader(30 * time.Second)
	b.selectNode(leader)
	n.Proc.Kill()
	passed, err := b.p.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, time.Minute, "the log to be compacted three times", func() error {
		now, err := b.p.Status(t.Context())
		if done := now.Points["log.delete.after"] - passed.Points["log.delete.after"]; err == nil && done < 3 { // the first may have begun before the kill
			err = errors.Join(fmt.Errorf("%d times", done), b.tag(t.Context()))
		}
		return err
	})
}

// pauseSnapshotTransfer pauses a snapshot transfer, first on the sender and then on the receiver.
func (b *faultCluster) pauseSnapshotTransfer(t *testing.T) {
	leader, others := b.d.Roles()
	b.makeNodeLag(t, others[0])
	give, err := b.ps[leader].Arm(t.Context(), harness.FaultRule{Point: "stream.give", Action: "pause", Skip: 2, Times: 1})
	if err != nil {
		t.Fatal(err)
	}
	n := others[0]
	n.Env = append(n.Env, `PONTOON_FAULTS_SET={"rules":[{"point":"stream.install","action":"pause","skip":3,"times":1}]}`)
	n.Start()
	for _, held := range []*harness.ArmedRule{give, {API: b.ps[n], ID: 1}} {
		if err := held.WaitTriggered(t.Context(), time.Minute); err != nil {
			t.Fatal(err)
		}
		if _, err := harness.HTTPGet("http://"+n.DebugAddr+"/readyz", time.Second); err == nil {
			t.Error("the node is ready without the state")
		}
		if err := b.push(t.Context()); err != nil { // writes do not wait for the transfer
			t.Error(err)
		}
		if seen, err := held.Release(t.Context()); err != nil || !strings.Contains(seen.At, "bytes=") {
			t.Errorf("%+v, %v", seen, err)
		}
	}
	n.Env = n.Env[:len(n.Env)-1]
	n.WaitReady()
	b.d.WaitVoters()
}

// crashDuringSnapshotInstall crashes a node just before and just after CURRENT points to a received snapshot. The next start
// must recover.
func (b *faultCluster) crashDuringSnapshotInstall(t *testing.T) {
	_, others := b.d.Roles()
	n := others[0]
	for _, step := range []string{"term is raised", "pointer is written"} {
		b.makeNodeLag(t, n)
		n.Env = append(n.Env, `PONTOON_FAULTS_SET={"rules":[{"point":"node.step","match":"`+step+`","action":"exit"}]}`)
		n.StartAllowingExit()
		if err := harness.WaitFaultExit(n); err != nil {
			t.Error(err)
		}
		n.Env = n.Env[:len(n.Env)-1]
		b.d.Revive(n)
		b.d.WaitConverged()
	}
}

// TestLeaderCrashesDuringBackup crashes the leader before and after it uploads part of a backup, and verifies that
// the next leader completes a valid backup.
func TestLeaderCrashesDuringBackup(t *testing.T) {
	t.Parallel()
	b := newFaultyCluster(t, "backup:\n  enabled: true\n  schedule: \"@daily\"\n  keep: 3\n")
	for range 3 {
		if err := b.tag(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for _, point := range []string{"archive.put.before", "archive.put.after"} {
		leader, others := b.d.Roles()
		b.exitAtPoint(t, leader, point, "/full/")
		b.selectNode(others[0])
		out, err := b.n.CLI("snapshot", "save")
		if err != nil {
			t.Errorf("%s: snapshot transfer after the leader exited: %v", point, err)
		}
		t.Logf("%s: %s", point, strings.TrimSpace(out))
		if err := harness.WaitFaultExit(leader); err != nil {
			t.Error(err)
		}
		b.d.Revive(leader)
		if out, err := b.n.CLI("snapshot", "verify", "latest"); err != nil {
			t.Errorf("%s: %v: %s", point, err, out)
		}
	}
	b.d.WaitConverged()
}
