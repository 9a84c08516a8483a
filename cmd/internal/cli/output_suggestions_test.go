package cli

import (
	"io"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestSuggestedCommandsExist checks the commands and flags that messages, help texts and the console name in backquotes.
func TestSuggestedCommandsExist(t *testing.T) {
	quoted := regexp.MustCompile("`pontoon ([a-z][^`\"\n]*)`")
	root, tree, checked := newRoot(newTestApp(io.Discard)), os.DirFS("../../.."), 0
	check := func(name, line string) {
		for _, match := range quoted.FindAllStringSubmatch(line, -1) {
			checked++
			words := strings.Fields(match[1])
			cmd, rest, err := root.Find(words)
			if err != nil || cmd == root || cmd.HasSubCommands() && !cmd.HasAvailableLocalFlags() && len(rest) > 0 && rest[0][0] != '-' && rest[0][0] != '%' {
				t.Errorf("%s: %s is not a command", name, match[0])
				continue
			}
			for _, word := range rest {
				if flag, ok := strings.CutPrefix(word, "--"); ok && flag != "" && flag != "help" && flag[0] != '%' && cmd.Flag(flag) == nil {
					t.Errorf("%s: %s has no flag --%s", name, match[0], flag)
				}
			}
		}
	}
	err := fs.WalkDir(tree, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.IsDir() && name != "." && !slices.Contains([]string{"api", "blobs", "cluster", "cmd", "meta"}, strings.Split(name, "/")[0]) {
			return fs.SkipDir
		}
		source := strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go") || strings.HasPrefix(name, "api/console/texts/")
		if err != nil || entry.IsDir() || !source {
			return err
		}
		text, err := fs.ReadFile(tree, name)
		for line := range strings.Lines(string(text)) {
			if !strings.HasPrefix(strings.TrimSpace(line), "//") {
				check(name, line)
			}
		}
		return err
	})
	if err != nil || checked < 100 {
		t.Fatalf("checked %d commands: %v", checked, err)
	}
}
