package main

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/census"
	"github.com/pontoon-registry/pontoon/cluster/signature"
	"github.com/pontoon-registry/pontoon/cmd/verdict"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func newPolicyCommands(a *app) []*cobra.Command {
	p := verdict.Program{
		Frame: a.frame(), Unmet: &codedError{code: exitConflict}, Pending: &codedError{code: exitUnavailable},
		Dial: func(ctx context.Context) (adminv1connect.VerdictServiceClient, error) {
			c, err := a.dial(ctx)
			if err != nil {
				return nil, err
			}
			return c.verdicts, nil
		},
	}
	return append(verdict.Commands(p), verdict.Verb(p))
}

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
