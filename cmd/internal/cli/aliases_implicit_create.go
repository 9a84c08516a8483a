package cli

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// implicitCreate is a create command that was released without the word "create", as in `pontoon pin IMAGE --for 30d`.
// That form keeps working, but the help does not show it.
type implicitCreate struct {
	// create is an instance of the command that is not part of the command tree.
	create *cobra.Command
}

// attach makes a group run the create command when it gets no subcommand.
func (c implicitCreate) attach(group *cobra.Command) *cobra.Command {
	c.addHiddenFlags(group)
	unknownCommand := group.RunE
	group.RunE = func(cmd *cobra.Command, args []string) error {
		if !c.hasFlags(cmd) && (len(args) == 0 || len(cmd.SuggestionsFor(args[0])) > 0) {
			return unknownCommand(cmd, args)
		}
		return c.run(cmd, args)
	}
	return group
}

// addHiddenFlags lets cmd accept the flags of the create command.
func (c implicitCreate) addHiddenFlags(cmd *cobra.Command) {
	c.create.Flags().VisitAll(func(f *pflag.Flag) {
		f.Hidden = true
		cmd.Flags().AddFlag(f)
	})
}

// hasFlags reports whether cmd was given a flag of the create command.
func (c implicitCreate) hasFlags(cmd *cobra.Command) bool {
	var given []string
	cmd.Flags().Visit(func(f *pflag.Flag) { given = append(given, f.Name) })
	return slices.ContainsFunc(given, func(name string) bool { return c.create.Flags().Lookup(name) != nil })
}

// run runs the create command in place of cmd.
func (c implicitCreate) run(cmd *cobra.Command, args []string) error {
	for _, step := range []func(*cobra.Command, []string) error{c.create.Args, c.create.PreRunE, c.create.RunE} {
		if err := step(cmd, args); err != nil {
			return err
		}
	}
	return nil
}
