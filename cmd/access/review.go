package access

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func (p Program) newAccessShow() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show", Short: "Print the access rules in the format that `pontoon access apply` reads",
		Example: "  pontoon access show > access.yml\n  pontoon access show --revision 7",
		Args:    p.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), p, service.GetPolicy, &adminv1.GetPolicyRequest{Revision: revisionFlag(cmd)})
			if err != nil {
				return err
			}
			text, err := Format(res.GetPolicy(), res.GetPartial())
			if err != nil {
				return err
			}
			return p.Show(res, func(w io.Writer) {
				_, _ = w.Write(text) // Show tells what goes wrong
			})
		},
	}
	cmd.Flags().Uint64("revision", 0, "the revision to print, from pontoon access history (default: the latest)")
	return cmd
}

// namedChanges is how many entries a line of the history names; more are counted.
const maxNamedChanges = 4

func (p Program) newAccessHistory() *cobra.Command {
	return &cobra.Command{
		Use: "history", Short: "List changes to the access rules, newest first",
		Example: "  pontoon access history\n  pontoon access history -o json     # includes the diff of each change",
		Args:    p.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			all := &adminv1.ListRevisionsResponse{}
			err := p.Pages(cmd.Context(), func(ctx context.Context, token string) (string, error) {
				page, err := call(ctx, p, service.ListRevisions, &adminv1.ListRevisionsRequest{PageSize: pageSize, PageToken: token})
				all.Revisions = append(all.Revisions, page.GetRevisions()...)
				return page.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return p.Show(all, func(w io.Writer) {
				var rows [][]string
				for _, r := range all.GetRevisions() {
					rows = append(rows, []string{fmt.Sprint(r.GetRevision()), p.When(r.GetApplied()), verb.Cell(r.GetAppliedBy()), summarizeAccessChanges(r.GetChanges())})
				}
				p.Columns(w, "REVISION\tAPPLIED\tBY\tCHANGES", rows)
			})
		},
	}
}

func summarizeAccessChanges(changes []*adminv1.EntryChange) string {
	if len(changes) > maxNamedChanges {
		return countAccessChanges(changes)
	}
	var lines []string
	for _, c := range changes {
		lines = append(lines, changeHeadline(c))
	}
	return verb.Cell(lines...)
}

func (p Program) parseAccessTarget(cmd *cobra.Command, s string) (repository, tag string, err error) {
	repository, tag, tagged := strings.Cut(s, ":")
	if tagged && tag == "" || strings.Contains(tag, "/") || strings.Contains(s, "@") {
		err = p.Usage(cmd, "got %q, expected REPOSITORY or REPOSITORY:TAG, without a host or digest", s)
	}
	return repository, tag, err
}

func (p Program) newAccessCheck() *cobra.Command {
	req := &adminv1.CheckAccessRequest{}
	cmd := &cobra.Command{
		Use: "check VERB REPOSITORY[:TAG]", Short: "Check whether a subject has a permission, and show the deciding rule",
		Long: "Check whether a subject has a permission, and show the deciding rule. Exit codes: 0 allowed, 1 denied.\n\n" +
			"VERB is list, pull, push, move, delete, pin, review or administer. push checks a push of new content, which is a move if\n" +
			"the tag already exists. move always checks as if the tag existed.",
		Example: "  pontoon access check --as robot:payments-ci push payments/api:v2\n  pontoon access check --as anonymous pull base/debian",
		Args:    p.Exactly(2), PreRunE: p.Filled("as", "from"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			req.Verb = args[0]
			if req.Repository, req.Tag, err = p.parseAccessTarget(cmd, args[1]); err != nil {
				return err
			}
			res, err := call(cmd.Context(), p, service.CheckAccess, req)
			if err != nil {
				return err
			}
			answer, exit := "no", p.No
			if res.GetAllowed() {
				answer, exit = "yes", nil
			}
			return cmp.Or(p.Show(res, func(w io.Writer) {
				verb.Say(w, "%s: %s", answer, res.GetReason())
				for _, g := range res.GetGroups() {
					verb.Say(w, "%s", p.formatGroupOrigin(g, res.GetRule()))
				}
				verb.Warn(w, res.GetWarnings())
			}), exit)
		},
	}
	cmd.Flags().StringVar(&req.Subject, "as", "", "the subject: user:NAME, robot:NAME, group:NAME, everybody or anonymous (default with --registry: you)")
	cmd.Flags().StringVar(&req.From, "from", "", "the client IP address of the robot account (default: one of its allowed addresses)")
	return cmd
}

func (p Program) newAccessPermissions() *cobra.Command {
	return &cobra.Command{
		Use: "permissions PATTERN", Aliases: []string{"verbs"}, Short: "List your permissions on a repository or a repository pattern",
		Example: "  pontoon --registry registry.example.com access permissions 'payments/**'",
		Args:    p.Exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			res, err := call(cmd.Context(), p, service.ListVerbs, &adminv1.ListVerbsRequest{Repositories: args[0]})
			if err != nil {
				return err
			}
			return p.Show(res, func(w io.Writer) { verb.Say(w, "%s", cmp.Or(strings.Join(res.GetVerbs(), " "), "nothing")) })
		},
	}
}

func (p Program) formatGroupOrigin(g *adminv1.GroupOrigin, rule string) string {
	words := "in group " + g.GetGroup() + " through the groups section of the access rules"
	if g.GetSource() != "" {
		words = fmt.Sprintf("in group %s through %s (last change: %s)", g.GetGroup(), g.GetSource(), p.When(g.GetChanged()))
	}
	if g.GetDecides() {
		words += ", which rule " + rule + " names"
	}
	return words
}

func (p Program) newAccessSubjects() *cobra.Command {
	return &cobra.Command{
		Use: "subjects REPOSITORY[:TAG]", Aliases: []string{"who"}, Short: "List the users, groups and robot accounts with access to a repository or tag",
		Example: "  pontoon access subjects payments/api:v2",
		Args:    p.Exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			repository, tag, err := p.parseAccessTarget(cmd, args[0])
			if err != nil {
				return err
			}
			res, err := call(cmd.Context(), p, service.ListGrants, &adminv1.ListGrantsRequest{Repository: repository, Tag: tag})
			if err != nil {
				return err
			}
			return p.Show(res, func(w io.Writer) {
				var rows [][]string
				for _, g := range res.GetGrants() {
					rows = append(rows, []string{g.GetSubject(), verb.Cell(g.GetVerbs()...), verb.Cell(g.GetRules()...), verb.Cell(g.GetGroups()...), verb.Cell(g.GetNotes()...)})
				}
				p.Columns(w, "WHO\tMAY\tRULES\tGROUPS\tNOTES", rows)
				may := func(who []string) string { return cmp.Or(strings.Join(who, ", "), "anyone that the rules allow") }
				for _, one := range res.GetProtections() {
					tags := verb.Cell(one.GetTags()...)
					if except := one.GetExceptTags(); len(except) > 0 {
						tags += " except " + verb.Cell(except...)
					}
					verb.Say(w, "protection %s (tags %s): move: %s; delete: %s", one.GetName(), tags, may(one.GetMove()), may(one.GetDelete()))
				}
				verb.Warn(w, res.GetWarnings())
			})
		},
	}
}
