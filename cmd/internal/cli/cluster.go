package cli

import (
	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type memberClient = adminv1connect.MemberServiceClient

var memberService = newService(adminv1connect.NewMemberServiceClient, connect.WithProtoJSON())

func newCluster(a *app) *cobra.Command {
	return group("cluster", "Manage cluster members, the cluster secret and upgrades",
		newClusterSecret(a), newClusterCA(a), newClusterTrust(a), newClusterToken(a), newClusterJoin(a),
		newClusterMembers(a), newClusterLeave(a), newClusterRemove(a), newClusterTransfer(a), newClusterFinalize(a), newClusterRecover(a),
		newClusterResume(a), newClusterPrestop(a), newClusterInitSecrets(a),
	)
}
