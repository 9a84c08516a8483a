package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/meta"
)

// checkProjectFlag returns a usage error if --project is given and is not the name of a project.
func checkProjectFlag(cmd *cobra.Command) error {
	f := cmd.Flags().Lookup("project")
	if f.Changed && (strings.Contains(f.Value.String(), "/") || meta.ParseRepository(f.Value.String()) != nil) {
		return usageErrorf(cmd, "--project: got %.80q, expected the part of a repository name before the first slash", f.Value.String())
	}
	return nil
}

// projectFlag returns the value of a command's --project.
func projectFlag(cmd *cobra.Command) string { return cmd.Flags().Lookup("project").Value.String() }

// withProjectFlag adds --project to a command. If the flag is given, adjust may change the arguments.
func withProjectFlag(cmd *cobra.Command, usage string, adjust func(project string, args []string) ([]string, error)) *cobra.Command {
	run, project := cmd.RunE, cmd.Flags().String("project", "", usage)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		err := checkProjectFlag(cmd)
		if err == nil && *project != "" && adjust != nil {
			args, err = adjust(*project, slices.Clone(args))
		}
		if err != nil {
			return err
		}
		return run(cmd, args)
	}
	return cmd
}

// withProjectNames adds --project to the commands of a group whose objects are named PROJECT/NAME. The name is their first
// argument.
func withProjectNames(group *cobra.Command) *cobra.Command {
	for _, cmd := range group.Commands() {
		usage := "the `PROJECT` of NAME, as an alternative to PROJECT/NAME"
		if cmd.Name() == "list" {
			usage = "list only those of this `PROJECT`"
		}
		withProjectFlag(cmd, usage, func(project string, args []string) ([]string, error) {
			switch {
			case len(args) == 0, args[0] == "", strings.HasPrefix(args[0], project+"/"):
			case strings.ContainsAny(args[0], "/:"): // not quoted, because it may be a secret URL
				return nil, usageErrorf(cmd, "NAME is not in the project %s: omit --project, or the name's project", project)
			default:
				args[0] = project + "/" + args[0]
			}
			return args, nil
		})
	}
	return group
}

// inProject returns the entries named PROJECT/NAME, or all entries if project is empty. Nodes of earlier releases do not filter lists.
func inProject[T interface{ GetName() string }](project string, entries []T) []T {
	return slices.DeleteFunc(entries, func(e T) bool { return project != "" && !strings.HasPrefix(e.GetName(), project+"/") })
}
