package cli

import (
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/retentionfile"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type retentionClient = adminv1connect.RetentionServiceClient

var retentionService = newService(adminv1connect.NewRetentionServiceClient, withoutGzip)

func newRetention(a *app) *cobra.Command {
	return group("retention", "Manage tag retention rules and runs",
		newRetentionUpdate(a), newRetentionShow(a), newRetentionPlan(a), newRetentionRun(a), newRetentionHistory(a), newRetentionUndo(a))
}

func newRetentionShow(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show", Short: "Print the retention rules in the format that `pontoon retention update` reads",
		Example: "  pontoon retention show > retention.yml",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			current, err := a.getRetention(cmd)
			if err != nil {
				return err
			}
			text, err := retentionfile.Format(current.GetPolicy())
			if err != nil {
				return err
			}
			return a.show(current, func(w io.Writer) { fmt.Fprintf(w, "%s", text) })
		},
	}
}

// getRetention returns the retention rules and runs. It prints a warning if scheduled runs are waiting for approval.
func (a *app) getRetention(cmd *cobra.Command) (*adminv1.GetRetentionResponse, error) {
	current, err := call(cmd.Context(), a, retentionService, retentionClient.GetRetention, &adminv1.GetRetentionRequest{})
	if current.GetWaiting() != "" {
		verb.Warn(cmd.ErrOrStderr(), []string{current.GetWaiting()})
	}
	return current, err
}

func newRetentionHistory(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "history", Aliases: []string{"runs"}, Short: "List retention runs, newest first",
		Example: "  pontoon retention history",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			current, err := a.getRetention(cmd)
			if err != nil {
				return err
			}
			return a.show(current, func(w io.Writer) {
				var rows [][]string
				for _, r := range current.GetRuns() {
					start, state := r.GetBegun(), "running or interrupted"
					if r.GetUndone() != nil {
						state = a.formatAction(r.GetUndone(), "undone")
					} else if r.GetEnded() != nil {
						state = "ended"
					}
					rows = append(rows, []string{
						fmt.Sprint(start.GetIndex()), a.formatTime(start.GetTime()), verb.Cell(start.GetBy()), r.GetRepositories(), fmt.Sprint(r.GetRemoved()), state,
					})
				}
				a.writeTable(w, "RUN\tBEGUN\tBY\tREPOSITORIES\tREMOVED\tSTATE", rows)
			})
		},
	}
}

func newRetentionUndo(a *app) *cobra.Command {
	r := &restorer{app: a}
	return r.addHelpAndFlags(&cobra.Command{
		Use: "undo RUN [PATTERN]", Short: "Stop a retention run and restore what it deleted",
		Example: "  pontoon retention undo 48213\n  pontoon retention undo 48213 'team/**'",
		Args:    rangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if r.req.Run, err = strconv.ParseUint(args[0], 10, 64); err != nil || r.req.GetRun() == 0 {
				return usageErrorf(cmd, "got %q, expected a run number from `pontoon retention history`", args[0])
			}
			r.req.Repositories = optionalArg(args[1:])
			return r.run(cmd)
		},
	})
}
