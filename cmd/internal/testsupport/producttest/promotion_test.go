package producttest

import (
	"cmp"
	"context"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func promotionExecutors(executors executorTable) {
	executors["promote"] = func(ctx context.Context, c *call) ([]string, error) {
		req := &adminv1.PromoteRequest{From: c.From, Reference: cmp.Or(c.FromTag, digestOf(c.Image)), Repository: c.Repo, Tag: c.Tag}
		res, err := site.API(c.client, adminv1connect.NewCareServiceClient).Promote(ctx, req)
		return []string{nameOf(res.GetDigest())}, err
	}
}
