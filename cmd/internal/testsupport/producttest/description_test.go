package producttest

import (
	"context"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func descriptionExecutors(executors executorTable) {
	executors["describe"] = func(ctx context.Context, c *call) ([]string, error) {
		req := &adminv1.SetDescriptionRequest{Repository: c.Repo, Description: &c.Name, Readme: &c.Name}
		return done(site.API(c.client, adminv1connect.NewDescriptionServiceClient).SetDescription(ctx, req))
	}
	executors["get-description"] = func(ctx context.Context, c *call) ([]string, error) {
		req := &adminv1.GetDescriptionRequest{Repository: c.Repo}
		res, err := site.API(c.client, adminv1connect.NewDescriptionServiceClient).GetDescription(ctx, req)
		return []string{res.GetDescription(), res.GetReadme()}, err
	}
}
