package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type projectClient = adminv1connect.ProjectServiceClient

var projectService = newService(adminv1connect.NewProjectServiceClient)

const visibilityUsage = "private, or public to let anybody list and pull without a login"

// warned is a response with warnings.
type warned interface {
	proto.Message
	GetWarnings() []string
}

// showWarned is like show, and first prints the response's warnings on standard error.
func (a *app) showWarned(cmd *cobra.Command, res warned, text func(io.Writer)) error {
	return a.show(res, func(w io.Writer) {
		verb.Warn(cmd.ErrOrStderr(), res.GetWarnings())
		text(w)
	})
}

func newProjectCreate(a *app) *cobra.Command {
	req := &adminv1.CreateProjectRequest{}
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Create a project and become its admin",
		Long: "Create a project and become its admin. Registry-wide admins may create projects, and the users that the setting\n" +
			"projects.creators lists. Only a registry-wide admin can use a name that is or was in use.\n\n" +
			"Exit code 4 means that the name is taken.",
		Example: "  pontoon project create payments --description 'Payment services'\n  pontoon project create base --visibility public",
		Args:    exactArgs(1), PreRunE: nonEmptyFlags("visibility"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Project = args[0]
			res, err := call(cmd.Context(), a, projectService, projectClient.CreateProject, req)
			if err != nil {
				return err
			}
			return a.showWarned(cmd, res, func(w io.Writer) {
				verb.Say(w, "created the %s project %s", res.GetProject().GetVisibility(), args[0])
			})
		},
	}
	cmd.Flags().StringVar(&req.Description, "description", "", "one line that describes the project")
	cmd.Flags().StringVar(&req.Visibility, "visibility", "private", visibilityUsage)
	return cmd
}

func newProjectShow(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show NAME", Short: "Show a project's settings and size",
		Example: "  pontoon project show payments",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			res, err := call(cmd.Context(), a, projectService, projectClient.GetProject, &adminv1.GetProjectRequest{Project: args[0]})
			if err != nil {
				return err
			}
			return a.showWarned(cmd, res, func(w io.Writer) {
				a.writeProject(w, res.GetProject())
				a.writeOwnAccess(cmd.Context(), w, args[0])
			})
		},
	}
}

func (a *app) writeProject(w io.Writer, p *adminv1.Project) {
	line := func(label, value string) { verb.Say(w, "%-14s%s", label+":", value) }
	line("project", p.GetName())
	line("description", orDash(p.GetDescription()))
	line("visibility", describeVisibility(p))
	if p.GetPersonalOf() != "" {
		line("personal", p.GetPersonalOf())
	}
	line("created", a.formatTime(p.GetCreated()))
	line("repositories", fmt.Sprint(p.GetRepositories()))
	line("tags", fmt.Sprint(p.GetTags()))
	size := p.GetBytes()
	if p.GetQuota() != nil { // as in the console, a layer that several repositories share counts once
		size = p.GetQuota().GetUsed()
	}
	line("size", units.Bytes(size))
	if q := p.GetQuota(); q.GetQuota().GetBytes() > 0 {
		line("quota", units.Bytes(q.GetUsed())+" of "+units.Bytes(q.GetQuota().GetBytes()))
	}
	line("you may", verb.Cell(p.GetVerbs()...))
}

func newProjectUpdate(a *app) *cobra.Command {
	var description, visibility string
	cmd := &cobra.Command{
		Use: "update NAME", Short: "Change a project's description or visibility",
		Example: "  pontoon project update base --visibility public\n  pontoon project update base --description ''",
		Args:    exactArgs(1), PreRunE: nonEmptyFlags("visibility"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.UpdateProjectRequest{Project: args[0]}
			if cmd.Flags().Changed("description") {
				req.Description = &description
			}
			if visibility != "" {
				req.Visibility = &visibility
			}
			if req.Description == nil && req.Visibility == nil {
				return usageErrorf(cmd, "expected --description or --visibility")
			}
			res, err := call(cmd.Context(), a, projectService, projectClient.UpdateProject, req)
			if err != nil {
				return err
			}
			return a.showWarned(cmd, res, func(w io.Writer) { a.writeProject(w, res.GetProject()) })
		},
	}
	cmd.Flags().StringVar(&description, "description", "", "one line that describes the project")
	cmd.Flags().StringVar(&visibility, "visibility", "", visibilityUsage)
	return cmd
}

func newProjectDelete(a *app) *cobra.Command {
	var d deleteFlags
	cmd := &cobra.Command{
		Use: "delete NAME", Aliases: []string{"remove"}, Short: "Delete an empty project with its members, robot accounts and settings",
		Long: "Delete a project that has no repositories and no trash. Its members, robot accounts, rules and all other settings are\n" +
			"deleted with it. This cannot be undone.",
		Example: "  pontoon project delete payments --dry-run\n  pontoon project delete payments --yes",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return previewAndDelete(a, cmd, d, func(preview bool) (*adminv1.DeleteProjectResponse, error) {
				req := &adminv1.DeleteProjectRequest{Project: args[0], DryRun: preview}
				return call(cmd.Context(), a, projectService, projectClient.DeleteProject, req)
			}, func(w io.Writer, action string, res *adminv1.DeleteProjectResponse) {
				verb.Say(w, "%s project %s with", action, args[0])
				for _, line := range res.GetDeleted() {
					verb.Say(w, "  %s", line)
				}
				verb.Warn(w, res.GetWarnings())
			})
		},
	}
	d.addTo(cmd)
	return cmd
}
