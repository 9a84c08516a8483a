package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpWidth is the maximum length of a line in the help of the root command.
const helpWidth = 100

// helpGroup is a heading with the names of its commands, separated by spaces.
type helpGroup struct{ title, commands string }

// featuredGroups are the commands that the help of the root command describes. It only names the other commands.
var featuredGroups = []helpGroup{
	{"Getting started", "demo serve setup login status doctor"},
	{"Common commands", "project repo tag robot policy replication cache retention du backup apply"},
}

// helpGroups lists every command once.
var helpGroups = []helpGroup{
	{"Setup", "demo serve setup config apply export"},
	{"Images", "repo tag manifest promote import"},
	{"Storage space", "du usage quota retention trash pin gc"},
	{"Access control", "login logout account project access user robot token credential-provider"},
	{"Security", "policy signature vulnerability package audit anomaly"},
	{"Distribution", "remote replication cache agent preheat"},
	{"Automation", "webhook events lock"},
	{"Cluster", "status doctor cluster backup storage region standby freeze certificate"},
	{"Other", "version completion help"},
}

// setRootHelp gives root a short help. Its subcommands keep cobra's help.
func setRootHelp(root *cobra.Command) {
	standard := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		cmd.LocalFlags().VisitAll(hideSwitchValue)
		cmd.InheritedFlags().VisitAll(hideSwitchValue)
		if cmd == root {
			writeRootHelp(cmd.OutOrStdout(), root)
			return
		}
		standard(cmd, args)
	})
}

// hideSwitchValue keeps pflag from appending [=true|false] to a switch in the help. It does so by hiding the method IsBoolFlag.
func hideSwitchValue(f *pflag.Flag) {
	if f.Value.Type() == "bool" {
		f.Value = struct{ pflag.Value }{f.Value}
	}
}

// writeRootHelp writes the help of the root command. cmd/released finds the commands of a release below "All commands".
func writeRootHelp(w io.Writer, root *cobra.Command) {
	fmt.Fprintf(w, "%s\n\nUsage:\n  pontoon COMMAND [flags]\n\n", root.Long)
	describeCommands(w, root, featuredGroups)
	fmt.Fprintln(w, "All commands:")
	for _, g := range helpGroups {
		fmt.Fprintf(w, "  %-19s %s\n", g.title+":", g.commands)
	}
	fmt.Fprintf(w, "\nFlags:\n%s\n", root.LocalFlags().FlagUsagesWrapped(helpWidth))
	fmt.Fprintln(w, "Run `pontoon help COMMAND` for the flags and examples of a command.")
	fmt.Fprintln(w, "Run `pontoon help topics` for all descriptions, and for topics such as upgrade, sso and harbor.")
}

// describeCommands writes each group as a heading, a line for each command, and a blank line.
func describeCommands(w io.Writer, root *cobra.Command, groups []helpGroup) {
	descriptions := map[string]string{}
	for _, cmd := range root.Commands() {
		descriptions[cmd.Name()] = cmd.Short
	}
	for _, g := range groups {
		fmt.Fprintf(w, "%s:\n", g.title)
		for name := range strings.FieldsSeq(g.commands) {
			fmt.Fprintf(w, "  %-19s %s\n", name, descriptions[name])
		}
		fmt.Fprintln(w)
	}
}

// helpIndex returns the text of `pontoon help topics`. The topics come last, so that they stay on the screen.
func helpIndex(root *cobra.Command) string {
	var text strings.Builder
	describeCommands(&text, root, helpGroups)
	text.WriteString("Help topics (`pontoon help TOPIC`) and their commands:")
	for _, t := range topics {
		fmt.Fprintf(&text, "\n  %-19s %s", t.name(), t.short)
	}
	return text.String()
}
