package server

import (
	"context"
	"fmt"

	"github.com/pontoon-registry/pontoon/cluster"
)

// openNode opens the Raft node with its log and replicated state.
func (r *registry) openNode(ctx context.Context) (err error) {
	c := r.cfg.ForCluster(r.startupSecrets, r.metrics, r.log)
	c.Settings.Security = r.securitySettings()
	c.Release, c.Seams, c.Tokens = r.process.Release, r.faults.Seams(), r.signedTokens()
	c.Jobs = &r.jobs
	if r.process.Simulation != nil {
		c.TimeScale = simulatedTimeScale
	}
	c.Tracer = r.process.tracing.Tracer()
	c.Abort = func(err error) { r.process.Exit(cluster.AbortCode(err)) } // Exit flushes the log first
	if r.store.objects != nil {
		c.Mark = bootstrapMark{r.store.mark(r.log), r.store}
	}
	if c.FirstUser, err = r.cfg.Bootstrap.FirstUser(r.trust); err != nil {
		return err
	}
	if r.node, err = cluster.Open(ctx, c); err != nil {
		return err
	}
	if r.store.createDir != nil && r.node.ClusterID() == "" { // a member's missing directory may just be unmounted
		if err := r.store.createDir(); err != nil {
			return fmt.Errorf("open storage.filesystem: %w", err)
		}
	}
	r.ledger = r.process.tracing.Ledger(r.faults.Ledger(r.node))
	r.openPause(ctx)
	r.updateStoreRoles(ctx)
	return nil
}

// addLeaderJob registers a job that runs whenever node is the leader. The job's context is canceled when leadership ends.
func addLeaderJob(node *cluster.Node, name string, run func(context.Context) error) {
	node.Lead(cluster.Duty{Name: name, Run: func(ctx context.Context, _ cluster.Leadership) error { return run(ctx) }})
}
