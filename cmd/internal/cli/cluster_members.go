package cli

import (
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newClusterMembers(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "members", Short: "List the members of the cluster",
		Long: "List the members of the cluster with their role, reachability, last contact with the leader, replication lag,\n" +
			"release, supported command versions and disk usage. This command also works without a quorum.",
		Example: "  pontoon cluster members\n  pontoon cluster members -o json | jq .cluster.failureTolerance",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), a, memberService, memberClient.ListMembers, &adminv1.ListMembersRequest{})
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				_, _ = fmt.Fprintf(w, "%s; command version %d\n\n", words.Tolerance(res.GetCluster()), res.GetCluster().GetVersion())
				a.writeMembers(w, res.GetMembers(), true)
			})
		},
	}
}

func (a *app) writeMembers(w io.Writer, members []*adminv1.Member, disks bool) {
	head := "MEMBER\tNAME\tADDRESS\tROLE\tREACHABLE\tLEADER CONTACT\tBEHIND\tRELEASE\tCOMMANDS"
	if disks {
		head += "\tDISK"
	}
	regions := slices.ContainsFunc(members, func(m *adminv1.Member) bool { return m.GetRegion() != "" })
	if regions {
		head += "\tREGION"
	}
	rows := make([][]string, 0, len(members))
	for _, m := range members {
		row := []string{m.GetId(), orDash(m.GetName()), orDash(m.GetAddress()), words.Role(m), words.Reach(m), words.LastHeard(m),
			strconv.FormatUint(m.GetLag(), 10), orDash(m.GetRelease()), words.Commands(m)}
		if disks {
			row = append(row, words.Disk(m))
		}
		if regions {
			row = append(row, orDash(m.GetRegion()))
		}
		rows = append(rows, row)
	}
	a.writeTable(w, head, rows)
}
