package server

import (
	"context"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/meta"
)

// openNode opens the Raft node with its log and replicated state.
func (r *registry) openNode(ctx context.Context) (err error) {
	c := r.cfg.ForCluster(r.secrets.atStartup, r.metrics, r.log)
	c.Settings.Security = r.securitySettings()
	c.Release, c.Seams, c.Tokens = r.process.Release, r.process.faults.Seams(), r.signedTokens()
	c.Jobs = &r.jobs.health
	c.CurrentUsers = func(ctx context.Context) *meta.KnownUsers { return r.auth.CurrentUsers(ctx) } // r.auth is set later
	if sim := r.process.Simulation; sim != nil {
		c.TimeScale, c.Skip = simulatedTimeScale, sim.Skipped()
	}
	c.Tracer = r.process.tracing.Tracer()
	c.Abort = func(err error) { r.process.Exit(cluster.AbortCode(err)) } // Exit flushes the log first
	c.Mark = r.stores.BootstrapMark()
	if !r.cfg.Cluster.Alone() { // A single node does not wait before it uses a restore.
		c.ReadSource = func(ctx context.Context, clusterID string) (*cluster.RestoreSource, error) {
			return storage.ReadRestoreSource(ctx, r.cfg, clusterID)
		}
	}
	if c.FirstUser, err = r.cfg.Bootstrap.FirstUser(r.secrets.trust); err != nil {
		return err
	}
	if r.node, err = cluster.Open(ctx, c); err != nil {
		return err
	}
	r.openPause(ctx, r.process.tracing.Ledger(r.process.faults.Ledger(r.node)))
	return nil
}

// addLeaderJob registers a job that runs whenever node is the leader. The job's context is canceled when leadership ends.
func addLeaderJob(node *cluster.Node, name string, run func(context.Context) error) {
	node.Lead(cluster.Duty{Name: name, Run: func(ctx context.Context, _ cluster.Leadership) error { return run(ctx) }})
}

// bulkDialer returns the function that connects to other nodes for large transfers, or nil if node has no cluster listener.
func bulkDialer(node *cluster.Node) func(id string) (grpc.ClientConnInterface, error) {
	host := node.Transport()
	if host == nil {
		return nil
	}
	return func(id string) (grpc.ClientConnInterface, error) { return host.Conn(id, transport.Bulk) }
}
