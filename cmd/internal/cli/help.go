package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// topic is a help topic. It maps search terms, such as the commands of other registries, to the commands of Pontoon.
type topic struct {
	// terms are the search terms, separated by spaces. A term of several words is written with hyphens.
	terms string
	// short is shown next to the first term by `pontoon help topics`.
	short string
	// pages are paths in the manual, separated by spaces.
	pages string
	text  string
}

// manualDir is the directory of the manual in the source tree.
const manualDir = "deploy/docs/"

// addTopics adds the topics, and the topic that lists them, as hidden commands.
func addTopics(root *cobra.Command) {
	for _, t := range topics {
		root.AddCommand(newTopic(t.terms, t.help))
	}
	root.AddCommand(newTopic("topics topic commands all", func() string { return helpIndex(root) }))
}

func (t topic) name() string { return strings.Fields(t.terms)[0] }

// help returns the text of the topic, followed by its pages.
func (t topic) help() string {
	if t.pages == "" {
		return t.text
	}
	return t.text + "\n\nManual: " + manualDir + strings.ReplaceAll(t.pages, " ", ", "+manualDir)
}

// newTopic returns a hidden command whose help is text. Running it fails, so that a script cannot mistake it for a
// command that worked.
func newTopic(terms string, text func() string) *cobra.Command {
	words := strings.Fields(terms)
	cmd := &cobra.Command{
		Use: words[0], Aliases: words[1:], Hidden: true, DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			if slices.Contains(args, "--help") || slices.Contains(args, "-h") {
				return cmd.Help()
			}
			message := fmt.Sprintf("%s %s: this is a help topic, not a command.\n%s", cmd.Root().Name(), cmd.CalledAs(), text())
			return &usageError{text: message}
		},
	}
	cmd.SetHelpFunc(func(cmd *cobra.Command, _ []string) { _, _ = fmt.Fprintln(cmd.OutOrStdout(), text()) })
	return cmd
}

// enableHelpSearch makes the help command accept search terms, and fail on an unknown one.
func enableHelpSearch(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	help, _, _ := root.Find([]string{"help"})
	help.Use, help.Short = "help [COMMAND|TOPIC]", "Show help for a command or a topic"
	help.Long = "Show help for a command, or for a topic such as garbage collection. `pontoon help topics` lists them all."
	show := help.Run
	help.RunE = func(cmd *cobra.Command, args []string) error {
		path, err := findHelp(root, strings.Fields(strings.ToLower(strings.Join(args, " "))))
		if err == nil {
			show(cmd, path)
		}
		return err
	}
}

// findHelp returns the path of the command or topic that matches the search words.
func findHelp(root *cobra.Command, words []string) ([]string, error) {
	cmd, rest, err := root.Find(words)
	if err != nil || len(rest) == 0 {
		return words, err
	}
	terms := []string{strings.Join(words, "-")}
	if cmd == root {
		terms = append(terms, words...)
	}
	for _, term := range terms {
		for _, name := range []string{term, strings.TrimSuffix(term, "s")} {
			if found, _, err := root.Find([]string{name}); err == nil && found != root {
				return []string{name}, nil
			}
		}
	}
	if cmd.HasSubCommands() {
		return nil, unknownCommand(cmd, rest)
	}
	return words, nil
}

// withManualPage adds a page of the administration manual to the help of cmd, and returns cmd.
func withManualPage(page string, cmd *cobra.Command) *cobra.Command {
	cmd.Long = cmd.Short + ".\n\nManual: " + manualDir + "admin/" + page + ".md"
	return cmd
}

// withTopic uses the text of the named topic as the help of cmd, and returns cmd.
func withTopic(name string, cmd *cobra.Command) *cobra.Command {
	i := slices.IndexFunc(topics, func(t topic) bool { return t.name() == name })
	cmd.Long = topics[i].help()
	return cmd
}
