package cli

import (
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type snapshotClient = adminv1connect.SnapshotServiceClient

var snapshotService = newService(adminv1connect.NewSnapshotServiceClient)

func newSnapshot(a *app) *cobra.Command {
	cmd := group("backup", "Back up and restore the cluster's metadata",
		newSnapshotSave(a), newSnapshotList(a), newSnapshotInspect(a), newSnapshotVerify(a), newSnapshotRestore(a),
		newSnapshotDelete(a), newSnapshotExpire(a), newSnapshotKeygen(a))
	return renamedFrom("snapshot", withTopic("disaster-recovery", cmd))
}
