package cli

import (
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const forceLastAdminUsage = "allow the project to lose its last admin"

func newProjectMember(a *app) *cobra.Command {
	return group("member", "Manage the members of a project and their roles",
		newProjectMemberAdd(a),
		newProjectMemberList(a),
		newProjectMemberRemove(a),
	)
}

func newProjectMemberAdd(a *app) *cobra.Command {
	req := &adminv1.SetProjectMemberRequest{}
	cmd := &cobra.Command{
		Use: "add PROJECT SUBJECT", Aliases: []string{"update"}, Short: "Add a member to a project, or change the member's role",
		Long: "Add a member to a project, or change the member's role. SUBJECT is user:NAME, group:NAME, robot:NAME, or everybody for\n" +
			"all who log in. `pontoon access apply` does not change members.",
		Example: "  pontoon project member add payments user:ann --role developer\n" +
			"  pontoon project member add payments group:sre --role admin\n" +
			"  pontoon project member add base robot:payments/ci --role viewer",
		Args: exactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if req.GetRole() == "" {
				return usageErrorf(cmd, "expected --role with one of %s", roleNames())
			}
			req.Project, req.Subject = args[0], args[1]
			res, err := call(cmd.Context(), a, projectService, projectClient.SetProjectMember, req)
			if err != nil {
				return err
			}
			return a.showWarned(cmd, res, func(w io.Writer) {
				verb.Say(w, "%s has the role %s in project %s", res.GetMember().GetSubject(), req.GetRole(), args[0])
			})
		},
	}
	cmd.Flags().StringVar(&req.Role, "role", "", "the member's role: "+roleNames())
	cmd.Flags().BoolVar(&req.Force, "force", false, forceLastAdminUsage)
	return cmd
}

func newProjectMemberList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list PROJECT", Short: "List the members of a project, and the other rules that grant access to it",
		Example: "  pontoon project member list payments",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.ListProjectMembersRequest{Project: args[0]}
			res, err := call(cmd.Context(), a, projectService, projectClient.ListProjectMembers, req)
			if err != nil {
				return err
			}
			return a.showWarned(cmd, res, func(w io.Writer) {
				var members, rules [][]string
				for _, m := range res.GetMembers() {
					members = append(members, []string{
						markDisabled(res.GetDisabled(), m.GetSubject()),
						m.GetRole(),
						policy.MemberRule(args[0], m.GetRole()),
						orDash(m.GetAdded().GetActor()),
					})
				}
				a.writeTable(w, "MEMBER\tROLE\tRULE\tADDED BY", members)
				for _, r := range res.GetRules() {
					rules = append(rules, []string{
						r.GetName(),
						r.GetRole(),
						markDisabled(res.GetDisabled(), r.GetWho()...),
						verb.Cell(r.GetRepositories()...),
						verb.Cell(r.GetTags()...),
					})
				}
				if len(rules) > 0 {
					verb.Say(w, "")
					a.writeTable(w, "OTHER RULE\tROLE\tWHO\tREPOSITORIES\tTAGS", rules)
				}
			})
		},
	}
}

// markDisabled returns a table cell with the subjects, and marks those that are disabled.
func markDisabled(disabled []string, subjects ...string) string {
	marked := slices.Clone(subjects)
	for i, subject := range subjects {
		if slices.Contains(disabled, subject) {
			marked[i] += " (disabled)"
		}
	}
	return verb.Cell(marked...)
}

func newProjectMemberRemove(a *app) *cobra.Command {
	var f offboardFlags
	cmd := &cobra.Command{
		Use: "remove PROJECT SUBJECT", Aliases: []string{"delete"}, Short: "Remove a member from a project",
		Long:    "Remove a member from a project.\n\n" + offboardHelp,
		Example: "  pontoon project member remove payments user:ann\n  pontoon project member remove payments user:ann --hand-over bob",
		Args:    exactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			f.req.Project, f.req.Subject, f.req.Action = args[0], args[1], adminv1.OffboardAction_OFFBOARD_ACTION_REMOVE_MEMBER
			return a.offboard(cmd, &f, "removed "+args[1]+" from project "+args[0], func() (warned, error) {
				req := &adminv1.RemoveProjectMemberRequest{Project: args[0], Subject: args[1], Force: f.req.GetForce()}
				return call(cmd.Context(), a, projectService, projectClient.RemoveProjectMember, req)
			})
		},
	}
	f.addTo(cmd)
	cmd.Flags().BoolVar(&f.req.Force, "force", false, forceLastAdminUsage)
	return cmd
}
