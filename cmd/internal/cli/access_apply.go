package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/accessfile"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newAccessApply(a *app) *cobra.Command {
	var c verb.Consent
	var removeRule string
	var removeDelegated bool
	cmd := &cobra.Command{
		Use: "apply FILE", Short: "Preview and apply access rules from a file",
		Long: "Apply access rules from a file to all nodes at once. Use - as FILE to read standard input.\n\n" +
			"Each section in the file (groups, rules, protect, robots) replaces the part of that section that you administer. Secrets\n" +
			"do not change. A robot account that is no longer listed is disabled. For an example, see `pontoon help permission`.\n\n" +
			"Entries that project admins have added are kept if the file omits them, unless they existed when `pontoon access show`\n" +
			"printed the file, an earlier apply listed them, or --remove-delegated is given.\n\n" +
			"Exit code 4 means that the rules changed after the preview, or after --revision.",
		Example: "  pontoon access apply access.yml --dry-run\n  pontoon access apply access.yml --remove-rule initial\n" +
			"  pontoon access show --revision 7 | pontoon access apply - --yes     # roll back",
		Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if removeRule != "" && removeRule != policy.InitialName {
				return usageErrorf(cmd, "--remove-rule: got %q, expected %s: to remove any other rule, delete it from the file",
					removeRule, policy.InitialName)
			}
			file, err := readAccessFile(args[0], cmd.InOrStdin())
			if err != nil {
				return err
			}
			keepAfter := &file.DelegatedRevision
			if removeDelegated {
				keepAfter = nil
			}
			return a.changeAccessRules(cmd, c, func(revision *uint64, dryRun bool) (*adminv1.PolicyChange, error) {
				req := &adminv1.ApplyPolicyRequest{
					Policy:             file.Policy,
					Sections:           file.Sections,
					EndInitial:         removeRule != "",
					Revision:           revision,
					DryRun:             dryRun,
					Partial:            file.Partial,
					KeepDelegatedAfter: keepAfter,
				}
				res, err := call(cmd.Context(), a, accessService, accessClient.ApplyPolicy, req)
				if err == nil && dryRun && !c.Dry && keepAfter != nil && len(res.GetChange().GetChanges()) == 0 {
					err = a.applyUnchanged(cmd.Context(), req, res.GetChange().GetRevision())
				}
				if file.Ragged > 0 && slices.ContainsFunc(res.GetChange().GetChanges(), removesEntries) {
					err = &config.Error{Problems: []config.Problem{config.ProblemAt(args[0], file.Ragged, "",
						"may be truncated: it has no final newline, and it omits part of the current rules. "+
							"If the file is complete, add a final newline")}}
				}
				return res.GetChange(), err
			})
		},
	}
	c.Flags(cmd)
	cmd.Flags().Uint64("revision", 0, "apply only if the rules are still at this revision, which --dry-run prints")
	cmd.Flags().StringVar(&removeRule, "remove-rule", "",
		"remove the rule `initial`, which gives every local and htpasswd user full access")
	cmd.Flags().BoolVar(&removeDelegated, "remove-delegated", false, "also remove the entries of project admins that the file omits")
	flagAlias(cmd, "end", "remove-rule")
	return cmd
}

// applyUnchanged applies a previewed file that changes no rules, if it may list entries that project admins have added. The file
// then takes over these entries.
func (a *app) applyUnchanged(ctx context.Context, req *adminv1.ApplyPolicyRequest, revision uint64) error {
	current, err := call(ctx, a, accessService, accessClient.GetPolicy, &adminv1.GetPolicyRequest{})
	if err != nil || current.GetDelegatedRevision() <= req.GetKeepDelegatedAfter() {
		return err
	}
	req.DryRun, req.Revision = false, &revision
	_, err = call(ctx, a, accessService, accessClient.ApplyPolicy, req)
	return err
}

