package server

import (
	"context"
	"encoding/hex"
	"errors"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/standby"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
)

// storeCheckTimeout is how long a readiness probe waits for a check of the store or of files. The check continues
// afterwards.
const storeCheckTimeout = 500 * time.Millisecond

// openHealth creates the health checks behind /readyz and `pontoon status`. Advisory checks do not affect readiness.
func (r *registry) openHealth(ctx context.Context) (err error) {
	// The store check is advisory. A store outage affects only layers, and it affects all nodes, so making them unready
	// would stop manifests and tags as well. Its timeout keeps /readyz faster than a load balancer's timeout, which is 1
	// s by default in Kubernetes.
	store := api.Check{Name: "store", Advisory: true, Timeout: storeCheckTimeout, Run: r.stores.First.CheckHealth}
	var c api.HealthConfig
	if r.isMember() {
		store.Run = r.storage.CheckPrimaryStore
		r.node.SetStoreCheck(func() error { return r.storage.CheckSameStore(context.WithoutCancel(ctx)) })
		c.Node = nodeHealth{r.node, r.pause(), new(atomic.Bool), r.storage.CheckNotIsolated}
		c.ServesPulls = func() bool { return r.node.ServesPulls() && r.pause().Expired() == nil }
		c.Checks = append([]api.Check{store}, r.memberChecks()...)
	} else {
		c.Node, c.Checks = standbyHealth{r.standby.Standby}, []api.Check{store, {Name: "standby", Advisory: true, Run: r.standby.Check}}
	}
	c.Checks = append(c.Checks,
		api.Check{Name: "certificate", Advisory: true, Run: r.checkCertificates},
		api.Check{Name: "files", Advisory: true, Timeout: storeCheckTimeout, Run: r.checkFiles},
		api.LogCheck(r.log), r.cfg.Limits.Check(),
	)
	c.Checks = append(c.Checks, r.providers.checks...)
	if r.cfg.NoTokens() != nil {
		c.Checks = append(c.Checks, api.Check{Name: "tokens", Advisory: true, Run: r.checkTokens})
	}
	r.listener.health, err = api.NewHealth(c)
	return err
}

// memberChecks returns the checks of the components that a standby lacks.
func (r *registry) memberChecks() []api.Check {
	checks := []api.Check{
		// This check is not advisory: if only this node has the wrong store or cannot reach it, the other nodes can serve the layers.
		{Name: "same-store", Run: r.storage.CheckSameStore},
		{Name: "stores", Advisory: true, Run: r.storage.Imported.Check},
		{Name: "state", Advisory: true, Run: r.node.CheckState},
		{Name: "address", Advisory: true, Run: r.node.Placed},
		{Name: "audit", Advisory: true, Run: r.audit.Check},
	}
	if r.stores.HasReplica() {
		checks = append(checks, api.Check{Name: "replica", Advisory: true, Run: r.storage.CheckReplica})
	}
	return checks
}

// checkCertificates reports certificates that have expired or will soon: the registry's certificate, the CAs for logins, and the node's
// certificate for other nodes if the operator issues it.
func (r *registry) checkCertificates(ctx context.Context) error {
	err := errors.Join(r.listener.server.Expiring(), r.providers.issuers.Expiring())
	if !r.isMember() {
		return err
	}
	err = errors.Join(err, r.acme.Check(ctx))
	if t := r.node.Trust(); t != nil {
		err = errors.Join(err, t.Expiring())
	}
	return err
}

// nodeHealth adapts a cluster.Node to api.Node.
type nodeHealth struct {
	node      *cluster.Node
	pause     *outdated.Guard
	everReady *atomic.Bool
	// checkRegion affects only the readiness for all requests, and not that for pulls.
	checkRegion func() error
}

// Ready implements api.Node, and records whether the node has ever been ready. The node is also unready when its outdated
// cluster stops serving clients.
func (h nodeHealth) Ready(ctx context.Context) error {
	if err := h.node.Ready(ctx); err != nil {
		return err
	}
	h.everReady.Store(true)
	return errors.Join(h.pause.Ready(ctx), h.checkRegion())
}

// Started reports whether the node has ever been ready, or is a new member that only waits to become a voter. That wait
// can be longer than an orchestrator's startup timeout.
func (h nodeHealth) Started() bool { return h.everReady.Load() || h.node.Started() }

// DebugState returns the applied index and the hash of the state. At the same index, all nodes have the same hash
// (META-9).
func (h nodeHealth) DebugState() any {
	applied, hash := h.node.State()
	return struct {
		Node    string `json:"node"`
		Applied uint64 `json:"applied"`
		Hash    string `json:"hash"`
	}{h.node.ID(), applied, hex.EncodeToString(hash)}
}

// standbyHealth adapts a standby to api.Node.
type standbyHealth struct{ *standby.Standby }

// Started implements api.Node. A restart would not help a standby that waits for the replica.
func (standbyHealth) Started() bool { return true }

// DebugState implements api.Node.
func (h standbyHealth) DebugState() any { return h.Status() }
