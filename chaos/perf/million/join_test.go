package million

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
	"github.com/pontoon-registry/pontoon/chaos/internal/loadgen"
)

var joins = flag.Int("joins", 5, "number of rounds of TestMeasurePushesDuringJoins")

// TestMeasurePushesDuringJoins measures manifest pushes on a single node while a second node joins, from its start until it is
// ready. Each join has two baselines: the single node before it, and both nodes after it. The second baseline includes the permanent
// cost of replicating to a node that shares the machine.
func TestMeasurePushesDuringJoins(t *testing.T) {
	d := filled(t, harness.Options{NoBalancer: true})
	leader := d.Nodes[0]
	wait := func(*loadgen.Probe) { harness.Sleep(t.Context(), 4*time.Second) }
	loadgen.WithProbe(t, leader, "warm", wait)
	var before, during, after loadgen.Rounds
	for i := range *joins {
		before.Add(loadgen.WithProbe(t, leader, fmt.Sprint("before", i), wait))
		during.Add(loadgen.WithProbe(t, leader, fmt.Sprint("during", i), func(*loadgen.Probe) {
			began := time.Now()
			waitCaughtUp(d, d.Join(), leader)
			t.Logf("the new node was ready after %v", time.Since(began).Round(10*time.Millisecond))
		}))
		after.Add(loadgen.WithProbe(t, leader, fmt.Sprint("after", i), wait))
		d.Leave(d.Others(leader)[0])
		harness.Must(t, harness.RunCommand("sync", "-f", d.DataDir)) // deleting the node's files must not slow the next baseline
	}
	t.Logf("pushes during a join, compared with one node (the target for the p99 is 1.5): %s", during.Compare(before))
	t.Logf("pushes during a join, compared with two nodes: %s", during.Compare(after))
}
