package cli

import (
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/retentionfile"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type retentionClient = adminv1connect.RetentionServiceClient

var retentionService = newService(adminv1connect.NewRetentionServiceClient, withoutGzip)

func newRetention(a *app) *cobra.Command {
	return group("retention", "Manage tag retention rules and runs",
		withProjectFlag(newRetentionUpdate(a),
			"replace only this `PROJECT`'s rules and schedule; the file may also be its Harbor policy (JSON)", nil),
		withProjectFlag(newRetentionShow(a), "print only this `PROJECT`'s rules and schedule", nil),
		withProjectFlag(newRetentionHistory(a), "list only the runs in this `PROJECT`", nil),
		withProjectPattern(newRetentionPlan(a), 0),
		withProjectPattern(newRetentionRun(a), 0),
		withProjectPattern(newRetentionUndo(a), 1),
	)
}

// withProjectPattern adds --project to a command whose last argument, at the given position, is an optional pattern.
func withProjectPattern(cmd *cobra.Command, position int) *cobra.Command {
	const usage = "work only in this `PROJECT`; the default pattern is PROJECT/**"
	return withProjectFlag(cmd, usage, func(project string, args []string) ([]string, error) {
		if len(args) == position {
			return append(args, retention.Scope(project)), nil
		}
		if policy.CommonProject(args[position]) != project {
			return nil, usageErrorf(cmd, "%.80q is not in the project %s", args[position], project)
		}
		return args, nil
	})
}

func newRetentionShow(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show", Short: "Print the retention rules in the format that `pontoon retention update` reads",
		Example: "  pontoon retention show > retention.yml\n  pontoon retention show --project team",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			current, err := a.getRetention(cmd, projectFlag(cmd))
			if err != nil {
				return err
			}
			text, err := retentionfile.Format(current.GetPolicy())
			if err != nil {
				return err
			}
			if projectFlag(cmd) == "" && len(current.GetSelfServiceRules()) > 0 && !a.wantsJSON() {
				verb.Say(cmd.ErrOrStderr(), "# a project's own schedule is shown only with --project")
			}
			return a.show(current, func(w io.Writer) { fmt.Fprintf(w, "%s", text) })
		},
	}
}

// getRetention returns the retention rules and runs of a project, or all if project is empty.
// It prints a warning if scheduled runs are waiting for approval.
func (a *app) getRetention(cmd *cobra.Command, project string) (*adminv1.GetRetentionResponse, error) {
	current, err := call(cmd.Context(), a, retentionService, retentionClient.GetRetention, &adminv1.GetRetentionRequest{Project: project})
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
			current, err := a.getRetention(cmd, projectFlag(cmd))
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
						fmt.Sprint(start.GetIndex()),
						a.formatTime(start.GetTime()),
						verb.Cell(start.GetBy()),
						r.GetRepositories(),
						fmt.Sprint(r.GetRemoved()),
						state,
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
