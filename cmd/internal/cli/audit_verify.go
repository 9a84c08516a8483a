package cli

import (
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	trail "github.com/pontoon-registry/pontoon/cluster/audit"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newAuditVerify(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use: "verify", Short: "Check the audit log for missing, modified or reordered records",
		Long: "Verify the hashes in each node's audit log, compare its files with their copies in the backups, and compare\n" +
			"the changes that the nodes recorded with each other.\n\n" +
			"Exit codes: 0 the log is intact, apart from losses that a node recorded itself; " +
			"1 records are missing, modified or reordered;\n" +
			"5 no fault was found, but a node or a file could not be read.",
		Args: maxArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			source, err := a.openAuditSource(cmd)
			if err != nil {
				return err
			}
			all, faults := &adminv1.VerifyAuditResponse{}, 0
			err = source.Verify(cmd.Context(), func(part *adminv1.VerifyAuditResponse) error {
				all.Findings, all.Missing = append(all.Findings, part.GetFindings()...), append(all.Missing, part.GetMissing()...)
				all.Lines, all.Nodes = all.GetLines()+part.GetLines(), all.GetNodes()+part.GetNodes()
				return nil
			})
			if err != nil {
				return err
			}
			for _, f := range all.GetFindings() {
				if f.GetKind() != trail.Loss {
					faults++
				}
			}
			err = a.show(all, func(w io.Writer) {
				for _, f := range all.GetFindings() {
					fmt.Fprintf(w, "%s: node %s: %s: %s\n",
						f.GetKind(), quoteUnprintable(f.GetNode()), f.GetFile(), quoteUnprintable(f.GetDetail()))
				}
				if faults > 0 && len(all.GetMissing()) > 0 {
					fmt.Fprintf(w, "not read:%s\n", formatFirstItems(all.GetMissing()))
				}
				fmt.Fprintf(w, "records: %d, nodes: %d, faults: %d\n", all.GetLines(), all.GetNodes(), faults)
			})
			switch {
			case err != nil:
				return err
			case faults > 0:
				return errors.New("the audit log has missing, modified or reordered records")
			}
			return incompleteAuditError(all.GetMissing())
		},
	}
	cmd.Flags().String("from", "", auditFromUsage)
	a.addIdentityFlag(cmd)
	return cmd
}
