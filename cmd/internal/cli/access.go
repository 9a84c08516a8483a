package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/accessfile"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type accessClient = adminv1connect.AccessServiceClient

var accessService = newService(adminv1connect.NewAccessServiceClient)

func newAccess(a *app) *cobra.Command {
	return group("access", "Manage access rules, roles and tag protection (RBAC)",
		newAccessApply(a),
		newAccessShow(a),
		newAccessHistory(a),
		newAccessCheck(a),
		newAccessDenials(a),
		newAccessPermissions(a),
		newAccessSubjects(a),
	)
}

// revisionFlag returns the value of --revision, or nil if the flag was not given.
func revisionFlag(cmd *cobra.Command) *uint64 {
	n, err := cmd.Flags().GetUint64("revision")
	if err != nil || !cmd.Flags().Changed("revision") {
		return nil
	}
	return &n
}

func newAccessShow(a *app) *cobra.Command {
	cmd := &cobra.Command{
		Use: "show", Short: "Print the access rules in the format that `pontoon access apply` reads",
		Example: "  pontoon access show > access.yml\n  pontoon access show --revision 7",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			req := &adminv1.GetPolicyRequest{Revision: revisionFlag(cmd)}
			res, err := call(cmd.Context(), a, accessService, accessClient.GetPolicy, req)
			if err != nil {
				return err
			}
			text, err := accessfile.FormatAt(res.GetPolicy(), res.GetPartial(), res.GetDelegatedRevision())
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				_, _ = w.Write(text) // show returns write errors
			})
		},
	}
	cmd.Flags().Uint64("revision", 0, "the revision to print, from pontoon access history (default: the latest)")
	return cmd
}

// maxNamedChanges is the maximum number of changed entries that a line of the history names. Larger changes are only
// counted.
const maxNamedChanges = 4

func newAccessHistory(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "history", Short: "List changes to the access rules, newest first",
		Example: "  pontoon access history\n  pontoon access history -o json     # includes the diff of each change",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			req := &adminv1.ListRevisionsRequest{PageSize: pageSize}
			all, err := callPages(cmd.Context(), a, accessService, accessClient.ListRevisions, req)
			if err != nil {
				return err
			}
			return a.show(all, func(w io.Writer) {
				var rows [][]string
				for _, r := range all.GetRevisions() {
					rows = append(rows, []string{
						fmt.Sprint(r.GetRevision()),
						a.formatTime(r.GetApplied()),
						verb.Cell(r.GetAppliedBy()),
						summarizeAccessChanges(r.GetChanges()),
					})
				}
				a.writeTable(w, "REVISION\tAPPLIED\tBY\tCHANGES", rows)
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

func newAccessPermissions(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "permissions PATTERN", Aliases: []string{"verbs"}, Short: "List your permissions on a repository or a repository pattern",
		Example: "  pontoon --registry registry.example.com access permissions 'payments/**'",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			res, err := call(cmd.Context(), a, accessService, accessClient.ListVerbs, &adminv1.ListVerbsRequest{Repositories: args[0]})
			if err != nil {
				return err
			}
			return a.showf(res, "%s", cmp.Or(strings.Join(res.GetVerbs(), " "), "nothing"))
		},
	}
}

func newAccessSubjects(a *app) *cobra.Command {
	return &cobra.Command{
		Use:     "subjects REPOSITORY[:TAG]",
		Aliases: []string{"who"},
		Short:   "List the users, groups and robot accounts with access to a repository or tag",
		Example: "  pontoon access subjects payments/api:v2",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			repository, tag, err := parseAccessTarget(cmd, args[0])
			if err != nil {
				return err
			}
			req := &adminv1.ListGrantsRequest{Repository: repository, Tag: tag}
			res, err := call(cmd.Context(), a, accessService, accessClient.ListGrants, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				var rows [][]string
				for _, g := range res.GetGrants() {
					rows = append(rows, []string{
						g.GetSubject(),
						verb.Cell(g.GetVerbs()...),
						verb.Cell(g.GetRules()...),
						verb.Cell(g.GetGroups()...),
						verb.Cell(g.GetNotes()...),
					})
				}
				a.writeTable(w, "WHO\tMAY\tRULES\tGROUPS\tNOTES", rows)
				formatSubjects := func(subjects []string) string {
					return cmp.Or(strings.Join(subjects, ", "), "anyone that the rules allow")
				}
				for _, protection := range res.GetProtections() {
					tags := verb.Cell(protection.GetTags()...)
					if except := protection.GetExceptTags(); len(except) > 0 {
						tags += " except " + verb.Cell(except...)
					}
					verb.Say(w, "protection %s (tags %s): move: %s; delete: %s",
						protection.GetName(), tags, formatSubjects(protection.GetMove()), formatSubjects(protection.GetDelete()))
				}
				verb.Warn(w, res.GetWarnings())
			})
		},
	}
}

func parseAccessTarget(cmd *cobra.Command, s string) (repository, tag string, err error) {
	repository, tag, tagged := strings.Cut(s, ":")
	if (tagged && tag == "") || strings.Contains(tag, "/") || strings.Contains(s, "@") {
		err = usageErrorf(cmd, "got %q, expected REPOSITORY or REPOSITORY:TAG, without a host or digest", s)
	}
	return repository, tag, err
}
