package cli

import (
	"cmp"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func newRobot(a *app) *cobra.Command {
	return group("robot", "Manage robot accounts for CI and other automation",
		ofProjectRobot(newRobotCreate(a)),
		ofProjectRobot(newRobotRotate(a)),
		newRobotList(a),
		ofProjectRobot(newRobotRevoke(a)),
		ofProjectRobot(newRobotDelete(a)),
		ofProjectRobot(newEnableOrDisable(a, policy.KindRobot, "disable", "Disable a robot account without revoking its secrets")),
		ofProjectRobot(newEnableOrDisable(a, policy.KindRobot, "enable", "Enable a disabled robot account")),
		newRobotGenerateSecret(a),
	)
}

// ofProjectRobot adds --project to a command whose first argument is a robot's name. The flag turns NAME into PROJECT/NAME.
func ofProjectRobot(cmd *cobra.Command) *cobra.Command {
	project := cmd.Flags().String("project", "", "the project that the robot account belongs to; the same as the name PROJECT/NAME")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := nonEmptyFlags("project")(cmd, args); err != nil {
			return err
		}
		if name := robotName(optionalArg(args)); *project != "" && name != "" && name != "-" && secretID(name) == "" {
			args[0] = *project + "/" + strings.TrimPrefix(name, *project+"/")
		}
		return run(cmd, args)
	}
	return cmd
}

// robotName removes the optional prefix "robot:" from a name.
func robotName(s string) string { return strings.TrimPrefix(s, policy.KindRobot) }

func newRobotCreate(a *app) *cobra.Command {
	req := &adminv1.CreateRobotRequest{}
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Create a robot account and print its secret",
		Long: "Create a robot account and print its secret.\n\n" +
			"With --project, the robot account belongs to that project and logs in as PROJECT/NAME. " +
			"Its role applies to the whole project\n" +
			"unless you give --repositories, and `pontoon access apply` does not change it. Otherwise it is added to the access rules.",
		Example: "  pontoon robot create ci --project team --role developer > secret\n" +
			"  pontoon robot create ci --role developer --repositories 'team/**' --tags 'dev-*' > secret",
		Args: exactArgs(1), PreRunE: nonEmptyFlags("role", "repositories", "tags", "from"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Name = robotName(args[0])
			hasScope := len(req.GetRepositories()) > 0 || strings.Contains(req.GetName(), "/")
			missingScope := req.GetRole() != "" && !hasScope
			missingRole := req.GetRole() == "" && len(req.GetRepositories())+len(req.GetTags()) > 0
			if missingScope || missingRole {
				return usageErrorf(cmd,
					"--role and --repositories must be used together, and --tags requires both; with --project, --role is enough")
			}
			res, err := call(cmd.Context(), a, accessService, accessClient.CreateRobot, req)
			if err != nil {
				return err
			}
			return a.showIssuedSecret(cmd, res.GetIssued())
		},
	}
	f := cmd.Flags()
	f.StringVar(&req.Role, "role", "", "its role: "+roleNames())
	f.StringSliceVar(&req.Repositories, "repositories", nil, "the repository patterns that the role applies to")
	f.StringSliceVar(&req.Tags, "tags", nil, "the tag patterns that the robot account may push and delete (default: all)")
	f.StringSliceVar(&req.From, "from", nil, "the IP addresses and CIDR ranges that the robot account may connect from (default: all)")
	f.StringVar(&req.Description, "description", "", "a description of the robot account")
	f.Var(optionalDuration{&req.Lifetime, never}, "expires", "the lifetime of the secret, such as 90d (default: never expires)")
	return cmd
}

func roleNames() string {
	var names []string
	for _, r := range policy.Roles() {
		names = append(names, r.Name)
	}
	return verb.Cell(names...)
}

func newRobotRotate(a *app) *cobra.Command {
	req := &adminv1.RotateRobotRequest{}
	cmd := &cobra.Command{
		Use: "rotate NAME", Short: "Create a new secret for a robot account and print it",
		Example: "  pontoon robot rotate payments-ci --overlap 7d > secret",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Name = robotName(args[0])
			res, err := call(cmd.Context(), a, accessService, accessClient.RotateRobot, req)
			if err != nil {
				return err
			}
			return a.showIssuedSecret(cmd, res.GetIssued())
		},
	}
	cmd.Flags().Var(optionalDuration{&req.Overlap, "0"}, "overlap",
		"how long the previous secrets stay valid, such as 7d (default: they expire immediately)")
	cmd.Flags().Var(optionalDuration{&req.Lifetime, never}, "expires",
		"the lifetime of the new secret, such as 90d or never (default: same as the previous secret)")
	return cmd
}

