package cli

import (
	"cmp"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newClusterTransfer(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "transfer [NODE]", Short: "Transfer leadership to another node",
		Long: "Transfer leadership to a voter, selected by ID or name. Without NODE, the leader chooses. Writes pause for a few\n" +
			"milliseconds.",
		Example: "  pontoon cluster transfer\n  pontoon cluster transfer node-2",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 {
				return usageErrorf(cmd, "got %d arguments, expected at most one node", len(args))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.TransferLeadershipRequest{}
			if len(args) == 1 {
				req.Node = args[0]
			}
			res, err := call(cmd.Context(), a, memberService, memberClient.TransferLeadership, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				_, _ = fmt.Fprintf(w, "node %s is the leader\n", cmp.Or(res.GetLeader(), "unknown"))
			})
		},
	}
}
