package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// synonyms maps the name of a subcommand to the words that other tools use for it. Typing one of them suggests the
// subcommand.
var synonyms = map[string][]string{
	"create": {"add", "new"}, "list": {"ls"}, "show": {"get", "describe", "inspect"}, "update": {"set", "edit"},
	"delete": {"remove", "rm"}, "remove": {"delete", "rm"}, "apply": {"set", "update"},
}

// group returns a command that only has subcommands.
func group(use, short string, children ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short,
		Args: cobra.ArbitraryArgs,
		RunE: unknownCommand,

		SuggestionsMinimumDistance: 2,
	}
	for _, child := range children {
		child.SuggestFor = synonyms[child.Name()]
	}
	cmd.AddCommand(children...)
	return cmd
}

// unknownCommand returns the error for a missing or unknown subcommand, with a suggestion if there is one.
func unknownCommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return usageErrorf(cmd, "a command is missing, expected one of%s", listSubcommands(cmd))
	}
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		return usageErrorf(cmd, "unknown command %q (did you mean %s?)", args[0], strings.Join(slices.Compact(near), " or "))
	}
	if cmd.HasParent() {
		return usageErrorf(cmd, "unknown command %q, expected one of%s", args[0], listSubcommands(cmd))
	}
	return usageErrorf(cmd, "unknown command %q: `pontoon help topics` lists all commands and topics", args[0])
}

// listSubcommands formats the visible subcommands of cmd, one on each line.
func listSubcommands(cmd *cobra.Command) string {
	var list strings.Builder
	for _, sub := range cmd.Commands() {
		if sub.IsAvailableCommand() {
			fmt.Fprintf(&list, "\n  %-*s  %s", sub.NamePadding(), sub.Name(), sub.Short)
		}
	}
	return list.String()
}
