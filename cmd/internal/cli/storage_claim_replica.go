package cli

import (
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type replicaClient = adminv1connect.ReplicaServiceClient

var replicaService = newService(adminv1connect.NewReplicaServiceClient)

func newStorageClaimReplica(a *app) *cobra.Command {
	var consent verb.Consent
	cmd := &cobra.Command{
		Use: "claim-replica", Short: "Take over the replica after a restore or recovery, or after it has lost its marker",
		Long: "An emptied replica directory looks like a volume that is not mounted, so nothing is copied to it until you confirm.\n" +
			"Check the mount first. The command also replaces a damaged marker, and undoes `gc take-ownership` of the replica.\n" +
			"After a restore or a recovery, it takes the replica from the original cluster, which must be permanently gone.\n" +
			"It deletes no layer or backup, and takes a store from no other cluster.",
		Example: "  pontoon storage claim-replica", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			status, err := a.storageStatus(cmd.Context())
			if err != nil {
				return err
			}
			location := status.GetReplica().GetLocation()
			if location == "" {
				return errors.New("cannot claim the replica: this node has no replica section in its configuration")
			}
			preview := func(w io.Writer) {
				verb.Say(w, "would fill %s as the replica; if it is a volume, it must be mounted; no other cluster may use it", location)
			}
			if yes, err := a.confirmChange(cmd, consent, status, preview); !yes {
				return err
			}
			res, err := call(cmd.Context(), a, replicaService, replicaClient.ClaimReplica, &adminv1.ClaimReplicaRequest{})
			if err != nil {
				return err
			}
			return a.showf(res, "%s is the replica: see `pontoon storage status --wait 1h`", location)
		},
	}
	consent.Flags(cmd)
	return cmd
}
