package cli

import (
	"cmp"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/objectfile"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func newProjectImmutable(a *app) *cobra.Command {
	return group("immutable", "Manage the immutable tags of a project",
		newProjectImmutableAdd(a),
		newProjectImmutableList(a),
		newProjectImmutableRemove(a),
	)
}

func newProjectImmutableAdd(a *app) *cobra.Command {
	p := &metav1.Protection{}
	cmd := &cobra.Command{
		Use: "add PROJECT NAME", Aliases: []string{"update"}, Short: "Add or replace a rule that makes tags immutable",
		Long: "Add or replace a rule that makes tags immutable. By default nobody can move or delete the tags, not even an admin.\n" +
			"`pontoon access apply` does not change these rules.",
		Example: "  pontoon project immutable add payments releases --tags 'v*'\n" +
			"  pontoon project immutable add payments stable --tags stable --move robot:release --repositories payments/api",
		Args: exactArgs(2), PreRunE: nonEmptyFlags("tags", "except-tags", "repositories", "move", "delete"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(p.GetTags()) == 0 {
				return usageErrorf(cmd, "expected --tags, such as --tags 'v*'")
			}
			p.Name = strings.TrimPrefix(args[1], args[0]+"/")
			for _, exempt := range []*[]string{&p.Move, &p.Delete} {
				if slices.Equal(*exempt, []string{objectfile.Unrestricted}) {
					*exempt = nil
				}
			}
			req := &adminv1.SetProjectProtectionRequest{Project: args[0], Protection: p}
			res, err := call(cmd.Context(), a, projectService, projectClient.SetProjectProtection, req)
			if err != nil {
				return err
			}
			return a.showWarned(cmd, res, func(w io.Writer) {
				verb.Say(w, "rule %s/%s protects the tags %s", args[0], p.GetName(), verb.Cell(p.GetTags()...))
			})
		},
	}
	f := cmd.Flags()
	f.StringSliceVar(&p.Tags, "tags", nil, "the tag patterns to protect")
	f.StringSliceVar(&p.ExceptTags, "except-tags", nil, "tag patterns that stay mutable")
	f.StringSliceVar(&p.Repositories, "repositories", nil, "repository patterns in the project (default: the whole project)")
	f.StringSliceVar(&p.Move, "move", []string{policy.Nobody},
		"the subjects that may still move the tags, nobody, or anyone with push permission")
	f.StringSliceVar(&p.Delete, "delete", []string{policy.Nobody},
		"the subjects that may still delete the tags, nobody, or anyone with delete permission")
	return cmd
}

func newProjectImmutableList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list PROJECT", Short: "List the rules that make a project's tags immutable",
		Example: "  pontoon project immutable list payments",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.ListProjectProtectionsRequest{Project: args[0]}
			res, err := call(cmd.Context(), a, projectService, projectClient.ListProjectProtections, req)
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				var rows [][]string
				join := func(words []string, otherwise string) string { return cmp.Or(strings.Join(words, ", "), otherwise) }
				for i, p := range slices.Concat(res.GetProtections(), res.GetInherited()) {
					source := "project"
					if i >= len(res.GetProtections()) {
						source = "access rules"
					}
					rows = append(rows, []string{
						p.GetName(),
						join(p.GetRepositories(), policy.ProjectPattern(args[0])),
						verb.Cell(p.GetTags()...),
						verb.Cell(p.GetExceptTags()...),
						join(p.GetMove(), objectfile.Unrestricted),
						join(p.GetDelete(), objectfile.Unrestricted),
						source,
					})
				}
				a.writeTable(w, "RULE\tREPOSITORIES\tTAGS\tEXCEPT\tMOVE\tDELETE\tDEFINED IN", rows)
			})
		},
	}
}

func newProjectImmutableRemove(a *app) *cobra.Command {
	var d deleteFlags
	cmd := &cobra.Command{
		Use: "remove PROJECT NAME", Aliases: []string{"delete"}, Short: "Remove a rule that makes tags immutable",
		Example: "  pontoon project immutable remove payments releases --dry-run",
		Args:    exactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			name := strings.TrimPrefix(args[1], args[0]+"/")
			return previewAndDelete(a, cmd, d, func(preview bool) (*adminv1.RemoveProjectProtectionResponse, error) {
				return call(cmd.Context(), a, projectService, projectClient.RemoveProjectProtection,
					&adminv1.RemoveProjectProtectionRequest{Project: args[0], Name: name, DryRun: preview})
			}, func(w io.Writer, action string, res *adminv1.RemoveProjectProtectionResponse) {
				verb.Say(w, "%s rule %s/%s", action, args[0], name)
				verb.Warn(w, res.GetWarnings())
			})
		},
	}
	d.addTo(cmd)
	return cmd
}
