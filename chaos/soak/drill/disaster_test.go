package drill

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

const (
	// rpo is the recovery point objective. The log is archived every two seconds, and the upload takes some time.
	rpo = 4 * time.Second
	// rto is the recovery time objective: the time until a restored cluster serves its first pull.
	rto = time.Minute
)

// archived configures frequent backups and the shortest garbage collection delays.
const archived = "gc:\n  unsafeshort: true\n  grace: 5s\n  delay: 3s\n  orphans: 5s\ntrash:\n  keep: 0\nbackup:\n  enabled: true\n  schedule: \"@every 10s\"\n"

// TestALostClusterIsRestoredFromItsBucket pushes for a while and destroys the disks of all three nodes. It then verifies
// a point-in-time restore, and a restore of the latest state.
func TestALostClusterIsRestoredFromItsBucket(t *testing.T) {
	t.Parallel()
	during := 8 * time.Second
	if harness.Long {
		during = 5 * time.Minute
	}
	restoreLostCluster(t, harness.NewBucket(t), during)
}

// restoreLostCluster pushes for the given time both before and after the restore point.
func restoreLostCluster(t *testing.T, store harness.Store, during time.Duration) {
	d := harness.NewCluster(t, store, harness.Options{ExtraYAML: archived, DrainDelay: "1s"})
	d.Nodes[0].MustCLI("snapshot", "save")
	// The checks pull each image up to seven times, so a long run limits the images of each pusher.
	const maxImages = 600
	interval := max(harness.FullOrBrief(50*time.Millisecond, 500*time.Millisecond), 2*during/maxImages)
	l := &lostCluster{t: t, d: d, traffic: &loadgen.Traffic{URL: d.URL(), PushInterval: interval}}
	deleted, point := l.load(during)

	// First restore the earlier point in time on a separate node.
	alone := d.Sibling("past", harness.NoBackupsConfig)
	alone.Restore("latest", "--to", point.Format(time.RFC3339Nano))
	alone.StartFirst()
	l.expectStateAt(alone.Nodes[0], point)
	if _, err := harness.NewClient(alone.Nodes[0].URL()).PullImage(t.Context(), deleted.Repo, deleted.Tag); err != nil {
		t.Errorf("pull an image that was deleted after the restore point: %v", err)
	}
	alone.Nodes[0].Proc.Kill()

	if out, err := d.Nodes[0].CLI("snapshot", "verify", "latest", "--deep"); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
	began := time.Now()
	d.Restore("latest")
	restored := time.Since(began)
	n := d.Nodes[0]
	n.Start()
	first := l.images[0]
	harness.Eventually(t, rto, "the first pull", func() error {
		_, err := harness.NewClient(n.URL()).PullImage(t.Context(), first.Repo, first.Tag)
		return err
	})
	t.Logf("restored in %v; first pull %v after the start of the restore",
		restored.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
	for _, n := range d.Nodes[1:] { // their disks are empty
		n.Start()
	}
	for _, n := range d.Nodes {
		n.WaitReady()
	}
	d.WaitVoters()
	t.Logf("three nodes are running %v after the start of the restore", time.Since(began).Round(time.Millisecond))
	for _, n := range d.Nodes {
		l.expectStateAt(n, l.end)
	}
	if _, err := harness.NewClient(n.URL()).Expect(t.Context(), http.StatusNotFound, http.MethodHead, "/v2/"+deleted.Repo+"/manifests/"+deleted.Tag, nil, nil); err != nil {
		t.Errorf("want 404 for an image that was deleted before the loss: %v", err)
	}
	l.continueAfterRestore()
	d.WaitConverged()
}

// lostCluster records what was pushed to a cluster before it was destroyed.
type lostCluster struct {
	t       *testing.T
	d       *harness.Cluster
	traffic *loadgen.Traffic
	images  []loadgen.PushedImage // in order of acknowledgment
	acks    []time.Time
	end     time.Time     // just before the disks were destroyed
	stalled time.Duration // how long the machine stalled shortly before that
}

// load pushes images, deletes one of them halfway through, and destroys all disks.
func (l *lostCluster) load(during time.Duration) (deleted loadgen.PushedImage, point time.Time) {
	const pushers = 6
	l.t.Helper()
	working, stop := context.WithCancel(l.t.Context())
	defer stop()
	var group sync.WaitGroup
	for i := range pushers {
		group.Go(func() { l.traffic.RunPusher(working, i) })
	}
	harness.Sleep(l.t.Context(), during)
	harness.Eventually(l.t, time.Minute, "two pushes", func() error {
		l.traffic.Mu.Lock()
		defer l.traffic.Mu.Unlock()
		if len(l.traffic.Images) < 2 {
			return fmt.Errorf("%d are acknowledged", len(l.traffic.Images))
		}
		deleted = l.traffic.Images[0]
		return nil
	})
	point = time.Now()
	harness.Sleep(l.t.Context(), time.Second) // allow for the difference between a command's timestamp and the client's clock
	if _, err := harness.NewClient(l.d.URL()).Expect(l.t.Context(), http.StatusAccepted, http.MethodDelete, "/v2/"+deleted.Repo+"/manifests/"+deleted.Digest, nil, nil); err != nil {
		l.t.Fatal(err)
	}
	harness.Sleep(l.t.Context(), max(during, rpo)) // so that the deletion is archived

	stop()
	l.end = time.Now()
	l.stalled = harness.Stalls.Since(l.end.Add(-10 * time.Second))
	var kills sync.WaitGroup
	for _, n := range l.d.Nodes {
		kills.Go(n.Proc.Kill)
	}
	kills.Wait()
	for _, n := range l.d.Nodes {
		l.d.Wipe(n)
	}
	group.Wait()
	l.traffic.Mu.Lock()
	defer l.traffic.Mu.Unlock()
	for i, image := range l.traffic.Images {
		if image != deleted {
			l.images, l.acks = append(l.images, image), append(l.acks, l.traffic.Acks[i])
		}
	}
	l.t.Logf("%d images were acknowledged, the last one %v before the disks were destroyed", len(l.images),
		l.end.Sub(l.acks[len(l.acks)-1]).Round(time.Millisecond))
	return deleted, point
}

// expectStateAt verifies that a node has every image acknowledged before moment, and none pushed well after it. If moment
// is the time of the loss, images within the RPO may be missing.
func (l *lostCluster) expectStateAt(n *harness.Node, moment time.Time) {
	l.t.Helper()
	r := harness.NewClient(n.URL())
	defer r.HTTP.CloseIdleConnections()
	pulled, lost, worst := 0, 0, time.Duration(0)
	allowed := time.Duration(0) // a point long before the loss is fully archived
	if moment.Equal(l.end) {
		allowed = rpo + l.stalled // nothing is archived during a stall
	}
	for i, image := range l.images {
		header := http.Header{"Accept": {harness.MediaManifest}}
		a, err := r.Do(l.t.Context(), http.MethodHead, "/v2/"+image.Repo+"/manifests/"+image.Tag, header, nil)
		switch {
		case err != nil:
			l.t.Fatal(err)
		case a.Status == http.StatusNotFound && l.acks[i].After(moment.Add(-allowed)):
			if l.acks[i].Before(moment) {
				lost, worst = lost+1, max(worst, moment.Sub(l.acks[i]))
			}
			continue
		case a.Status == http.StatusNotFound:
			l.t.Errorf("%s:%s was acknowledged %v before the restore point but is missing on %s",
				image.Repo, image.Tag, moment.Sub(l.acks[i]), n.Name)
			continue
		case allowed == 0 && l.acks[i].After(moment.Add(rpo)):
			l.t.Errorf("%s:%s was acknowledged %v after the restore point but exists on %s",
				image.Repo, image.Tag, l.acks[i].Sub(moment), n.Name)
		}
		if digest, err := r.PullImage(l.t.Context(), image.Repo, image.Tag); err != nil || digest != image.Digest {
			l.t.Errorf("%s:%s on %s is %q, want %s: %v", image.Repo, image.Tag, n.Name, digest, image.Digest, err)
			continue
		}
		pulled++
	}
	if pulled == 0 {
		l.t.Errorf("no image could be pulled from %s: the test is inconclusive", n.Name)
	}
	l.t.Logf("%s: %d images pulled byte for byte; %d lost, the oldest acknowledged %v before", n.Name, pulled, lost, worst.Round(time.Millisecond))
}

// continueAfterRestore pushes to the restored cluster, runs garbage collection before and after it takes ownership of the
// bucket, and pulls everything again.
func (l *lostCluster) continueAfterRestore() {
	l.t.Helper()
	n, r := l.d.Nodes[0], harness.NewClient(l.d.URL())
	if _, err := loadgen.PushImage(l.t.Context(), r, "restored/app", "v1"); err != nil {
		l.t.Error(err)
	}
	out, err := n.CLI("gc", "run", "--wait")
	l.t.Logf("GC cycle before taking ownership: %v\n%s", err, out)
	if _, err := n.TakeOwnership(); err != nil {
		l.t.Fatal(err)
	}
	if _, err := n.CLI("gc", "run", "--wait"); err != nil {
		l.t.Errorf("GC cycle after taking ownership: %v", err)
	}
	for _, n := range l.d.Nodes {
		l.expectStateAt(n, l.end)
		if _, err := harness.NewClient(n.URL()).PullImage(l.t.Context(), "restored/app", "v1"); err != nil {
			l.t.Error(err)
		}
	}
	if out, err := n.CLI("gc", "verify"); err != nil {
		l.t.Errorf("%v\n%s", err, out)
	}
}

// TestRecoveryDrillDoesNotHarmLiveCluster verifies that a recovery drill on the same bucket cannot harm the live
// cluster, which stays under load and collects garbage. The drill gets pushes, deletes its images and runs garbage
// collection. Finally it takes ownership of the bucket, as if the live cluster were gone, and collects again. From then
// on the live cluster must delete nothing and lose nothing.
func TestRecoveryDrillDoesNotHarmLiveCluster(t *testing.T) {
	t.Parallel()
	b := harness.NewBucket(t)
	d := harness.NewCluster(t, b, harness.Options{ExtraYAML: archived + "  keep: 1\n  keepfor: 2s\n", DrainDelay: "1s"})
	m := newGCLoad(d.URL(), "mill", drillGrace, drillImages)
	c, halt := startGCLoad(d, m)
	harness.Sleep(t.Context(), 6*time.Second)
	if _, err := d.Nodes[1].CLI("snapshot", "save"); err != nil {
		t.Fatal(err)
	}

	drill := d.Sibling("drill", harness.NoBackupsConfig)
	drill.Restore("latest")
	drill.StartFirst()
	held := deleteAllImages(drill, m)
	t.Logf("the drill cluster deleted its %d restored images", held)
	if held == 0 {
		t.Error("the drill cluster had no images: the test is inconclusive")
	}
	for i := range 4 {
		if _, err := loadgen.PushImage(t.Context(), harness.NewClient(drill.Nodes[0].URL()), "drill/app", fmt.Sprint("t1", i)); err != nil {
			t.Error(err)
		}
	}
	for round := 0; round < 3 || round < 12 && c.deleted() < 20; round++ {
		runGCCycle(drill, "which does not own the bucket")
		harness.Sleep(t.Context(), drillGrace)
	}
	halt()
	if c.deleted() < 20 {
		t.Errorf("the live cluster deleted only %d keys during the drill: the test is inconclusive", c.deleted())
	}
	for _, n := range d.Nodes {
		if err := m.pullAll(n); err != nil {
			t.Errorf("during the drill: %v", err)
		}
	}
	expectNeededBlobs(t, b, m)

	// Push images that the drill does not know about.
	late := newGCLoad(d.URL(), "late", drillGrace, drillImages)
	_, halt = startGCLoad(d, late)
	harness.Sleep(t.Context(), 4*time.Second)
	victim, err := loadgen.PushImage(t.Context(), harness.NewClient(d.URL()), "late/deleted", "t1")
	if err != nil {
		t.Fatal(err)
	}
	out, err := drill.Nodes[0].TakeOwnership()
	if err != nil {
		t.Fatalf("the drill cluster failed to take ownership of the bucket: %v", err)
	}
	t.Logf("the drill cluster took ownership of the bucket: %s", out)
	if _, err := harness.NewClient(d.URL()).Expect(t.Context(), http.StatusAccepted, http.MethodDelete, "/v2/late/deleted/manifests/"+victim, nil, nil); err != nil {
		t.Fatal(err)
	}
	for range 4 { // for longer than gc.grace plus gc.delay
		runGCCycle(drill, "which owns the bucket now")
		out, err := d.Nodes[0].CLI("gc", "run", "--wait")
		t.Logf("GC cycle on the previous owner: %v\n%s", err, out)
		harness.Sleep(t.Context(), drillGrace)
	}
	halt()
	for _, n := range d.Nodes {
		for _, images := range []*gcLoad{m, late} {
			if err := images.pullAll(n); err != nil {
				t.Errorf("pull after the drill cluster took ownership: %v", err)
			}
		}
	}
	expectNeededBlobs(t, b, m)
	expectNeededBlobs(t, b, late)
	if held, err := harness.Digests(t.Context(), b); err != nil || held[harness.DigestOf(harness.RandomBytes("late/deletedt1", 32<<10))] == 0 {
		t.Errorf("the previous owner deleted from the bucket, or listing the bucket failed: %v", err)
	}
}

const (
	drillGrace  = 5 * time.Second
	drillImages = 120
)

// startGCLoad runs the load and garbage collection on a cluster. Calling halt stops both and reports the results.
func startGCLoad(d *harness.Cluster, m *gcLoad) (c *gcDriver, halt func()) {
	const workers, pullers = 4, 2
	c = &gcDriver{t: d.T, d: d, down: map[*harness.Node]int{}}
	working, stop := context.WithCancel(d.T.Context())
	var group sync.WaitGroup
	for i := range workers {
		group.Go(func() { m.worker(working, i, workers) })
	}
	for i := range pullers {
		group.Go(func() { m.puller(working, i) })
	}
	group.Go(func() { c.requests(working) })
	halt = sync.OnceFunc(func() {
		stop()
		group.Wait()
		d.T.Logf("load on %s: %v; %d cycles, %d keys deleted; %d incomplete cycles", m.name, m.count, c.cycles, c.keys, len(c.failed))
		for _, problem := range harness.FirstN(m.violations, 20) {
			d.T.Error(problem)
		}
	})
	d.T.Cleanup(halt)
	return c, halt
}

// deleteAllImages deletes all images of the load that a restored cluster has, and returns their number.
func deleteAllImages(d *harness.Cluster, m *gcLoad) (held int) {
	d.T.Helper()
	r := harness.NewClient(d.Nodes[0].URL())
	defer r.HTTP.CloseIdleConnections()
	for _, image := range m.images {
		a, err := r.Do(d.T.Context(), http.MethodDelete, "/v2/"+image.repo+"/manifests/"+image.digest, nil, nil)
		switch {
		case err != nil:
			d.T.Error(err)
		case a.Status == http.StatusAccepted:
			held++
		case a.Status != http.StatusNotFound:
			d.T.Errorf("deletion in the drill responded with %d: %s", a.Status, a.Body)
		}
	}
	return held
}

// runGCCycle runs a garbage collection cycle and logs its output.
func runGCCycle(d *harness.Cluster, who string) {
	d.T.Helper()
	out, err := d.Nodes[0].CLI("gc", "run", "--wait")
	d.T.Logf("%s, %s, ran a GC cycle: %v\n%s", d.Nodes[0].Name, who, err, out)
}

// expectNeededBlobs fails the test unless the bucket holds all blobs of the load's images.
func expectNeededBlobs(t *testing.T, b *harness.Bucket, m *gcLoad) {
	t.Helper()
	held, err := harness.Digests(t.Context(), b)
	if err != nil {
		t.Fatal(err)
	}
	for digest := range m.needed() {
		if held[digest] == 0 {
			t.Errorf("%s is referenced but missing from the bucket", digest)
		}
	}
}
