package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type browseClient = adminv1connect.BrowseServiceClient

var browseService = newService(adminv1connect.NewBrowseServiceClient)

func newProject(a *app) *cobra.Command {
	return group("project", "Manage projects, their members and their immutable tags",
		newProjectCreate(a),
		newProjectList(a),
		newProjectShow(a),
		newProjectUpdate(a),
		newProjectDelete(a),
		newProjectMember(a),
		newProjectImmutable(a),
	)
}

func newProjectList(a *app) *cobra.Command {
	var l listFlags
	cmd := &cobra.Command{
		Use: "list", Short: "List projects and their sizes",
		Long: "List projects, with totals for the repositories that you may list. The project is the first component of a repository\n" +
			"name. Repositories whose name has only one component belong to the project library.",
		Example: "  pontoon project list\n  pontoon project list --sort largest --limit 10",
		Args:    exactArgs(0), PreRunE: nonEmptyFlags("search"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := readList(cmd, a, l, false, func(order adminv1.Order, size int32, token string) ([]*adminv1.Project, string, error) {
				page, err := call(cmd.Context(), a, browseService, browseClient.ListProjects,
					&adminv1.ListProjectsRequest{Search: l.search, Order: order, PageSize: size, PageToken: token})
				return page.GetProjects(), page.GetNextPageToken(), err
			})
			if err != nil {
				return err
			}
			return a.show(&adminv1.ListProjectsResponse{Projects: all}, func(w io.Writer) {
				rows := make([][]string, 0, len(all))
				for _, r := range all {
					rows = append(rows, []string{
						r.GetName(),
						fmt.Sprint(r.GetRepositories()),
						fmt.Sprint(r.GetTags()),
						units.Bytes(r.GetBytes()),
						a.formatTime(r.GetCreated()),
						a.formatTime(r.GetLastPushed()),
						fmt.Sprint(r.GetPulls()),
						orDash(describeVisibility(r)),
						orDash(r.GetDescription()),
					})
				}
				a.writeTable(w, "PROJECT\tREPOSITORIES\tTAGS\tSIZE\tCREATED\tLAST PUSH\tPULLS\tVISIBILITY\tDESCRIPTION", rows)
			})
		},
	}
	l.addTo(cmd, sizeSortOrders)
	return cmd
}

func describeVisibility(p *adminv1.Project) string {
	if p.GetPartlyPublic() {
		return "partly-public"
	}
	return p.GetVisibility()
}
