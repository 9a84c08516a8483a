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

func (p Program) show() *cobra.Command {
	cmd := &cobra.Command{
		Use: "show", Short: "Print the rules as a file that apply takes",
		Example: "  pontoon access show > access.yml\n  pontoon access show --revision 7",
		Args:    p.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), p, service.GetPolicy, &adminv1.GetPolicyRequest{Revision: revisionOf(cmd)})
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
	cmd.Flags().Uint64("revision", 0, "an earlier revision, as history lists them (default: the newest)")
	return cmd
}

// namedChanges is how many entries a line of the history names; more are counted.
const namedChanges = 4

func (p Program) history() *cobra.Command {
	return &cobra.Command{
		Use: "history", Short: "List who changed the rules and when, the last first",
		Example: "  pontoon access history\n  pontoon access history -o json     # with each difference",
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
					rows = append(rows, []string{fmt.Sprint(r.GetRevision()), p.When(r.GetApplied()), verb.Cell(r.GetAppliedBy()), summary(r.GetChanges())})
				}
				p.Columns(w, "REVISION\tAPPLIED\tBY\tCHANGES", rows)
			})
		},
	}
}

func summary(changes []*adminv1.EntryChange) string {
	if len(changes) > namedChanges {
		return tally(changes)
	}
	var lines []string
	for _, c := range changes {
		lines = append(lines, headline(c))
	}
	return verb.Cell(lines...)
}

func (p Program) target(cmd *cobra.Command, s string) (repository, tag string, err error) {
	repository, tag, tagged := strings.Cut(s, ":")
	if tagged && tag == "" || strings.Contains(tag, "/") || strings.Contains(s, "@") {
		err = p.Usage(cmd, "got %q, expected REPOSITORY or REPOSITORY:TAG, without a host or digest", s)
	}
	return repository, tag, err
}

func (p Program) check() *cobra.Command {
	req := &adminv1.CheckAccessRequest{}
	cmd := &cobra.Command{
		Use: "check VERB REPOSITORY[:TAG]", Short: "Say whether somebody may do something, and by which rule",
		Long: "Say whether somebody may do something, and by which rule. Exit code 0: yes. 1: no.\n\n" +
			"VERB is list, pull, push, move, delete, pin, review or administer. push means new content now, so it is a move where the tag\n" +
			"is there; move asks as if it were.",
		Example: "  pontoon access check --as robot:payments-ci push payments/api:v2\n  pontoon access check --as anonymous pull base/debian",
		Args:    p.Exactly(2), PreRunE: p.Filled("as", "from"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			req.Verb = args[0]
			if req.Repository, req.Tag, err = p.target(cmd, args[1]); err != nil {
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
					verb.Say(w, "%s", p.origin(g, res.GetRule()))
				}
				verb.Warn(w, res.GetWarnings())
			}), exit)
		},
	}
	cmd.Flags().StringVar(&req.Subject, "as", "", "user:NAME, robot:NAME, group:NAME, everybody or anonymous (default: you, with --registry)")
	cmd.Flags().StringVar(&req.From, "from", "", "the address that a robot comes from (default: one of its list)")
	return cmd
}

func (p Program) verbs() *cobra.Command {
	return &cobra.Command{
		Use: "permissions PATTERN", Aliases: []string{"verbs"}, Short: "List what you may do with a repository, or with all that a pattern matches",
		Example: "  pontoon --registry registry.example.com access verbs 'payments/**'",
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

func (p Program) origin(g *adminv1.GroupOrigin, rule string) string {
	words := "in group " + g.GetGroup() + " by the rules' own section groups"
	if g.GetSource() != "" {
		words = fmt.Sprintf("in group %s by %s (last change: %s)", g.GetGroup(), g.GetSource(), p.When(g.GetChanged()))
	}
	if g.GetDecides() {
		words += ", which rule " + rule + " names"
	}
	return words
}

func (p Program) who() *cobra.Command {
	return &cobra.Command{
		Use: "subjects REPOSITORY[:TAG]", Aliases: []string{"who"}, Short: "List everybody who may do something with a repository or tag",
		Example: "  pontoon access subjects payments/api:v2",
		Args:    p.Exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			repository, tag, err := p.target(cmd, args[0])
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
				may := func(who []string) string { return cmp.Or(strings.Join(who, ", "), "whoever the rules allow") }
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