// removesEntries reports whether a change removes something, and could therefore result from a truncated file.
func removesEntries(c *adminv1.EntryChange) bool {
	if c.GetSection() == policy.SectionRules && c.GetName() == policy.InitialName {
		return false
	}
	removesValues := func(f *adminv1.FieldChange) bool { return len(f.GetRemoved()) > 0 }
	return c.GetKind() == "removed" || slices.ContainsFunc(c.GetFields(), removesValues)
}

func readAccessFile(path string, in io.Reader) (*accessfile.File, error) {
	body, err := yamlfile.Read(path, in, yamlfile.MaxBytes)
	if err != nil {
		return nil, err
	}
	return accessfile.Parse(path, body)
}

// changeAccessRules previews a change, asks for confirmation, and applies it. The change fails if the rules are no longer
// at the revision of the preview.
func (a *app) changeAccessRules(
	cmd *cobra.Command, c verb.Consent, send func(revision *uint64, dryRun bool) (*adminv1.PolicyChange, error),
) error {
	res, err := send(revisionFlag(cmd), true)
	if err != nil {
		return err
	}
	preview, revision := formatAccessChange(res), res.GetRevision()
	switch {
	case len(res.GetChanges()) == 0:
		return a.show(res, func(w io.Writer) {
			verb.Say(w, "%snothing to change: the rules stay at revision %d", verb.Lines(preview), revision)
		})
	case c.Dry:
		return a.show(res, func(w io.Writer) {
			verb.Say(w, "%swould change revision %d: %s", verb.Lines(preview), revision, countAccessChanges(res.GetChanges()))
		})
	case !c.Yes:
		summary := fmt.Sprintf("%sThis changes revision %d: %s\n", preview, revision, countAccessChanges(res.GetChanges()))
		if err := a.confirm(cmd, summary); err != nil {
			return err
		}
		preview = ""
	}
	if res, err = send(&revision, false); err != nil {
		return err
	}
	return a.show(res, func(w io.Writer) {
		verb.Say(w, "%sapplied as revision %d: %s", verb.Lines(preview), revision+1, countAccessChanges(res.GetChanges()))
	})
}

var (
	changeSigns  = map[string]string{"added": "+", "changed": "~", "removed": "-"}
	sectionNouns = map[string]string{
		policy.SectionGroups:  "group",
		policy.SectionRules:   "rule",
		policy.SectionProtect: "protection",
		policy.SectionRobots:  "robot",
	}
)

func changeHeadline(c *adminv1.EntryChange) string {
	return changeSigns[c.GetKind()] + " " + sectionNouns[c.GetSection()] + " " + c.GetName()
}

// formatAccessChange formats the changed entries, the permissions that users lose, and the warnings.
func formatAccessChange(change *adminv1.PolicyChange) string {
	w := &strings.Builder{}
	for _, c := range change.GetChanges() {
		verb.Say(w, "%s", changeHeadline(c))
		if c.GetKind() == "changed" && len(c.GetFields()) == 0 {
			verb.Say(w, "    same entries in a different order")
		}
		for _, f := range c.GetFields() {
			if len(f.GetRemoved()) > 0 {
				verb.Say(w, "    - %s: %s", f.GetField(), verb.Cell(f.GetRemoved()...))
			}
			if len(f.GetAdded()) > 0 {
				verb.Say(w, "    + %s: %s", f.GetField(), verb.Cell(f.GetAdded()...))
			}
		}
	}
	if len(change.GetLosses()) > 0 {
		verb.Say(w, "without the rule initial:")
	}
	for _, l := range change.GetLosses() {
		verb.Say(w, "  %s\n    lost: %s on **\n    kept: %s",
			verb.Cell(l.GetUsers()...), verb.Cell(l.GetVerbs()...), cmp.Or(l.GetKeeps(), "nothing"))
	}
	verb.Warn(w, change.GetWarnings())
	return w.String()
}

func countAccessChanges(changes []*adminv1.EntryChange) string {
	n := map[string]int{}
	for _, c := range changes {
		n[c.GetKind()]++
	}
	return fmt.Sprintf("%d added, %d changed, %d removed", n["added"], n["changed"], n["removed"])
}
