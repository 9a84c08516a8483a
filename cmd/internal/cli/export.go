package cli

import (
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/internal/objectfile"
	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newExport(a *app) *cobra.Command {
	req := &adminv1.ListObjectsRequest{PageSize: pageSize}
	plainNames := false
	cmd := &cobra.Command{
		Use: "export", Short: "Print projects, access rules, policies and other settings as YAML",
		Long: "Print the settings that you may view, in the format of `pontoon apply`. The output contains no images and no secrets.\n" +
			"Each secret is a reference to an environment variable, and standard error lists these variables.\n" +
			"An export is not a backup: see `pontoon help backup`.",
		Example: "  pontoon export --plain-names > registry.yml\n  pontoon export --project payments\n  pontoon export --source platform",
		Args:    exactArgs(0), PreRunE: nonEmptyFlags("project", "source"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := callPages(cmd.Context(), a, objectService, objectClient.ListObjects, req)
			if err != nil {
				return err
			}
			if len(all.GetObjects()) == 0 {
				if err := a.checkExportFilters(cmd.Context(), req.GetProject(), req.GetSource()); err != nil {
					return err
				}
			}
			exported, err := objectfile.Export(all.GetObjects())
			if err != nil {
				return err
			}
			if plainNames {
				exported.UsePlainNames()
			}
			if err := a.showExport(exported); err != nil {
				return err
			}
			if len(all.GetObjects()) == 0 {
				verb.Say(cmd.ErrOrStderr(), "found no settings that match and that you may view")
			}
			a.writePlaceholders(cmd.ErrOrStderr(), exported.Placeholders)
			return nil
		},
	}
	cmd.Flags().StringVar(&req.Project, "project", "", "print only the objects of this `PROJECT`")
	cmd.Flags().StringVar(&req.Source, "source", "", "print only the objects that the source with this `NAME` manages")
	cmd.Flags().BoolVar(&plainNames, "plain-names", false,
		"write replications, signature_policies, vulnerability_policies and deny instead of mirrors, require, gates and refuse")
	return cmd
}

// checkExportFilters returns an error for a project or source that does not exist. Either name may be empty.
func (a *app) checkExportFilters(ctx context.Context, project, source string) error {
	if project != "" {
		_, err := call(ctx, a, projectService, projectClient.GetProject, &adminv1.GetProjectRequest{Project: project})
		if err != nil {
			return err
		}
	}
	if source == "" {
		return nil
	}
	res, err := call(ctx, a, objectService, objectClient.ListObjects, &adminv1.ListObjectsRequest{Source: source, PageSize: 1})
	if err != nil || len(res.GetObjects()) > 0 {
		return err
	}
	return &exitError{exitNotFound, fmt.Errorf("the source %s manages no objects that you may view: check its name", source)}
}

func (a *app) showExport(exported *objectfile.Exported) error {
	if a.wantsJSON() {
		var document map[string]any
		if err := exported.Root.Decode(&document); err != nil {
			return fmt.Errorf("convert the export to JSON: %w", err)
		}
		return a.showJSON(document)
	}
	text, err := exported.YAML()
	if err == nil {
		_, err = a.out.Write(text)
	}
	return err
}

func (a *app) writePlaceholders(w io.Writer, placeholders []objectfile.Placeholder) {
	if len(placeholders) == 0 {
		return
	}
	var rows [][]string
	for _, p := range placeholders {
		rows = append(rows, []string{p.Variable, p.Object, p.Key, orDash(p.Hint)})
	}
	verb.Say(w, "Secrets are not exported. Set these variables before you apply the file, or use --keep-secrets on this registry:")
	a.writeTable(w, "VARIABLE\tOBJECT\tKEY\tHINT", rows)
}
