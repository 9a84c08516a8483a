package producttest

import (
	"context"
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/cmd/internal/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

const healthyJobs model.Invariant = "a job reports a problem only if it has one"

// jobProblemCauses lists, for a job, the kinds of operations after which it may report a problem.
var jobProblemCauses = map[string][]string{"mirrors": {"set-mirror"}, "proxy-fetch": {"set-link"}}

// checkJobs returns a violation if a job reports a problem that the operations do not explain.
func checkJobs(ctx context.Context, w *site.World, ops []model.Op) error {
	for _, s := range w.Running() {
		status, err := site.API(s.Operator(), adminv1connect.NewStatusServiceClient).GetStatus(ctx, &adminv1.GetStatusRequest{})
		if err != nil {
			return fmt.Errorf("get the status of %s: %w", s.URL, err)
		}
		for _, job := range status.GetJobs() {
			causes := jobProblemCauses[job.GetName()]
			explained := slices.ContainsFunc(ops, func(op model.Op) bool { return slices.Contains(causes, op.Kind) })
			if len(job.GetProblems()) > 0 && !explained {
				return &model.Violation{Invariant: healthyJobs, Op: model.Op{Kind: job.GetName()}, Detail: job.String()}
			}
		}
	}
	return nil
}
