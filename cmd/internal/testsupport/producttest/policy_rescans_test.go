package producttest

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func rescanExecutors(executors executorTable) {
	executors["rescan"] = func(ctx context.Context, c *call) (severities []string, _ error) {
		digest := digestOf(c.Image)
		c.world.Scanner.Set(digest, c.Name)
		security := site.API(c.client, adminv1connect.NewSecurityServiceClient)
		if _, err := security.RequestScan(ctx, &adminv1.RequestScanRequest{Repositories: c.Repo, Reference: digest}); err != nil {
			return nil, err
		}
		time.Sleep(model.RescanTime)
		res, err := c.asOperator().verdicts().ExplainVerdict(ctx, &adminv1.ExplainVerdictRequest{Repository: c.Repo, Reference: digest})
		for _, v := range cmp.Or(res.GetReports()...).GetFindings() {
			severities = append(severities, v.GetSeverity())
		}
		return severities, err
	}
}

// updateScanner reverts the scanner's results after a rejected rescan or a restore, so that only a rescan changes a report.
func (d *driver) updateScanner() {
	for _, image := range model.Taggable {
		d.world.Scanner.Set(digestOf(image), strings.Fields(d.model.Sites[0].Findings[image])...)
	}
}
