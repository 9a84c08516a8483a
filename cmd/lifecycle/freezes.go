package lifecycle

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func (p Program) freeze() *cobra.Command {
	old, create := oldForm{p.freezeCreate()}, verb.Replaces("freeze PATTERN", p.freezeCreate())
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
	return old.attach(p.Group("freeze", "Make repositories read-only for a limited time", create, p.freezeList(), p.freezeDelete(old)))
}

func (p Program) freezeCreate() *cobra.Command {
	var span, until string
	req := &adminv1.SetFreezeRequest{}
	cmd := &cobra.Command{
		Use: "create PATTERN", Short: "Make repositories read-only on all nodes, for a time",
		Long: "Make repositories read-only on all nodes and for everybody, for 400 days at most. '**' is all of them. Writers are told\n" +
			"the reason and the end. Pulls, logins and backups go on. Freezing the same pattern again replaces your own freeze.",
		Example: "  pontoon freeze create '**' --for 2h --reason 'the bucket moves'\n  pontoon freeze create 'prod/**' --until 2027-01-04 --reason holidays",
		Args:    p.between(1, 1), PreRunE: p.Filled("for", "until"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if req.Ttl, err = p.lifetime(cmd, "freeze", span, until); err != nil {
				return err
			}
			if req.Repositories = args[0]; req.GetReason() == "" {
				return p.Usage(cmd, "expected --reason, which writers are told")
			}
			return p.setFreeze(cmd, req, "froze")
		},
	}
	cmd.Flags().StringVar(&span, "for", "", "how long, such as 2h or 7d")
	cmd.Flags().StringVar(&until, "until", "", "a day or a time, local unless it has a zone")
	cmd.Flags().StringVar(&req.Reason, "reason", "", "one line that writers are told")
	return cmd
}

// freezeDelete builds the delete command. Given the flags of old and no argument, it freezes the repository "delete".
func (p Program) freezeDelete(old oldForm) *cobra.Command {
	cmd := &cobra.Command{
		Use: "delete PATTERN", Aliases: []string{"end"}, Short: "End the freeze of exactly this pattern", Example: "  pontoon freeze delete 'prod/**'",
		RunE: func(cmd *cobra.Command, args []string) error {
			if old.hasFlags(cmd) && len(args) == 0 && cmd.CalledAs() == cmd.Name() {
				return old.run(cmd, []string{cmd.Name()})
			} else if old.hasFlags(cmd) {
				return p.Usage(cmd, "--for, --until and --reason apply only to `pontoon freeze create`")
			}
			if err := p.between(1, 1)(cmd, args); err != nil {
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
			p.freezeTable(w, res.GetFreezes())
		}
		verb.Warn(w, res.GetWarnings())
		if req.GetTtl() != nil {
			verb.WarnOfProject(w, req.GetRepositories())
		}
	})
}

func (p Program) freezeList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the freezes that have not ended", Example: "  pontoon freeze list", Args: p.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), p, (*Client).ListFreezes, &adminv1.ListFreezesRequest{})
			if err != nil {
				return err
			}
			return p.Show(res, func(w io.Writer) { p.freezeTable(w, res.GetFreezes()) })
		},
	}
}

func (p Program) freezeTable(w io.Writer, all []*adminv1.Freeze) {
	var rows [][]string
	for _, f := range all {
		rows = append(rows, []string{f.GetRepositories(), p.When(f.GetUntil()), verb.Cell(f.GetSet().GetBy()), f.GetAuthority(), f.GetReason()})
	}
	p.Columns(w, "FROZEN\tUNTIL\tBY\tAS ADMIN OF\tREASON", rows)
}
