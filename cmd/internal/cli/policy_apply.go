package cli

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/verdictfile"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// policyPreviewTimeout limits a call that evaluates a policy for all tags.
const policyPreviewTimeout = 10 * time.Minute

func newPolicyApply(a *app) *cobra.Command {
	var c verb.Consent
	var project string
	cmd := &cobra.Command{
		Use: "apply FILE", Short: "Replace the policy with a file, after a preview of the changes and violations",
		Long: "Replace the signature and vulnerability policy with the contents of FILE, or of standard input if FILE is -.\n" +
			"Paths in the file are relative to its directory. Applying a policy does not change or delete any tag.\n" +
			"The rules are evaluated when a tag is created or moved.\n\n" +
			"With --project, the file replaces that project's own policy, and repositories defaults to PROJECT/**. The\n" +
			"registry-wide policy still applies. Without --project, the policies of projects are left unchanged.\n\n" +
			"  signers:\n    - {name: release, key: cosign.pub}\n" +
			"  signature_policies:\n    - {name: signed, repositories: team/**, tags: prod-*, signed_by: release}\n" +
			"  vulnerability_policies:\n" +
			"    - {name: no-high, repositories: team/**, tags: prod-*, " +
			"severity: high, ignore_unfixed: true, grace: 7d, unscanned: deny}\n\n" +
			"The exit code is 4 if the policy was changed after the preview.",
		Example: "  pontoon policy apply policy.yml --dry-run\n  pontoon policy apply policy.yml --project team",
		Args:    rangeArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			body, err := yamlfile.Read(args[0], cmd.InOrStdin(), yamlfile.MaxBytes)
			if err != nil {
				return err
			}
			file, err := verdictfile.ParseFor(project, args[0], body)
			if err != nil {
				return err
			}
			verb.Warn(cmd.ErrOrStderr(), file.Warnings)
			return a.applyPolicy(cmd, c, project, args[0], file)
		},
	}
	c.Flags(cmd)
	addPolicyProjectFlag(cmd, &project)
	return cmd
}

func (a *app) applyPolicy(cmd *cobra.Command, c verb.Consent, project, path string, file *verdictfile.File) error {
	ctx := cmd.Context()
	current, err := a.currentPolicy(ctx, project)
	if err != nil {
		return err
	}
	difference, removes := verdictfile.Difference(current, file.Policy)
	if removes && file.Ragged > 0 {
		return &config.Error{Problems: []config.Problem{config.ProblemAt(path, file.Ragged, "",
			"may be truncated: it does not end with a newline, and it removes part of the current policy. "+
				"If the file is complete, add a newline")}}
	}
	req := &adminv1.SetVerdictPolicyRequest{Policy: file.Policy, Revision: current.GetRevision(), Preview: true}
	preview, err := a.setPolicy(ctx, project, req)
	if err != nil {
		return err
	}
	verb.Warn(cmd.ErrOrStderr(), preview.GetWarnings())
	if difference == "" && preview.GetRevision() != req.GetRevision() {
		difference = "only the text of the file differs\n"
	}
	text := difference + a.formatPolicyEffect(preview)
	switch {
	case preview.GetRevision() == req.GetRevision():
		return a.show(preview, func(w io.Writer) {
			verb.Say(w, "%snothing to change: the policy stays at revision %d", verb.Lines(text), req.GetRevision())
		})
	case c.Dry:
		return a.showf(preview, "%swould change revision %d", verb.Lines(text), req.GetRevision())
	case !c.Yes:
		if err := a.confirm(cmd, text); err != nil {
			return err
		}
		text = "" // the prompt has shown it
	}
	req.Preview = false
	res, err := a.setPolicy(ctx, project, req)
	if err != nil {
		return err
	}
	preview.Revision = res.GetRevision()
	return a.showf(preview, "%sset as revision %d", verb.Lines(text), res.GetRevision())
}

// formatPolicyEffect describes which existing images would violate a policy, and which pulls would change.
func (a *app) formatPolicyEffect(preview *adminv1.SetVerdictPolicyResponse) string {
	w := &strings.Builder{}
	var rows [][]string
	for _, line := range preview.GetExamples() {
		for _, r := range line.GetRulings() {
			if r.GetStanding() == ruleUnmet {
				rows = append(rows, []string{words.ImageName(line), r.GetRule(), reportText(r.GetWhy())})
			}
		}
	}
	if len(rows) > 0 {
		a.writeTable(w, "TAG\tRULE\tREASON", rows)
	}
	fmt.Fprintf(w, "the policy applies to %s, of which %d would not pass",
		verb.Count(preview.GetTags(), "existing tag"), preview.GetUnmet())
	if n := len(preview.GetExamples()); int64(n) < preview.GetUnmet() {
		fmt.Fprintf(w, " (the first %d are shown)", n)
	}
	if preview.GetPending() > 0 {
		fmt.Fprintf(w, "; %d must be verified or scanned first", preview.GetPending())
	}
	verb.Say(w, "")
	if preview.GetPullsRefused() > 0 {
		verb.Say(w, "PULLS OF %d OF THEM WOULD BE DENIED, including pulls for running workloads", preview.GetPullsRefused())
	} else if preview.GetUnmet() > 0 {
		verb.Say(w, "those tags are kept, and can be pulled with a warning")
	}
	writePullChanges(w, preview.GetPulls())
	return w.String()
}

func writePullChanges(w io.Writer, c *adminv1.PullComparison) {
	for _, sentence := range c.GetSummary() {
		verb.Say(w, "%s", sentence)
	}
}
