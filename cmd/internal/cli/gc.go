package cli

import (
	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type collectionClient = adminv1connect.CollectionServiceClient

var collectionService = newService(adminv1connect.NewCollectionServiceClient, connect.WithProtoJSON())

func newGC(a *app) *cobra.Command {
	return group("gc", "Run and inspect garbage collection",
		newGCRun(a), newGCStatus(a), newGCHistory(a), newGCVerify(a), newGCTakeOwnership(a))
}
