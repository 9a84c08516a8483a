package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const day = 24 * time.Hour

func newAuditRetention(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "retention [DAYS]", Aliases: []string{"keep"}, Short: "Show or set the retention period of the audit log",
		Long: "Show or set how long all nodes keep the audit log. The change is recorded in the log.\n" +
			"A longer period takes effect immediately, a shorter one after a week.",
		Example: "  pontoon audit retention\n  pontoon audit retention 400d",
		Args:    maxArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				keep, err := config.ParseDuration(args[0])
				if err != nil {
					keep, err = config.ParseDuration(args[0] + "d") // a bare number counts days
				}
				if err != nil || keep <= 0 || keep%day != 0 || units.MinutesWarning(args[0]) != "" {
					return usageErrorf(cmd, "got %q, expected 1 to 3660 days, such as 400d or 52w; a month is 30d", args[0])
				}
				req := &adminv1.SetAuditRetentionRequest{Keep: durationpb.New(keep)}
				if _, err := call(cmd.Context(), a, auditService, auditClient.SetAuditRetention, req); err != nil {
					return err
				}
			}
			current, err := call(cmd.Context(), a, auditService, auditClient.GetAuditRetention, &adminv1.GetAuditRetentionRequest{})
			if err != nil {
				return err
			}
			return a.show(current, func(w io.Writer) { writeAuditRetention(w, current) })
		},
	}
}

func writeAuditRetention(w io.Writer, r *adminv1.GetAuditRetentionResponse) {
	keep, inForce, by := r.GetKeep().AsDuration()/day, r.GetInForce().AsDuration()/day, "the default"
	if r.GetSet() != nil {
		by = fmt.Sprintf("set by %s on %s", auditCell(r.GetSetBy()), r.GetSet().AsTime().Format(time.RFC3339))
	}
	fmt.Fprintf(w, "the audit log is kept for %d days (%s)\n", keep, by)
	if inForce != keep {
		fmt.Fprintf(w, "for one week after that change, it is still kept for %d days\n", inForce)
	}
}
