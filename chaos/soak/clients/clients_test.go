package clients

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/clienttools"
	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// TestClientsPushAndPullDuringLeaderKills pushes and pulls real images through the balancer while the leader is
// repeatedly killed and restarted. It uses skopeo, crane and podman, and with LONG=1 also regctl, ctr, docker, buildah,
// helm and cosign. Every digest is verified. A push may fail, and a pull may fail only if its own connection is cut. Both
// must succeed when retried.
func TestClientsPushAndPullDuringLeaderKills(t *testing.T) {
	t.Parallel()
	p := newTestImages(t)
	d := harness.NewCluster(t, harness.NewBucket(t), harness.Options{})

	during, whole := 45*time.Second, 4*time.Second
	if harness.Long {
		// On an idle machine, the time between kills is enough to push a layer of over 1 GiB again.
		during, whole = 10*time.Minute, 45*time.Second
	}
	ctx, cancel := context.WithTimeout(context.Background(), during+20*time.Minute)
	defer cancel()
	c := &clientGroup{t: t, ctx: ctx, d: d, images: p, until: time.Now().Add(during), tallies: map[string]*clienttools.Tally{}}
	c.startCommonClients()
	if harness.Long {
		c.startHeavyClients()
	}
	killing, stop := context.WithCancel(ctx)
	defer stop()
	var killer sync.WaitGroup
	killer.Go(func() { killLeaders(killing, d, whole, &c.kills) })
	c.group.Wait()
	stop()
	killer.Wait()

	for _, n := range d.Nodes {
		n.WaitReady()
	}
	expectArtifactsListed(ctx, c.tallies["artifacts"], d, c.tallies["artifacts"].Rounds)
	d.WaitConverged()
	killed := c.kills.Count()
	t.Logf("leader killed %d times", killed)
	for name, y := range c.tallies {
		t.Logf("%-9s %3d rounds: %d pushes and %d pulls; interrupted and retried: %d pushes, %d pulls",
			name, y.Rounds, y.Pushes, y.Pulls, y.PushFailures, y.PullFailures)
	}
	if killed < 2 {
		t.Errorf("the leader was killed only %d times: the test is inconclusive", killed)
	}
}

// clientGroup is a set of concurrent clients. Each runs rounds in repositories of its own, so that no content exists
// beforehand.
type clientGroup struct {
	t       testing.TB
	ctx     context.Context
	d       *harness.Cluster
	images  testImages
	until   time.Time
	tallies map[string]*clienttools.Tally
	group   sync.WaitGroup
	kills   clienttools.Faults
}

// repeat runs rounds in the background until the time is up, and at least once.
func (c *clientGroup) repeat(name string, round func(y *clienttools.Tally, i int)) {
	y := &clienttools.Tally{T: c.t, Faults: &c.kills}
	c.tallies[name] = y
	c.group.Go(func() {
		for i := 0; (i == 0 || time.Now().Before(c.until)) && !c.t.Failed(); i++ {
			round(y, i)
			y.Rounds++
		}
	})
}

// layouts runs a client that copies OCI layouts. Each round includes a new image, because clients may mount the others.
func (c *clientGroup) layouts(name string, moves clienttools.Copier) {
	c.repeat(name, func(y *clienttools.Tally, i int) {
		fresh := clienttools.RandomImage(c.t, fmt.Sprint(name, i), 4, 4<<20+123)
		y.RoundTrip(c.ctx, moves, fresh, fmt.Sprintf("%s/fresh%d:v1", name, i))
		fresh.Remove()
		y.RoundTrip(c.ctx, moves, c.images.debian, fmt.Sprintf("%s/debian%d:v1", name, i))
		y.RoundTrip(c.ctx, moves, c.images.multi, fmt.Sprintf("%s/multi%d:v1", name, i))
		if c.images.giant != nil && i%10 == 0 {
			y.RoundTrip(c.ctx, moves, c.images.giant, fmt.Sprintf("%s/giant%d:v1", name, i))
		}
	})
}

// startCommonClients starts the clients that run without LONG=1.
func (c *clientGroup) startCommonClients() {
	c.layouts("skopeo", clienttools.NewSkopeo(c.t, c.d.BalancerAddr))
	c.layouts("crane", clienttools.NewCrane(c.t, c.d.BalancerAddr))
	m := newPodman(c.t, c.d.BalancerAddr)
	c.repeat("podman", func(y *clienttools.Tally, i int) {
		m.roundTrip(c.ctx, y, c.images.debian, fmt.Sprintf("podman/debian%d:v1", i))
	})
	c.repeat("artifacts", func(y *clienttools.Tally, i int) {
		pushArtifact(c.ctx, y, c.d, i)
		harness.Sleep(c.ctx, 200*time.Millisecond)
	})
}

// startHeavyClients starts the clients that need LONG=1, because they are slow to install.
func (c *clientGroup) startHeavyClients() {
	c.layouts("regctl", clienttools.NewRegctl(c.t, c.d.BalancerAddr))
	s := clienttools.StartDaemons(c.t)
	c.layouts("ctr", clienttools.NewCtr(c.t, s, c.d.BalancerAddr))
	k := clienttools.NewDocker(c.t, s, c.d.BalancerAddr)
	c.repeat("docker", func(y *clienttools.Tally, i int) {
		image := clienttools.RandomImage(c.t, fmt.Sprint("docker", i), 6, 4<<20)
		k.RoundTrip(c.ctx, y, image, fmt.Sprintf("docker/fresh%d:v1", i))
		image.Remove()
		k.RoundTrip(c.ctx, y, c.images.debian, fmt.Sprintf("docker/debian%d:v1", i)) // later rounds mount the layers
	})
	b := newBuildah(c.t, c.d.BalancerAddr)
	base := clienttools.NewSkopeo(c.t, c.d.BalancerAddr)
	c.repeat("buildah", func(y *clienttools.Tally, i int) {
		if i == 0 {
			y.Push("buildah/base:v1", func() error { return base.Push(c.ctx, c.images.debian, "buildah/base:v1") })
		}
		b.roundTrip(c.ctx, y, "buildah/base:v1", fmt.Sprintf("buildah/built%d:v1", i))
	})
	h := newHelm(c.t, c.d.BalancerAddr)
	c.repeat("helm", func(y *clienttools.Tally, i int) {
		h.roundTrip(c.ctx, y, i)
		harness.Sleep(c.ctx, 500*time.Millisecond)
	})
	signer := clienttools.NewCosign(c.t, c.d.BalancerAddr)
	c.repeat("cosign", func(y *clienttools.Tally, i int) {
		signAndVerify(c.ctx, signer, y, i)
		if i == 0 {
			checkForeignKeyFails(c.ctx, signer, y, i)
		}
		harness.Sleep(c.ctx, 500*time.Millisecond)
	})
}

// killLeaders repeatedly kills and restarts the leader until ctx ends, leaving the cluster healthy for the duration whole
// in between. It leaves all nodes running.
func killLeaders(ctx context.Context, d *harness.Cluster, whole time.Duration, kills *clienttools.Faults) {
	for {
		harness.Sleep(ctx, whole)
		if ctx.Err() != nil {
			return
		}
		var victim *harness.Node
		kills.Inject(func() {
			victim = d.Leader(30 * time.Second)
			victim.Proc.Kill()
		})
		harness.Sleep(ctx, 500*time.Millisecond)
		victim.Start()
		victim.WaitReady()
	}
}