func newRobotList(a *app) *cobra.Command {
	req := &adminv1.ListRobotsRequest{PageSize: pageSize}
	cmd := &cobra.Command{
		Use: "list", Short: "List robot accounts with the last use and expiry of their secrets",
		Example: "  pontoon robot list\n  pontoon robot list -o json     # includes expired and revoked secrets",
		Args:    exactArgs(0), PreRunE: nonEmptyFlags("project"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := callPages(cmd.Context(), a, accessService, accessClient.ListRobots, req)
			if err != nil {
				return err
			}
			return a.show(all, func(w io.Writer) {
				var rows [][]string
				for _, r := range all.GetRobots() {
					rows = append(rows, a.robotRows(r)...)
				}
				a.writeTable(w, "ROBOT\tLOGIN\t"+secretHeader+"\tFROM\tDESCRIPTION", rows)
			})
		},
	}
	cmd.Flags().StringVar(&req.Project, "project", "", "list only the robot accounts that belong to this project")
	return cmd
}

// robotRows returns a table row for each valid secret of a robot account, and always one for the newest secret.
func (a *app) robotRows(r *adminv1.Robot) (rows [][]string) {
	login := loginState(r.GetDisabled())
	if r.GetRetired() {
		login += " (not named)"
	} else if issuers := r.GetIssuers(); len(issuers) > 0 {
		login += " (ID tokens of " + verb.Cell(issuers...) + ")"
	}
	secrets := r.GetSecrets()
	if len(secrets) == 0 {
		secrets = []*adminv1.Secret{nil}
	}
	for i, s := range secrets {
		if s.GetState() == "active" || s.GetState() == "replaced" || i == len(secrets)-1 {
			details := []string{verb.Cell(r.GetFrom()...), verb.Cell(r.GetDescription())}
			rows = append(rows, slices.Concat([]string{r.GetName(), login}, a.secretCells(s), details))
		}
	}
	return rows
}

func newRobotRevoke(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "revoke NAME [ID]", Short: "Revoke one or all secrets of a robot account",
		Long:    "Revoke one or all secrets of a robot account on all nodes at once.\n\n" + revokeLeakedHelp,
		Example: "  pontoon robot revoke ci\n  pontoon robot revoke ci 3f9c2a7be01d4c55\n  pontoon robot revoke - < leaked",
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) == 0 || len(args) > 2 || slices.Contains(args, ""):
				return usageErrorf(cmd, "expected NAME, NAME ID, or - for a secret on standard input")
			case len(args) == 2:
				return a.revokeSecret(cmd, policy.KindRobot+robotName(args[0]), args[1])
			case args[0] == "-" || secretID(args[0]) != "":
				return a.revokeSecret(cmd, "", args[0])
			}
			return a.revokeSecret(cmd, policy.KindRobot+robotName(args[0]), "")
		},
	}
}

func newRobotDelete(a *app) *cobra.Command {
	var c verb.Consent
	cmd := &cobra.Command{
		Use:     "delete NAME",
		Aliases: []string{"remove"},
		Short:   "Permanently delete a robot account and its secrets, and remove it from all rules",
		Example: "  pontoon robot delete ci --dry-run\n  pontoon robot delete ci --yes",
		Args:    exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			name := robotName(args[0])
			send := func(revision *uint64, dryRun bool) (*adminv1.PolicyChange, error) {
				req := &adminv1.RemoveRobotRequest{Name: name, Revision: revision, DryRun: dryRun}
				res, err := call(cmd.Context(), a, accessService, accessClient.RemoveRobot, req)
				return res.GetChange(), err
			}
			preview, err := send(nil, true)
			if err != nil {
				return err
			}
			only := cmp.Or(preview.GetChanges()...)
			if only.GetSection() != policy.SectionRobots || !strings.Contains(only.GetName(), "/") {
				return a.changeAccessRules(cmd, c, send)
			}
			name = only.GetName() // a project's robot is not part of any revision of the access rules
			remove := func(dryRun bool) (*adminv1.PolicyChange, error) { return send(nil, dryRun) }
			return previewAndDelete(a, cmd, deleteFlags{c.Yes, c.Dry}, remove,
				func(w io.Writer, action string, change *adminv1.PolicyChange) {
					verb.Warn(cmd.ErrOrStderr(), change.GetWarnings())
					verb.Say(w, "%s robot %s with its secrets and roles", action, name)
				})
		},
	}
	c.Flags(cmd)
	return cmd
}
