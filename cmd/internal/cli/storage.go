package cli

import (
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type storageClient = adminv1connect.StorageServiceClient

var storageService = newService(adminv1connect.NewStorageServiceClient)

func newStorage(a *app) *cobra.Command {
	return group("storage", "Manage the layer store and its replica (for disk space, see du and gc)",
		newStorageStatus(a),
		newStorageVerify(a),
		newStorageScrub(a),
		newStorageSwap(a),
		newStorageApproveDeletions(a),
		newStorageClaimReplica(a),
		newStoragePruneReplica(a),
		newStorageUndelete(a),
	)
}
