package producttest

import (
	"context"
	"errors"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func trashExecutors(executors executorTable) {
	for _, kind := range []string{"restore-tag", "restore-manifest", "restore-repo"} {
		executors[kind] = func(ctx context.Context, c *call) ([]string, error) {
			return c.undelete(ctx, &adminv1.RestoreRequest{
				Repositories: c.Repo, Tag: c.Tag, Digest: digestOf(c.Image), Move: c.Mode == "overwrite",
			})
		}
	}
	executors["empty-trash"] = func(ctx context.Context, c *call) ([]string, error) {
		return done(c.history().EmptyTrash(ctx, &adminv1.EmptyTrashRequest{Repositories: c.Repo}))
	}
	executors["list-trash"] = func(ctx context.Context, c *call) (values []string, _ error) {
		pages, err := receive(c.history().ListTrash(ctx, &adminv1.ListTrashRequest{Repositories: c.Repo}))
		for _, page := range pages {
			for _, v := range page.GetValues() {
				values = append(values, model.Reference(v.GetTag(), nameOf(v.GetDigest())))
			}
		}
		return values, err
	}
}

func (c *call) history() adminv1connect.HistoryServiceClient {
	return site.API(c.client, adminv1connect.NewHistoryServiceClient)
}

// undelete returns the restored values, or an error if all were rejected.
func (c *call) undelete(ctx context.Context, req *adminv1.RestoreRequest) (values []string, _ error) {
	pages, err := receive(c.history().Restore(ctx, req))
	var rejections error
	for _, page := range pages {
		for _, r := range page.GetRestored() {
			if r.GetRefusal() != "" {
				rejections = errors.Join(rejections, errors.New(r.GetRefusal()))
				continue
			}
			values = append(values, model.Reference(r.GetValue().GetTag(), nameOf(r.GetValue().GetDigest())))
		}
	}
	if rejections != nil {
		c.detail = rejections.Error()
	}
	if err == nil && len(values) == 0 && rejections != nil {
		err = connect.NewError(connect.CodeFailedPrecondition, rejections)
	}
	return values, err
}
