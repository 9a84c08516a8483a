package perf

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
	"github.com/pontoon-registry/pontoon/chaos/proxy"
)

// TestMeasureUnresponsiveLeaders measures how long writes pause when the leader's process is suspended and when its
// network is cut. Unlike a kill, neither closes a connection.
func TestMeasureUnresponsiveLeaders(t *testing.T) {
	if !selected(t) {
		return
	}
	t.Run("paused", func(t *testing.T) {
		silenceLeaders(t, func(_ *proxy.Mesh, n *harness.Node) func() {
			n.Proc.Pause()
			return n.Proc.Resume
		})
	})
	t.Run("cut off", func(t *testing.T) {
		silenceLeaders(t, func(mesh *proxy.Mesh, n *harness.Node) func() {
			heal, err := mesh.Set(proxy.Apart([]string{n.Name}, proxy.Without(mesh.Nodes(), n.Name)), proxy.Hole())
			harness.Must(t, err)
			return heal
		})
	})
}

// silenceLeaders applies silence to 20 successive leaders, while each node has its own writers.
func silenceLeaders(t *testing.T, silence func(*proxy.Mesh, *harness.Node) (mend func())) {
	const repo, rounds, perNode = "chaos/silent", 20, 4
	mesh := proxy.NewMesh()
	t.Cleanup(func() { harness.Must(t, mesh.Close()) })
	d := harness.NewCluster(t, harness.NewDirectory(t), harness.Options{BeforeNodeStart: func(n *harness.Node) { harness.JoinMesh(mesh, n) }, DrainDelay: "0s", NoAccessLog: true})
	harness.SendRoutes(mesh, d.Nodes)
	config := []byte("{}")
	harness.Must(t, harness.NewClient(d.URL()).PushBlob(t.Context(), repo, config))

	working, stop := context.WithCancel(t.Context())
	defer stop()
	var group sync.WaitGroup
	crew := make([]*loadgen.Writer, perNode*len(d.Nodes))
	for i := range crew {
		crew[i] = &loadgen.Writer{ID: i, Repo: repo, Config: harness.Describe(harness.MediaEmpty, config), Client: harness.NewClient(d.Nodes[i/perNode].URL())}
		group.Go(func() { crew[i].Run(working) })
	}
	var silenced []time.Time
	for range rounds {
		loadgen.WaitForProgress(t, crew)
		harness.Sleep(working, time.Second)
		leader := d.Leader(30 * time.Second)
		its := perNode * slices.Index(d.Nodes, leader)
		silenced = append(silenced, time.Now())
		mend := silence(mesh, leader)
		loadgen.WaitForProgress(t, slices.Concat(crew[:its], crew[its+perNode:]))
		mend()
	}
	loadgen.WaitForProgress(t, crew)
	end := time.Now()
	stop()
	group.Wait()

	gaps := loadgen.GapsAfter(loadgen.AckTimes(crew), silenced, end)
	t.Logf("%d leaders: write gap p50 %v, longest %v; all: %v", rounds, harness.Percentile(gaps, 50), harness.Percentile(gaps, 100), gaps)
	loadgen.VerifyTags(t, d, repo, crew)
}
