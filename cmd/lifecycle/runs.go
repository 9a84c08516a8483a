package lifecycle

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// tagsAtOnce is how many one call removes. With the longest names and digests they have 2.7 MB, and a node takes 4 MiB.
const deleteBatchSize = 5000

func (p Program) newRetentionRun() *cobra.Command {
	var c verb.Consent
	var path string
	cmd := &cobra.Command{
		Use: "run [PATTERN]", Aliases: []string{"apply"}, Short: "Run the retention rules now: preview, confirm and delete tags",
		Long: "Show a plan, ask for confirmation, and delete its tags. A tag is skipped if the current rules no longer delete it, or if it\n" +
			"was written after the plan was made.\n\n" +
			"If the schedule is waiting for approval, this command approves it, even if the plan deletes nothing.",
		Example: "  pontoon retention run 'team/**'\n  pontoon retention run --plan plan.json --yes",
		Args:    p.rangeArgs(0, 1), PreRunE: p.Filled("plan"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			var res *retentionPlan
			if path != "" {
				res, err = readPlanFile(path, cmd.InOrStdin(), optionalArg(args))
			} else {
				res, err = p.requestPlan(cmd.Context(), &adminv1.PlanRetentionRequest{Repositories: optionalArg(args), OnlyRemoved: true})
				if code := connect.CodeOf(err); (code == connect.CodeNotFound || code == connect.CodeInvalidArgument) && isFile(optionalArg(args)) {
					return p.Usage(cmd, "%s is a file, not a repository: use --plan %[1]s", args[0])
				}
			}
			if err != nil {
				return err
			}
			return p.confirmAndRunPlan(cmd, c, res)
		},
	}
	c.Flags(cmd)
	cmd.Flags().StringVar(&path, "plan", "", "the `FILE` written by pontoon retention plan --out (default: create a new plan)")
	return cmd
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// run shows a plan, asks, and carries it out.
func (p Program) confirmAndRunPlan(cmd *cobra.Command, c verb.Consent, res *retentionPlan) error {
	if ok, err := p.confirmChange(cmd, c, res, p.planText(res)); !ok {
		return err
	}
	if c.Yes {
		verb.Warn(cmd.ErrOrStderr(), res.GetSummary().GetWarnings())
		if kept := int64(len(res.GetVerdicts())) - res.GetSummary().GetRemoved(); kept > 0 {
			images := countReplaced(res.GetVerdicts()) - res.GetSummary().GetReplacedImages()
			verb.Say(cmd.ErrOrStderr(), "the plan keeps %s%s: use --dry-run to see why", verb.Count(kept-images, "matching tag"), andReplaced(images))
		}
	}
	return p.runPlan(cmd, onlyDeletions(res))
}

// carryOut begins with a call that removes nothing, so that the run's id is known whatever becomes of the others.
func (p Program) runPlan(cmd *cobra.Command, res *retentionPlan) error {
	summary := proto.CloneOf(res.GetSummary())
	summary.Warnings = nil
	all, err := call(cmd.Context(), p, (*Client).ApplyRetention, &adminv1.ApplyRetentionRequest{Plan: summary, More: len(res.GetVerdicts()) > 0})
	if err != nil {
		return err
	}
	progress := cmd.OutOrStdout()
	if p.JSON() {
		progress = cmd.ErrOrStderr()
	}
	verb.Say(progress, "run %d has started; to stop and undo it, run `pontoon retention undo %[1]d`", all.GetRun())
	for _, req := range deleteBatches(res.GetVerdicts()) {
		req.Plan, req.Run = summary, all.GetRun()
		part, err := call(cmd.Context(), p.patient(), (*Client).ApplyRetention, req)
		if err != nil {
			verb.Say(cmd.ErrOrStderr(), "run %d was interrupted: `pontoon retention history` shows how much it deleted. "+
				"Run the same command again to delete the rest in a new run", all.GetRun())
			return err
		}
		all.Removed, all.Spared = all.GetRemoved()+part.GetRemoved(), append(all.Spared, part.GetSpared()...)
	}
	return p.Show(all, func(w io.Writer) {
		for _, v := range all.GetSpared() {
			verb.Say(w, "spared %s:%s: %s", v.GetRepository(), v.GetTag(), strings.TrimPrefix(v.GetRule()+": "+v.GetReason(), ": "))
		}
		replaced := countReplaced(res.GetVerdicts()) - countReplaced(all.GetSpared())
		verb.Say(w, "run %d removed %s%s, and spared %d", all.GetRun(), verb.Count(all.GetRemoved()-replaced, "tag"), andReplaced(replaced), len(all.GetSpared()))
	})
}

// parts cuts verdicts into calls, without their words for people. The last one ends the run.
func deleteBatches(verdicts []*adminv1.Verdict) (out []*adminv1.ApplyRetentionRequest) {
	left := len(verdicts)
	for some := range slices.Chunk(verdicts, deleteBatchSize) {
		left -= len(some)
		req := &adminv1.ApplyRetentionRequest{More: left > 0}
		for _, v := range some {
			req.Verdicts = append(req.Verdicts, &adminv1.Verdict{
				Repository: v.GetRepository(), Tag: v.GetTag(), Digest: v.GetDigest(), Revision: v.GetRevision(), Remove: v.GetRemove(),
			})
		}
		out = append(out, req)
	}
	return out
}

func (p Program) newRetentionHistory() *cobra.Command {
	return &cobra.Command{
		Use: "history", Aliases: []string{"runs"}, Short: "List retention runs, newest first",
		Example: "  pontoon retention history",
		Args:    p.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			now, err := p.getRetention(cmd)
			if err != nil {
				return err
			}
			return p.Show(now, func(w io.Writer) {
				var rows [][]string
				for _, r := range now.GetRuns() {
					begun, state := r.GetBegun(), "running or interrupted"
					if r.GetUndone() != nil {
						state = p.formatAction(r.GetUndone(), "undone")
					} else if r.GetEnded() != nil {
						state = "ended"
					}
					rows = append(rows, []string{
						fmt.Sprint(begun.GetIndex()), p.When(begun.GetTime()), verb.Cell(begun.GetBy()), r.GetRepositories(), fmt.Sprint(r.GetRemoved()), state,
					})
				}
				p.Columns(w, "RUN\tBEGUN\tBY\tREPOSITORIES\tREMOVED\tSTATE", rows)
			})
		},
	}
}
