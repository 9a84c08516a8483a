package cli

import (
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

// deleteBatchSize is the number of tags that one call deletes. With the longest names and digests the request has 2.7 MB,
// and a node accepts 4 MiB.
const deleteBatchSize = 5000

func newRetentionRun(a *app) *cobra.Command {
	var c verb.Consent
	var path string
	cmd := &cobra.Command{
		Use: "run [PATTERN]", Aliases: []string{"apply"}, Short: "Run the retention rules now: preview, confirm and delete tags",
		Long: "Show a plan, ask for confirmation, and delete its tags. " +
			"A tag is skipped if the current rules no longer delete it, or if it\n" +
			"was written after the plan was made.\n\n" +
			"If the schedule is waiting for approval, this command approves it, even if the plan deletes nothing.",
		Example: "  pontoon retention run 'team/**'\n  pontoon retention run --plan plan.json --yes",
		Args:    rangeArgs(0, 1), PreRunE: nonEmptyFlags("plan"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			var res *retentionPlan
			if path != "" {
				res, err = readPlanFile(path, cmd.InOrStdin(), optionalArg(args))
			} else {
				res, err = a.requestPlan(cmd.Context(), &adminv1.PlanRetentionRequest{Repositories: optionalArg(args), OnlyRemoved: true})
				code := connect.CodeOf(err)
				if (code == connect.CodeNotFound || code == connect.CodeInvalidArgument) && isFile(optionalArg(args)) {
					return usageErrorf(cmd, "%s is a file, not a repository: use --plan %[1]s", args[0])
				}
			}
			if err != nil {
				return err
			}
			return a.confirmAndRunPlan(cmd, c, res)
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

// confirmAndRunPlan previews a plan, asks for confirmation, and runs it.
func (a *app) confirmAndRunPlan(cmd *cobra.Command, c verb.Consent, res *retentionPlan) error {
	if ok, err := a.confirmChange(cmd, c, res, a.planText(res)); !ok {
		return err
	}
	if c.Yes {
		verb.Warn(cmd.ErrOrStderr(), res.GetSummary().GetWarnings())
		if kept := int64(len(res.GetVerdicts())) - res.GetSummary().GetRemoved(); kept > 0 {
			images := countReplaced(res.GetVerdicts()) - res.GetSummary().GetReplacedImages()
			verb.Say(cmd.ErrOrStderr(), "the plan keeps %s%s: use --dry-run to see why",
				verb.Count(kept-images, "matching tag"), andReplaced(images))
		}
	}
	return a.runPlan(cmd, onlyDeletions(res))
}

// runPlan deletes the tags of a plan. The first call deletes nothing, so the ID of the run is known even if a later call
// fails.
func (a *app) runPlan(cmd *cobra.Command, res *retentionPlan) error {
	summary := proto.CloneOf(res.GetSummary())
	summary.Warnings = nil
	firstReq := &adminv1.ApplyRetentionRequest{Plan: summary, More: len(res.GetVerdicts()) > 0}
	all, err := call(cmd.Context(), a, retentionService, retentionClient.ApplyRetention, firstReq)
	if err != nil {
		return err
	}
	progress := cmd.OutOrStdout()
	if a.wantsJSON() {
		progress = cmd.ErrOrStderr()
	}
	verb.Say(progress, "run %d has started; to stop and undo it, run `pontoon retention undo %[1]d`", all.GetRun())
	for _, req := range deleteBatches(res.GetVerdicts()) {
		req.Plan, req.Run = summary, all.GetRun()
		part, err := call(cmd.Context(), a, retentionService.withTimeout(bulkTimeout), retentionClient.ApplyRetention, req)
		if err != nil {
			verb.Say(cmd.ErrOrStderr(), "run %d was interrupted: `pontoon retention history` shows how much it deleted. "+
				"Run the same command again to delete the rest in a new run", all.GetRun())
			return err
		}
		all.Removed, all.Spared = all.GetRemoved()+part.GetRemoved(), append(all.Spared, part.GetSpared()...)
	}
	return a.show(all, func(w io.Writer) {
		for _, v := range all.GetSpared() {
			verb.Say(w, "spared %s:%s: %s", v.GetRepository(), v.GetTag(), strings.TrimPrefix(v.GetRule()+": "+v.GetReason(), ": "))
		}
		replaced := countReplaced(res.GetVerdicts()) - countReplaced(all.GetSpared())
		verb.Say(w, "run %d removed %s%s, and spared %d",
			all.GetRun(), verb.Count(all.GetRemoved()-replaced, "tag"), andReplaced(replaced), len(all.GetSpared()))
	})
}

// deleteBatches splits a plan into requests, without the explanatory texts. The last request ends the run.
func deleteBatches(verdicts []*adminv1.Verdict) (out []*adminv1.ApplyRetentionRequest) {
	left := len(verdicts)
	for part := range slices.Chunk(verdicts, deleteBatchSize) {
		left -= len(part)
		req := &adminv1.ApplyRetentionRequest{More: left > 0}
		for _, v := range part {
			req.Verdicts = append(req.Verdicts, &adminv1.Verdict{
				Repository: v.GetRepository(), Tag: v.GetTag(), Digest: v.GetDigest(), Revision: v.GetRevision(), Remove: v.GetRemove(),
			})
		}
		out = append(out, req)
	}
	return out
}
