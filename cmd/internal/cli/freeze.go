package cli

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type careClient = adminv1connect.CareServiceClient

// careService has the methods for freezes, promotions and measuring space.
var careService = newService(adminv1connect.NewCareServiceClient, withoutGzip)

func newFreeze(a *app) *cobra.Command {
	old, create := implicitCreate{newFreezeCreate(a)}, replaces("freeze PATTERN", newFreezeCreate(a))
	// For compatibility, `freeze create --for 1h` without a pattern freezes the repository named "create".
	checkArgs, run := create.Args, create.RunE
	withDefault := func(cmd *cobra.Command, args []string) []string {
		if len(args) == 0 && old.hasFlags(cmd) {
			return []string{cmd.Name()}
		}
		return args
	}
	create.Args = func(cmd *cobra.Command, args []string) error { return checkArgs(cmd, withDefault(cmd, args)) }
	create.RunE = func(cmd *cobra.Command, args []string) error { return run(cmd, withDefault(cmd, args)) }
	return old.attach(group("freeze", "Make repositories read-only for a limited time", create, newFreezeList(a), newFreezeDelete(a, old)))
}

func newFreezeCreate(a *app) *cobra.Command {
	var duration, until string
	req := &adminv1.SetFreezeRequest{}
	cmd := &cobra.Command{
		Use: "create PATTERN", Short: "Freeze repositories: make them read-only for a limited time",
		Long: "Make repositories read-only on all nodes and for all users, for up to 400 days. " +
			"'**' matches all repositories. Rejected writes show\n" +
			"the reason and the end time. Pulls, logins and backups continue. Freezing the same pattern again replaces your own freeze.",
		Example: "  pontoon freeze create '**' --for 2h --reason 'bucket migration'\n" +
			"  pontoon freeze create 'prod/**' --until 2027-01-04 --reason holidays",
		Args: rangeArgs(1, 1), PreRunE: nonEmptyFlags("for", "until"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.Ttl, err = parseLifetime(cmd, "freeze", duration, until); err != nil {
				return err
			}
			req.Repositories = args[0]
			if req.GetReason() == "" {
				return usageErrorf(cmd, "--reason is required: it is shown to clients whose writes are rejected")
			}
			return a.setFreeze(cmd, req, "froze")
		},
	}
	cmd.Flags().StringVar(&duration, "for", "", "the duration of the freeze, such as 2h or 7d")
	cmd.Flags().StringVar(&until, "until", "", "the end date or time, in local time unless it includes a time zone")
	cmd.Flags().StringVar(&req.Reason, "reason", "", "a one-line reason, shown to clients whose writes are rejected")
	return cmd
}

// newFreezeDelete returns `freeze delete`. For compatibility, `freeze delete --for 1h` without a pattern freezes the
// repository named "delete".
func newFreezeDelete(a *app, old implicitCreate) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete PATTERN",
		Aliases: []string{"end"},
		Short:   "Delete the freeze that has exactly this pattern",
		Example: "  pontoon freeze delete 'prod/**'",
		RunE: func(cmd *cobra.Command, args []string) error {
			if old.hasFlags(cmd) && len(args) == 0 && cmd.CalledAs() == cmd.Name() {
				return old.run(cmd, []string{cmd.Name()})
			} else if old.hasFlags(cmd) {
				return usageErrorf(cmd, "--for, --until and --reason apply only to `pontoon freeze create`")
			}
			if err := rangeArgs(1, 1)(cmd, args); err != nil {
				return err
			}
			return a.setFreeze(cmd, &adminv1.SetFreezeRequest{Repositories: args[0]}, "ended the freeze of")
		},
	}
	old.addHiddenFlags(cmd)
	return cmd
}

func (a *app) setFreeze(cmd *cobra.Command, req *adminv1.SetFreezeRequest, action string) error {
	res, err := call(cmd.Context(), a, careService, careClient.SetFreeze, req)
	if err != nil {
		return err
	}
	return a.show(res, func(w io.Writer) {
		verb.Say(w, "%s %s at index %d", action, req.GetRepositories(), res.GetIndex())
		if len(res.GetFreezes()) > 0 {
			a.writeFreezes(w, res.GetFreezes())
		}
		verb.Warn(w, res.GetWarnings())
		if req.GetTtl() != nil {
			verb.WarnOfProject(w, req.GetRepositories())
		}
	})
}

func newFreezeList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List active freezes", Example: "  pontoon freeze list", Args: exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), a, careService, careClient.ListFreezes, &adminv1.ListFreezesRequest{})
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { a.writeFreezes(w, res.GetFreezes()) })
		},
	}
}

func (a *app) writeFreezes(w io.Writer, all []*adminv1.Freeze) {
	var rows [][]string
	for _, f := range all {
		rows = append(rows, []string{
			f.GetRepositories(),
			a.formatTime(f.GetUntil()),
			verb.Cell(f.GetSet().GetBy()),
			f.GetAuthority(),
			f.GetReason(),
		})
	}
	a.writeTable(w, "FROZEN\tUNTIL\tBY\tAS ADMIN OF\tREASON", rows)
}
