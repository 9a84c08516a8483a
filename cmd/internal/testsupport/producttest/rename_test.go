package producttest

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

func (c *call) renames() adminv1connect.RenameServiceClient {
	return site.API(c.client, adminv1connect.NewRenameServiceClient)
}

func renameExecutors(executors executorTable) {
	executors["rename"] = rename
	executors["delete-alias"] = func(ctx context.Context, c *call) ([]string, error) {
		_, err := c.renames().RemoveAlias(ctx, &adminv1.RemoveAliasRequest{Repository: c.Repo})
		return nil, err
	}
	executors["list-aliases"] = func(ctx context.Context, c *call) (values []string, _ error) {
		res, err := c.renames().ListAliases(ctx, &adminv1.ListAliasesRequest{})
		for _, a := range res.GetAliases() {
			values = append(values, a.GetName()+"="+a.GetTarget())
		}
		return values, err
	}
}

// rename previews a rename, starts it and waits for its end. It cancels a rename that would outlast the step.
func rename(ctx context.Context, c *call) ([]string, error) {
	req := &adminv1.RenameRepositoryRequest{Repository: c.From, NewName: c.Repo, DryRun: true}
	preview, err := c.renames().RenameRepository(ctx, req)
	if err != nil {
		return nil, err
	}
	req.DryRun = false
	if _, err := c.renames().RenameRepository(ctx, req); err != nil {
		return nil, err
	}
	for started := time.Now(); time.Since(started) < 10*time.Second; time.Sleep(250 * time.Millisecond) {
		res, err := c.renames().GetRename(ctx, &adminv1.GetRenameRequest{Repository: c.From})
		switch r := res.GetRename(); {
		case err != nil:
			return nil, err
		case r.GetState() == "done":
			return permissionChanges(preview.GetPreview()), nil
		case r.GetState() == "undone" && r.GetFailure() != "":
			return nil, connect.NewError(connect.CodeFailedPrecondition, errors.New(r.GetFailure()))
		case r.GetState() == "undone":
			return nil, connect.NewError(connect.CodeUnavailable, errors.New("canceled"))
		case r.GetState() == "copying" && (c.Mode == "cancel" || time.Since(started) > 6*time.Second):
			_, _ = c.renames().CancelRename(ctx, &adminv1.CancelRenameRequest{Repository: c.From}) // the state shows the result
		}
	}
	return nil, errors.New("the rename has not ended")
}

func permissionChanges(p *adminv1.RenamePreview) (values []string) {
	for _, change := range p.GetAccess() {
		user := strings.TrimPrefix(change.GetSubject(), "user:")
		if !slices.Contains(model.Users, user) {
			continue
		}
		for _, verb := range change.GetGained() {
			values = append(values, user+" +"+verb)
		}
		for _, verb := range change.GetLost() {
			values = append(values, user+" -"+verb)
		}
	}
	return values
}
