package producttest

import (
	"context"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func freezeExecutors(executors executorTable) {
	executors["freeze"], executors["unfreeze"] = setFreeze, setFreeze
	executors["list-freezes"] = func(ctx context.Context, c *call) (values []string, _ error) {
		res, err := site.API(c.client, adminv1connect.NewCareServiceClient).ListFreezes(ctx, &adminv1.ListFreezesRequest{})
		for _, f := range res.GetFreezes() {
			values = append(values, f.GetRepositories()+" "+f.GetAuthority())
		}
		return values, err
	}
}

func setFreeze(ctx context.Context, c *call) ([]string, error) {
	req := &adminv1.SetFreezeRequest{Repositories: c.Repo, Reason: "test", Ttl: c.ttl()}
	return done(site.API(c.client, adminv1connect.NewCareServiceClient).SetFreeze(ctx, req))
}
