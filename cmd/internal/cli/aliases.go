package cli

import (
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Released names keep working after a rename, but help and completion do not offer them:
//
//   - A renamed command lists its old name in cobra's Aliases, and the root command calls hideAliases.
//   - A renamed flag is declared with flagAlias.
//   - A command that has moved stays at its old path as a hidden command, and its successor is marked with replaces.

// oldNameAnnotation is the key of the annotation that holds the old name of a flag or the old path of a command.
const oldNameAnnotation = "formerly"

// hideAliases removes the "Aliases" section from the help of root and all its subcommands.
func hideAliases(root *cobra.Command) {
	root.SetUsageTemplate(strings.Replace(root.UsageTemplate(), "{{if gt (len .Aliases) 0}}", "{{if false}}", 1))
}

// renamedFrom adds old as an alias of cmd, and returns cmd.
func renamedFrom(old string, cmd *cobra.Command) *cobra.Command {
	cmd.Aliases = append(cmd.Aliases, old)
	return cmd
}

// flagAlias makes cmd accept old as another name of its flag name, which must already be defined.
func flagAlias(cmd *cobra.Command, old, name string) {
	flags := cmd.Flags()
	flags.Lookup(name).Annotations = map[string][]string{oldNameAnnotation: {old}}
	next := flags.GetNormalizeFunc()
	flags.SetNormalizeFunc(func(f *pflag.FlagSet, given string) pflag.NormalizedName {
		if given == old {
			given = name
		}
		return next(f, given)
	})
}

// replaces records that cmd is the successor of an old command line, such as "verdict explain". It returns cmd.
func replaces(old string, cmd *cobra.Command) *cobra.Command {
	cmd.Annotations = map[string]string{oldNameAnnotation: old}
	return cmd
}
