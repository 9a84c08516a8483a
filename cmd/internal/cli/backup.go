package cli

import (
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type snapshotClient = adminv1connect.SnapshotServiceClient

var snapshotService = newService(adminv1connect.NewSnapshotServiceClient)

func newBackup(a *app) *cobra.Command {
	cmd := group("backup", "Back up and restore the cluster's metadata",
		newBackupSave(a), newBackupList(a), newBackupInspect(a), newBackupVerify(a), newBackupRestore(a),
		newBackupDelete(a), newBackupExpire(a), newBackupKeygen(a))
	return renamedFrom("snapshot", withTopic("disaster-recovery", cmd))
}
