package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// helpGroups are the headings in the help of the root command, with their commands.
var helpGroups = []struct{ title, commands string }{
	{"Getting started", "serve demo setup login logout"},
	{"Images", "project repo tag manifest promote preheat import events"},
	{"Storage and retention", "du usage quota retention trash pin freeze gc"},
	{"Access control", "access user robot token audit anomaly credential-provider"},
	{"Signatures and vulnerabilities", "policy signature vulnerability"},
	{"Configuration as code", "apply export"},
	{"Replication and integration", "remote mirror proxy agent webhook lock"},
	{"Cluster administration", "status doctor cluster snapshot storage standby config certificate"},
	{"Other", "version completion help"},
}

// groupCommands puts the subcommands of root under the headings of helpGroups.
func groupCommands(root *cobra.Command) {
	for _, g := range helpGroups {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title + ":"})
		for _, cmd := range root.Commands() {
			if slices.Contains(strings.Fields(g.commands), cmd.Name()) {
				cmd.GroupID = g.title
			}
		}
	}
	root.SetHelpCommandGroupID("Other")
	root.SetCompletionCommandGroupID("Other")
}
