package cli

import (
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestRootHelpIsShort(t *testing.T) {
	for _, arg := range []string{"--help", "help"} {
		help, err := runPontoon(t, arg)
		if err != nil {
			t.Fatal(err)
		}
		if lines := strings.Count(help, "\n"); lines > 60 {
			t.Errorf("%s has %d lines, want at most 60", arg, lines)
		}
		for line := range strings.SplitSeq(help, "\n") {
			if len(line) > 100 || strings.HasSuffix(line, " ") {
				t.Errorf("%s: the line %q is too long or lacks a description", arg, line)
			}
		}
		if !strings.Contains(help, "[flags]\n\nGetting started:\n") || !strings.Contains(help, "pontoon help topics") {
			t.Errorf("%s must begin with Getting started and mention the topics:\n%s", arg, help)
		}
	}
}

func TestHelpShowsSwitchesWithoutValues(t *testing.T) {
	help, err := runPontoon(t, "export", "--help")
	must(t, err)
	if !strings.Contains(help, "--plain-names  ") || strings.Contains(help, "[=") {
		t.Errorf("want switches without values:\n%s", help)
	}
}

func TestHelpListsEveryCommand(t *testing.T) {
	index, err := runPontoon(t, "help", "topics")
	if err != nil {
		t.Fatal(err)
	}
	root := newRoot(newTestApp(io.Discard))
	root.InitDefaultCompletionCmd()
	var visible, listed []string
	for _, cmd := range root.Commands() {
		if cmd.Hidden {
			continue
		}
		visible = append(visible, cmd.Name())
		if !regexp.MustCompile(`(?m)^  ` + cmd.Name() + ` +` + regexp.QuoteMeta(cmd.Short) + `$`).MatchString(index) {
			t.Errorf("help topics does not describe %s", cmd.Name())
		}
	}
	for _, g := range helpGroups {
		listed = append(listed, strings.Fields(g.commands)...)
	}
	slices.Sort(listed)
	if !slices.Equal(listed, visible) {
		t.Errorf("helpGroups has\n%v, but the commands are\n%v", listed, visible)
	}
}
