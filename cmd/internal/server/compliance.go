package server

import (
	"context"

	"github.com/pontoon-registry/pontoon/cluster/census"
)

// openCompliance registers the leader job that counts images for the policy metrics.
func (r *registry) openCompliance(context.Context) error {
	c := &census.Census{Ledger: r.ledger}
	addLeaderJob(r.node, "compliance", c.Lead)
	return r.metrics.WatchCensus(c.Figures)
}
