package producttest

import (
	"context"
	"errors"
	"strconv"
	"time"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// archiveTime is the time within which the leader archives a write.
const archiveTime = 3 * time.Second

func backupExecutors(executors executorTable) {
	var snapshot string // the last one of the running cluster
	executors["backup"] = func(ctx context.Context, c *call) (_ []string, err error) {
		snapshot, err = c.site.Backup(ctx)
		return nil, err
	}
	executors["restore-backup"] = func(ctx context.Context, c *call) ([]string, error) {
		name := snapshot
		if name == "" {
			return nil, connect.NewError(connect.CodeNotFound, errors.New("the cluster has no snapshot"))
		}
		if c.Mode == "latest" {
			name = ""
			if err := archiveClock(ctx, c.site); err != nil {
				return nil, err
			}
		}
		snapshot = ""
		time.Sleep(archiveTime)
		return nil, c.site.Restore(ctx, name, "--accept-readers") // The model applies the newest permissions too.
	}
	executors["use-stores"] = func(context.Context, *call) ([]string, error) { return nil, nil } // see siteConfig
	executors["resume"] = resume
}

// archiveClock makes two writes that cancel each other. Without writes, the log is archived only every 10 minutes. A restore then
// sets the cluster's clock back by an amount that the model does not know, and the trash expires later.
func archiveClock(ctx context.Context, s *site.Site) error {
	projects := site.API(s.Operator(), adminv1connect.NewProjectServiceClient)
	if _, err := projects.CreateProject(ctx, &adminv1.CreateProjectRequest{Project: "clock"}); err != nil {
		return err
	}
	_, err := projects.DeleteProject(ctx, &adminv1.DeleteProjectRequest{Project: "clock"})
	return err
}

func resume(ctx context.Context, c *call) ([]string, error) {
	res, err := site.API(c.client, adminv1connect.NewResumeServiceClient).ResumeCluster(ctx, &adminv1.ResumeClusterRequest{})
	values := []string{strconv.FormatBool(res.GetResumed())}
	if !res.GetResumed() {
		return values, err
	}
	collection := site.API(c.site.Operator(), adminv1connect.NewCollectionServiceClient)
	status, err := collection.GetCollection(ctx, &adminv1.GetCollectionRequest{})
	if err != nil {
		return nil, err
	}
	_, err = receive(collection.AdoptStore(ctx, &adminv1.AdoptStoreRequest{From: status.GetMark().GetCluster()}))
	if err == nil && c.layout == model.WithReplica {
		err = c.asOperator().command(ctx, "storage claim-replica --yes")
	}
	return values, err
}
