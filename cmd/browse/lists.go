package browse

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const sizeSortOrders = "name, name-descending, newest, oldest or largest"

// Project builds `project`.
func (p Program) Project() *cobra.Command {
	var l listFlags
	cmd := &cobra.Command{
		Use: "list", Short: "List projects and their sizes",
		Long: "List projects, with totals for the repositories that you may list. The project is the first component of a repository\n" +
			"name. Repositories whose name has only one component belong to the project library.",
		Example: "  pontoon project list\n  pontoon project list --sort largest --limit 10",
		Args:    p.Exactly(0), PreRunE: p.Filled("search"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := readList(cmd, p, l, false, func(ctx context.Context, c Client, order adminv1.Order, size int32, token string) ([]*adminv1.Project, string, error) {
				page, err := c.Browse.ListProjects(ctx, &adminv1.ListProjectsRequest{Search: l.search, Order: order, PageSize: size, PageToken: token})
				return page.GetProjects(), page.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return p.Show(&adminv1.ListProjectsResponse{Projects: all}, func(w io.Writer) {
				rows := make([][]string, 0, len(all))
				for _, r := range all {
					rows = append(rows, []string{r.GetName(), fmt.Sprint(r.GetRepositories()), fmt.Sprint(r.GetTags()), units.Bytes(r.GetBytes()), p.When(r.GetCreated())})
				}
				p.Columns(w, "PROJECT\tREPOSITORIES\tTAGS\tSIZE\tCREATED", rows)
			})
		},
	}
	l.addTo(cmd, sizeSortOrders)
	return p.Group("project", "List projects", cmd)
}

// RepoList builds `repo list`.
func (p Program) RepoList() *cobra.Command {
	var l listFlags
	var project string
	cmd := &cobra.Command{
		Use: "list", Short: "List repositories and their sizes",
		Example: "  pontoon repo list\n  pontoon repo list --project team --sort largest --limit 10\n  pontoon repo list -o json | jq -r '.repositories[].name'",
		Args:    p.Exactly(0), PreRunE: p.Filled("search", "project"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := readList(cmd, p, l, project != "", func(ctx context.Context, c Client, order adminv1.Order, size int32, token string) ([]*adminv1.Repository, string, error) {
				page, err := c.Repositories.ListRepositories(ctx, &adminv1.ListRepositoriesRequest{
					Project: project, Search: l.search, Order: order, PageSize: size, PageToken: token,
				})
				return page.GetRepositories(), page.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return p.Show(&adminv1.ListRepositoriesResponse{Repositories: all}, func(w io.Writer) {
				rows := make([][]string, 0, len(all))
				for _, r := range all {
					rows = append(rows, []string{r.GetName(), fmt.Sprint(r.GetTags()), fmt.Sprint(r.GetManifests()), units.Bytes(r.GetBytes()), p.When(r.GetCreated())})
				}
				p.Columns(w, "REPOSITORY\tTAGS\tMANIFESTS\tSIZE\tCREATED", rows)
			})
		},
	}
	l.addTo(cmd, sizeSortOrders)
	cmd.Flags().StringVar(&project, "project", "", "list only the repositories of this project")
	return cmd
}

// TagList builds `tag list`.
func (p Program) TagList() *cobra.Command {
	var l listFlags
	var wide bool
	cmd := &cobra.Command{
		Use: "list REPOSITORY", Short: "List the tags of a repository",
		Example: "  pontoon tag list team/app\n  pontoon tag list team/app --sort newest --limit 20 --wide\n  pontoon tag list team/app --search rc",
		Args:    p.Exactly(1), PreRunE: p.Filled("search"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			out := &adminv1.ListTagsResponse{}
			out.Tags, err = readList(cmd, p, l, wide, func(ctx context.Context, c Client, order adminv1.Order, size int32, token string) ([]*adminv1.Tag, string, error) {
				if wide {
					size = min(size, widePageSize)
				}
				page, err := c.Repositories.ListTags(ctx, &adminv1.ListTagsRequest{
					Repository: args[0], Search: l.search, Order: order, Outlines: wide, PageSize: size, PageToken: token,
				})
				out.Repository, out.Verbs, out.Filling = page.GetRepository(), page.GetVerbs(), out.Filling || page.GetFilling()
				return page.GetTags(), page.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			if out.GetFilling() {
				verb.Warn(cmd.ErrOrStderr(), []string{"the time index is still being built after the upgrade, so older tags may be missing: " +
					"use --sort name to list all tags"})
			}
			return p.Show(out, func(w io.Writer) { p.writeTags(w, out.GetTags(), wide) })
		},
	}
	l.addTo(cmd, "name, name-descending, version, version-descending, newest or oldest")
	cmd.Flags().BoolVar(&wide, "wide", false, "also show kind, size, platforms, last pull, signatures and vulnerabilities (requires pull permission)")
	return cmd
}

// widePage is so many tags that the store gives their configurations within the time of one call.
const widePageSize = 100

func (p Program) writeTags(w io.Writer, tags []*adminv1.Tag, wide bool) {
	head, rows := "TAG\tDIGEST\tPUSHED\tBY", make([][]string, 0, len(tags))
	if wide {
		head += "\tKIND\tSIZE\tPLATFORMS\tPULLED\tSIGNED\tFINDINGS"
	}
	for _, t := range tags {
		row := []string{t.GetName(), t.GetDigest(), p.When(t.GetPushed()), imageText(t.GetPushedBy())}
		if o := t.GetOutline(); o != nil {
			var platforms []string
			for _, platform := range o.GetPlatforms() {
				platforms = append(platforms, imageText(platform.GetName()))
			}
			row = append(row, imageKind(o), imageSize(o), imageText(strings.Join(platforms, ",")), p.When(o.GetLastPulled()), imageText(o.GetVerdict().GetSigned()), vulnerabilityCounts(o.GetVerdict()))
		}
		rows = append(rows, row)
	}
	p.Columns(w, head, rows)
}

func imageKind(o *adminv1.Outline) string {
	return strings.ToLower(strings.TrimPrefix(o.GetKind().String(), "IMAGE_KIND_"))
}

func imageSize(o *adminv1.Outline) string {
	if o.GetPartial() {
		return "over " + units.Bytes(o.GetSize())
	}
	return units.Bytes(o.GetSize())
}

// findings does not say none of what was not scanned.
func vulnerabilityCounts(v *adminv1.TagVerdict) string {
	var words []string
	for _, severity := range []string{"critical", "high", "medium", "low", "negligible", "unknown"} {
		if n := v.GetFindings()[severity]; n > 0 {
			words = append(words, fmt.Sprint(n, " ", severity))
		}
	}
	if v.GetScanned() < v.GetPlatforms() {
		words = append(words, fmt.Sprintf("%d of %d scanned", v.GetScanned(), v.GetPlatforms()))
	} else if len(words) == 0 && v.GetScanned() > 0 {
		return "none"
	}
	return verb.Cell(words...)
}
