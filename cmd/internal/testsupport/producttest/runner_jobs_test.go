package producttest

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

const healthyJobs model.Invariant = "a job reports a problem only if it has one"

// checkJobs returns a violation if a job reports a problem that the operations do not explain.
func checkJobs(ctx context.Context, w *site.World, m *model.World) error {
	for _, s := range w.Running() {
		status, err := site.API(s.Operator(), adminv1connect.NewStatusServiceClient).GetStatus(ctx, &adminv1.GetStatusRequest{})
		if err != nil {
			return fmt.Errorf("get the status of %s: %w", s.URL, err)
		}
		for _, job := range status.GetJobs() {
			isUnexplained := func(p *adminv1.JobProblem) bool {
				part, _, _ := strings.Cut(p.GetMessage(), ":")
				return !m.Disrupted[job.GetName()] && !m.Disrupted[job.GetName()+": "+part]
			}
			if slices.ContainsFunc(job.GetProblems(), isUnexplained) {
				return &model.Violation{Invariant: healthyJobs, Op: model.Op{Kind: job.GetName()}, Detail: job.String()}
			}
		}
	}
	return nil
}
