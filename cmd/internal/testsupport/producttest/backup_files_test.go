package producttest

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/model"
	"github.com/pontoon-registry/pontoon/cmd/internal/testsupport/producttest/site"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func backupFileExecutors(executors executorTable) {
	executors["save-file"] = func(ctx context.Context, c *call) ([]string, error) {
		if err := os.RemoveAll(c.backupPath()); err != nil {
			return nil, err
		}
		return done(c.client.Command(ctx, "backup", "save", c.backupPath(), fmt.Sprint("--hold=", c.Mode == "hold")))
	}
	executors["delete-file"] = func(ctx context.Context, c *call) ([]string, error) {
		ids, err := c.asOperator().backupFiles(ctx)
		if err != nil {
			return nil, err
		}
		return done(c.snapshots().RetireSnapshot(ctx, &adminv1.RetireSnapshotRequest{Id: ids[c.Name], Release: true}))
	}
	executors["list-files"] = func(ctx context.Context, c *call) ([]string, error) {
		ids, err := c.backupFiles(ctx)
		return slices.Collect(maps.Keys(ids)), err
	}
	executors["verify-file"] = verifyFile
	executors["expire-backups"] = expireBackups
}

func (c *call) snapshots() adminv1connect.SnapshotServiceClient {
	return site.API(c.client, adminv1connect.NewSnapshotServiceClient)
}

func (c *call) backupPath() string { return filepath.Join(c.site.Dir, c.Name+".tar") }

// backupFiles returns the IDs of the restorable backups in files, by name.
func (c *call) backupFiles(ctx context.Context) (map[string]string, error) {
	ids := map[string]string{}
	res, err := c.snapshots().ListSnapshots(ctx, &adminv1.ListSnapshotsRequest{})
	for _, s := range res.GetSnapshots() {
		if s.GetPlace() == "file" && s.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE {
			ids[strings.TrimSuffix(filepath.Base(s.GetName()), ".tar")] = s.GetId()
		}
	}
	return ids, err
}

func verifyFile(ctx context.Context, c *call) (tags []string, _ error) {
	if out, err := c.client.Command(ctx, "backup", "verify", c.backupPath(), "--deep"); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, out)
	}
	out, err := c.client.Command(ctx, "backup", "inspect", c.backupPath(), "--tags")
	c.detail = out
	for line := range strings.Lines(out) {
		if fields := strings.Fields(line); len(fields) == 2 && strings.HasPrefix(fields[1], "sha256:") {
			tags = append(tags, model.Reference(fields[0], nameOf(fields[1])))
		}
	}
	return tags, err
}

func expireBackups(ctx context.Context, c *call) ([]string, error) {
	before := timestamppb.Now()
	if _, err := c.executors["backup"](ctx, c); err != nil {
		return nil, err
	}
	collection := site.API(c.client, adminv1connect.NewCollectionServiceClient)
	return done(collection.GiveUpRestore(ctx, &adminv1.GiveUpRestoreRequest{Before: before}))
}
