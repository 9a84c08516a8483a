package loadgen

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// ToleranceWatch polls the failure tolerance of the nodes and records when it drops below the expected value. On a busy
// machine one late heartbeat can lower it briefly, so a drop counts only if a node reports it twice in a row.
type ToleranceWatch struct {
	Mu        sync.Mutex      // guards the fields below
	nodes     []*harness.Node // running nodes that the operation does not affect
	minimum   int
	operation string // the current membership change
	Lowest    int    // lowest tolerance during the operation
	Polls     int
	lastLow   map[string]int // by node name: the previous value, if it was too low
	Drops     []string
}

// Expect sets the current operation, the minimum tolerance, and the nodes to poll.
func (w *ToleranceWatch) Expect(description string, minimum int, nodes []*harness.Node) {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.operation, w.minimum, w.nodes, w.Lowest, w.lastLow = description, minimum, nodes, 1<<30, map[string]int{}
}

// Run polls until ctx is done.
func (w *ToleranceWatch) Run(ctx context.Context) {
	for ctx.Err() == nil {
		w.Mu.Lock()
		nodes, description := w.nodes, w.operation
		w.Mu.Unlock()
		for _, n := range nodes {
			tolerance, err := n.Metric("pontoon_failure_tolerance")
			if err == nil {
				w.record(n, description, int(tolerance))
			}
		}
		harness.Sleep(ctx, 250*time.Millisecond)
	}
}

func (w *ToleranceWatch) record(n *harness.Node, description string, tolerance int) {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	if description != w.operation {
		return // the poll started before the operation changed
	}
	w.Polls++
	w.Lowest = min(w.Lowest, tolerance)
	before, low := w.lastLow[n.Name]
	delete(w.lastLow, n.Name)
	if tolerance >= w.minimum {
		return
	}
	w.lastLow[n.Name] = tolerance
	if low {
		w.Drops = append(w.Drops, fmt.Sprintf("%s: %s says that %d more may fail, before that %d; expected at least %d",
			description, n.Name, tolerance, before, w.minimum))
	}
}
