package server

import (
	"context"
	"errors"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/census"
	"github.com/pontoon-registry/pontoon/cluster/signature"
	"github.com/pontoon-registry/pontoon/meta"
)

// signatures is what the operators' API needs for a policy.
func (r *registry) signatures() *admin.Signatures {
	return &admin.Signatures{Check: signature.Check, Examine: r.examiner.Examine}
}

// leadCensus gives the node the duty to count images for the metrics. It needs r.examiner.
func (r *registry) leadCensus(ledger meta.Ledger, metrics *api.Metrics) error {
	c := &census.Census{Ledger: ledger}
	r.node.Lead(cluster.Duty{Name: "census", Run: func(ctx context.Context, _ cluster.Leadership) error { return c.Lead(ctx) }})
	return errors.Join(metrics.WatchCensus(c.Figures), metrics.WatchExaminer(func() api.ExaminerFigures { return r.examiner.Figures() }))
}
