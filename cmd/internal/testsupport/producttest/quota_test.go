package producttest

import (
	"context"
	"fmt"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func quotaExecutors(executors executorTable) {
	executors["set-quota"], executors["delete-quota"] = setQuota, setQuota
	executors["usage"] = func(ctx context.Context, c *call) ([]string, error) {
		res, err := site.API(c.client, adminv1connect.NewQuotaServiceClient).ListQuotas(ctx, &adminv1.ListQuotasRequest{})
		var usage *adminv1.ProjectQuota
		for _, q := range res.GetProjects() {
			if q.GetProject() == c.Project {
				usage = q
			}
		}
		return []string{
			fmt.Sprint("tags=", usage.GetTags()),
			fmt.Sprint("layers=", usage.GetUsed()/model.LayerSize),
			fmt.Sprint("trash=", usage.GetHeld()/model.LayerSize),
		}, err
	}
}

// quotaOf leaves half a layer for the small blobs, and does not limit unreferenced uploads.
func quotaOf(op model.Op) *metav1.Quota {
	switch op.Mode {
	case "tags":
		return &metav1.Quota{Tags: int64(op.N)}
	case "layers":
		return &metav1.Quota{Bytes: int64(op.N)*model.LayerSize + model.LayerSize/2, Unnamed: 1 << 30}
	}
	return nil
}

func setQuota(ctx context.Context, c *call) ([]string, error) {
	req := &adminv1.SetQuotaRequest{Project: c.Project, Quota: quotaOf(c.Op)}
	return done(site.API(c.client, adminv1connect.NewQuotaServiceClient).SetQuota(ctx, req))
}
