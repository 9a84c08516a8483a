package server

import (
	"context"
	"encoding/hex"
	"errors"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/cluster"
)

// storeCheckTime is how long readiness waits to hear of the store; the question itself goes on.
const storeCheckTime = 500 * time.Millisecond

// openHealth opens.
func (r *registry) openHealth(context.Context) (err error) {
	// A dead store stops layers and nothing else, and it is dead for every node: unready ones would serve nothing at all.
	// Nor may a store that hangs make /readyz slower than the patience of a balancer, 1 s by Kubernetes' default.
	// One that only this node has is another matter: the others serve what was pushed.
	checks := []api.Check{
		{Name: "store", Advisory: true, Timeout: storeCheckTime, Run: r.store.ready},
		{Name: "same-store", Run: r.same.Ready},
		{Name: "stores", Advisory: true, Run: r.stores.Check},
		{Name: "address", Advisory: true, Run: r.node.Placed},
		{Name: "certificate", Advisory: true, Run: r.certificates},
		{Name: "files", Advisory: true, Timeout: storeCheckTime, Run: r.files},
		{Name: "audit", Advisory: true, Run: r.audit.Check},
		api.LogCheck(r.log), r.cfg.Limits.Check(),
	}
	checks = append(checks, r.elsewhere.checks...)
	if r.cfg.NoTokens() != nil {
		checks = append(checks, api.Check{Name: "tokens", Advisory: true, Run: r.tokens})
	}
	r.health, err = api.NewHealth(api.HealthConfig{Node: healthOf{r.node, new(atomic.Bool)}, Checks: checks})
	return err
}

// certificates says which certificate ends soon, or has: what clients see, and what other nodes see where the operator issues it.
func (r *registry) certificates(ctx context.Context) error {
	err := errors.Join(r.server.Expiring(), r.acme.Check(ctx))
	if t := r.node.Trust(); t != nil {
		err = errors.Join(err, t.Expiring())
	}
	return err
}

// healthOf is api.Node over the cluster's node.
type healthOf struct {
	node *cluster.Node
	once *atomic.Bool
}

// Ready is the node's, and remembers whether it ever was.
func (h healthOf) Ready(ctx context.Context) error {
	err := h.node.Ready(ctx)
	if err == nil {
		h.once.Store(true)
	}
	return err
}

// Started says whether Ready was ever nil, or would have been but for a newcomer's vote: that may take longer than an
// orchestrator waits for a start.
func (h healthOf) Started() bool { return h.once.Load() || h.node.Started() }

// DebugState shows the index of the state and its hash: equal indexes have equal hashes on every node (META-9).
func (h healthOf) DebugState() any {
	applied, hash := h.node.State()
	return struct {
		Node    string `json:"node"`
		Applied uint64 `json:"applied"`
		Hash    string `json:"hash"`
	}{h.node.ID(), applied, hex.EncodeToString(hash)}
}
