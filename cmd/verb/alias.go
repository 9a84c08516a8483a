package verb

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Released names keep working after a rename, but help and completion do not offer them:
//
//   - A renamed command lists its old name in cobra's Aliases, and the root command calls HideAliases.
//   - A renamed flag is declared with FlagAlias.
//   - A command that has moved stays at its old path as a hidden command, and its successor is marked with Replaces.
//
// OldNames lists all three kinds.

// formerly is the key of the annotation that holds the old name of a flag or the old path of a command.
const formerly = "formerly"

// HideAliases removes the "Aliases" section from the help of root and all its subcommands.
func HideAliases(root *cobra.Command) {
	root.SetUsageTemplate(strings.Replace(root.UsageTemplate(), "{{if gt (len .Aliases) 0}}", "{{if false}}", 1))
}

// FlagAlias makes cmd accept old as another name of its flag name, which must already be defined.
func FlagAlias(cmd *cobra.Command, old, name string) {
	flags := cmd.Flags()
	flags.Lookup(name).Annotations = map[string][]string{formerly: {old}}
	next := flags.GetNormalizeFunc()
	flags.SetNormalizeFunc(func(f *pflag.FlagSet, given string) pflag.NormalizedName {
		if given == old {
			given = name
		}
		return next(f, given)
	})
}

// Replaces records that cmd is the successor of an old command line, such as "verdict explain". It returns cmd.
func Replaces(old string, cmd *cobra.Command) *cobra.Command {
	cmd.Annotations = map[string]string{formerly: old}
	return cmd
}

// OldName is an old command line and its replacement, both without the name of the program: "tag remove" and
// "tag delete", or "audit --who" and "audit --actor".
type OldName struct{ Old, New string }

// OldNames returns the old names of the visible commands below root and of their flags, sorted by the old name.
func OldNames(root *cobra.Command) []OldName {
	names := oldNames(root, "")
	slices.SortStableFunc(names, func(a, b OldName) int { return strings.Compare(a.Old, b.Old) })
	return names
}

func oldNames(parent *cobra.Command, prefix string) (names []OldName) {
	for _, cmd := range parent.Commands() {
		if cmd.Hidden {
			continue
		}
		path := prefix + cmd.Name()
		for _, alias := range cmd.Aliases {
			names = append(names, OldName{prefix + alias, path})
		}
		if old := cmd.Annotations[formerly]; old != "" {
			names = append(names, OldName{old, path})
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			for _, old := range f.Annotations[formerly] {
				names = append(names, OldName{path + " --" + old, path + " --" + f.Name})
			}
		})
		names = append(names, oldNames(cmd, path+" ")...)
	}
	return names
}
