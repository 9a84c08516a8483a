package server

import (
	"context"
	"fmt"

	"github.com/pontoon-registry/pontoon/cluster"
)

// openNode opens the node.
func (r *registry) openNode(ctx context.Context) (err error) {
	c := r.cfg.ForCluster(r.secrets, r.metrics, r.log)
	c.Release, c.Seams, c.Tokens = r.process.Release, r.faults.Seams(), r.signedTokens()
	c.Abort = func(err error) { r.process.Exit(cluster.AbortCode(err)) } // the log takes its last lines first
	if r.store.objects != nil {
		c.Mark = founder{r.store.mark(r.log), r.store}
	}
	if r.node, err = cluster.Open(ctx, c); err != nil {
		return err
	}
	if r.store.make != nil && r.node.ClusterID() == "" { // of a member's only Watch makes one: it may not be mounted
		if err := r.store.make(); err != nil {
			return fmt.Errorf("open storage.filesystem: %w", err)
		}
	}
	r.ledger = r.faults.Ledger(r.node)
	return nil
}

// addLeaderJob registers a job.
func addLeaderJob(node *cluster.Node, name string, run func(context.Context) error) {
	node.Lead(cluster.Duty{Name: name, Run: func(ctx context.Context, _ cluster.Leadership) error { return run(ctx) }})
}
