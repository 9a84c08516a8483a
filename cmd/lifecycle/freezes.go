package lifecycle

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func (p Program) newFreeze() *cobra.Command {
	old, create := implicitCreate{p.newFreezeCreate()}, verb.Replaces("freeze PATTERN", p.newFreezeCreate())
	// As released, `freeze create --for 1h` without a further argument freezes the repository "create".
	count, run := create.Args, create.RunE
	withDefault := func(cmd *cobra.Command, args []string) []string {
		if len(args) == 0 && old.hasFlags(cmd) {
			return []string{cmd.Name()}
		}
		return args
	}
	create.Args = func(cmd *cobra.Command, args []string) error { return count(cmd, withDefault(cmd, args)) }
	create.RunE = func(cmd *cobra.Command, args []string) error { return run(cmd, withDefault(cmd, args)) }
	return old.attach(p.Group("freeze", "Make repositories read-only for a limited time", create, p.newFreezeList(), p.newFreezeDelete(old)))
}

func (p Program) newFreezeCreate() *cobra.Command {
	var span, until string
	req := &adminv1.SetFreezeRequest{}
	cmd := &cobra.Command{
		Use: "create PATTERN", Short: "Freeze repositories: make them read-only for a limited time",
		Long: "Make repositories read-only on all nodes and for all users, for up to 400 days. '**' matches all repositories. Rejected writes show\n" +
			"the reason and the end time. Pulls, logins and backups continue. Freezing the same pattern again replaces your own freeze.",
		Example: "  pontoon freeze create '**' --for 2h --reason 'bucket migration'\n  pontoon freeze create 'prod/**' --until 2027-01-04 --reason holidays",
		Args:    p.rangeArgs(1, 1), PreRunE: p.Filled("for", "until"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.Ttl, err = p.parseLifetime(cmd, "freeze", span, until); err != nil {
				return err
			}
			if req.Repositories = args[0]; req.GetReason() == "" {
				return p.Usage(cmd, "--reason is required: it is shown to clients whose writes are rejected")
			}
			return p.setFreeze(cmd, req, "froze")
		},
	}
	cmd.Flags().StringVar(&span, "for", "", "the duration of the freeze, such as 2h or 7d")
	cmd.Flags().StringVar(&until, "until", "", "the end date or time, in local time unless it includes a time zone")
	cmd.Flags().StringVar(&req.Reason, "reason", "", "a one-line reason, shown to clients whose writes are rejected")
	return cmd
}

// freezeDelete builds the delete command. Given the flags of old and no argument, it freezes the repository "delete".
func (p Program) newFreezeDelete(old implicitCreate) *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete PATTERN", Aliases: []string{"end"}, Short: "Delete the freeze that has exactly this pattern", Example: "  pontoon freeze delete 'prod/**'",
		RunE: func(cmd *cobra.Command, args []string) error {
			if old.hasFlags(cmd) && len(args) == 0 && cmd.CalledAs() == cmd.Name() {
				return old.run(cmd, []string{cmd.Name()})
			} else if old.hasFlags(cmd) {
				return p.Usage(cmd, "--for, --until and --reason apply only to `pontoon freeze create`")
			}
			if err := p.rangeArgs(1, 1)(cmd, args); err != nil {
				return err
			}
			return p.setFreeze(cmd, &adminv1.SetFreezeRequest{Repositories: args[0]}, "ended the freeze of")
		},
	}
	old.addHiddenFlags(cmd)
	return cmd
}

func (p Program) setFreeze(cmd *cobra.Command, req *adminv1.SetFreezeRequest, did string) error {
	res, err := call(cmd.Context(), p, (*Client).SetFreeze, req)
	if err != nil {
		return err
	}
	return p.Show(res, func(w io.Writer) {
		if verb.Say(w, "%s %s at index %d", did, req.GetRepositories(), res.GetIndex()); len(res.GetFreezes()) > 0 {
			p.writeFreezes(w, res.GetFreezes())
		}
		verb.Warn(w, res.GetWarnings())
		if req.GetTtl() != nil {
			verb.WarnOfProject(w, req.GetRepositories())
		}
	})
}

func (p Program) newFreezeList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List active freezes", Example: "  pontoon freeze list", Args: p.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), p, (*Client).ListFreezes, &adminv1.ListFreezesRequest{})
			if err != nil {
				return err
			}
			return p.Show(res, func(w io.Writer) { p.writeFreezes(w, res.GetFreezes()) })
		},
	}
}

func (p Program) writeFreezes(w io.Writer, all []*adminv1.Freeze) {
	var rows [][]string
	for _, f := range all {
		rows = append(rows, []string{f.GetRepositories(), p.When(f.GetUntil()), verb.Cell(f.GetSet().GetBy()), f.GetAuthority(), f.GetReason()})
	}
	p.Columns(w, "FROZEN\tUNTIL\tBY\tAS ADMIN OF\tREASON", rows)
}
