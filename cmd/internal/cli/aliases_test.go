package cli

import (
	"io"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Released names and their replacements.
var (
	renamedCommands = map[string]string{
		"repo remove": "delete", "tag remove": "delete", "manifest remove": "delete", "robot remove": "delete", "replication remove": "delete",
		"cache remove": "delete", "quota remove": "delete", "remote remove": "delete", "webhook remove": "delete", "pin remove": "delete",
		"remote add": "create", "cache add": "create", "remote set": "update", "cache set": "update", "quota set": "update",
		"retention set": "update", "retention apply": "run", "retention runs": "history", "freeze end": "delete",
		"replication status": "list", "replication forget": "clear-failures", "user forget": "delete", "access verbs": "permissions",
		"access who": "subjects", "audit keep": "retention", "backup release": "delete", "backup retire": "expire",
		"gc adopt": "take-ownership", "import adopt": "in-place", "import settle": "migrate", "import give-up": "decommission",
	}
	renamedFlags = map[string]string{
		"tag delete --for-ever": "permanent", "manifest delete --for-ever": "permanent", "repo delete --for-ever": "permanent",
		"import registry --patience": "retry-timeout", "import layout --patience": "retry-timeout",
		"quota update --held": "trash", "quota update --unnamed": "unreferenced", "manifest delete --whole": "recursive",
		"tag restore --move": "overwrite", "repo restore --move": "overwrite", "retention undo --move": "overwrite",
		"access apply --end": "remove-rule", "audit --who": "actor", "gc run --give-up-restore-before": "expire-backups-before",
		"gc take-ownership --forget-epoch": "delete-epoch", "import in-place --again": "reimport-deleted",
		"import decommission --gone": "store-lost", "cache create --fresh": "tag-ttl", "cache create --stale": "max-stale",
		"cache update --fresh": "tag-ttl", "cache update --stale": "max-stale",
	}
	movedCommands = map[string]string{
		"verdict policy apply": "policy apply", "verdict policy show": "policy show", "verdict explain": "policy explain",
		"verdict list": "policy status", "verdict revoke": "signature revocation create", "verdict revoke --lift": "signature revocation delete",
		"verdict revocations": "signature revocation list", "verdict exempt": "vulnerability exemption create",
		"verdict unexempt": "vulnerability exemption delete", "verdict exemptions": "vulnerability exemption list",
		"pin IMAGE": "pin create", "freeze PATTERN": "freeze create", "mirror status NAME": "replication show", "webhook list NAME": "webhook show",
	}
)

// findCommand returns the command with a path, which must exist.
func findCommand(t *testing.T, root *cobra.Command, path string) *cobra.Command {
	t.Helper()
	cmd, rest, err := root.Find(strings.Fields(path))
	if err != nil || len(rest) > 0 {
		t.Fatalf("%s is not a command: %v", path, err)
	}
	return cmd
}

// wantHidden fails if the help or the completion of a command offers a name.
func wantHidden(t *testing.T, path, name string) {
	t.Helper()
	offered := regexp.MustCompile(`(?m)^(  +)?` + name + `( |\t|$)|^Aliases:|pontoon ` + strings.TrimSpace(path+" "+name) + `( |$)`)
	for _, line := range []string{path + " --help", "__complete " + path + " " + name[:len(name)-1]} {
		if out, err := runPontoon(t, strings.Fields(line)...); err != nil || offered.MatchString(out[max(strings.Index(out, "Usage:"), 0):]) {
			t.Errorf("pontoon %s offers %s: %v\n%s", line, name, err, out)
		}
	}
}

func TestOldNamesAreHiddenAliases(t *testing.T) {
	root := newRoot(newTestApp(io.Discard))
	listed := oldNames(root)
	wantListed := func(old, now string) {
		if !slices.Contains(listed, oldName{Old: old, New: now}) {
			t.Errorf("OldNames does not map %q to %q", old, now)
		}
	}
	for old, name := range renamedCommands {
		parent, oldName, _ := strings.Cut(old, " ")
		if cmd := findCommand(t, root, old); cmd != findCommand(t, root, parent+" "+name) || cmd.Name() != name {
			t.Errorf("%s runs %s, want %s", old, cmd.CommandPath(), name)
		}
		wantHidden(t, parent, oldName)
		wantListed(old, parent+" "+name)
	}
	for old, name := range renamedFlags {
		path, oldName, _ := strings.Cut(old, " --")
		if f := findCommand(t, root, path).Flags().Lookup(oldName); f == nil || f.Name != name {
			t.Errorf("%s is the flag %v, want %s", old, f, name)
		}
		wantHidden(t, path, "--"+oldName)
		wantListed(old, path+" --"+name)
	}
	for old, path := range movedCommands {
		wantListed(old, commandPath(findCommand(t, root, path)))
	}
	wantHidden(t, "", "verdict")
	wantHidden(t, "pin", "--for")
	wantHidden(t, "freeze", "--for")
	wantHidden(t, "freeze delete", "--for")
}

func TestRenamedGroupsKeepTheirOldNames(t *testing.T) {
	root := newRoot(newTestApp(io.Discard))
	for old, name := range map[string]string{"mirror": "replication", "proxy": "cache", "snapshot": "backup"} {
		if got := commandPath(findCommand(t, root, old+" list")); got != name+" list" {
			t.Errorf("%s list runs %s", old, got)
		}
		wantHidden(t, "", old)
		if got := (Released{}).Command(old).Name(); got != old {
			t.Errorf("the deprecated packages get the command %s, want %s", got, old)
		}
	}
	for _, path := range localCommands {
		if got := commandPath(findCommand(t, root, path)); got != path {
			t.Errorf("localCommands has %q, so %q accepts --registry", path, got)
		}
	}
}

func TestUnknownCommandsGetASuggestion(t *testing.T) {
	for line, want := range map[string]string{
		"polcy": "did you mean policy?", "tag rm": "did you mean delete?", "robot add": "did you mean create?", "cluster delete": "did you mean remove?",
		"signature revocation lsit": "did you mean list?", "pin lsit": "did you mean list?", "freeze craete": "did you mean create?",
		"audit verfy": "did you mean verify?", "quota nonsense": "\n  update ", "help tag delte": "did you mean delete?",
	} {
		if _, err := runPontoon(t, strings.Fields(line)...); exitCode(err) != exitUsage || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", line, err, want)
		}
	}
}

// oldName is an old command line and its replacement, both without the name of the program: "tag remove" and
// "tag delete", or "audit --who" and "audit --actor".
type oldName struct{ Old, New string }

// oldNames returns the old names of the visible commands below root and of their flags, sorted by the old name.
func oldNames(root *cobra.Command) []oldName {
	names := oldNamesBelow(root, "")
	slices.SortStableFunc(names, func(a, b oldName) int { return strings.Compare(a.Old, b.Old) })
	return names
}

func oldNamesBelow(parent *cobra.Command, prefix string) (names []oldName) {
	for _, cmd := range parent.Commands() {
		if cmd.Hidden {
			continue
		}
		path := prefix + cmd.Name()
		for _, alias := range cmd.Aliases {
			names = append(names, oldName{prefix + alias, path})
		}
		if old := cmd.Annotations[oldNameAnnotation]; old != "" {
			names = append(names, oldName{old, path})
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			for _, old := range f.Annotations[oldNameAnnotation] {
				names = append(names, oldName{path + " --" + old, path + " --" + f.Name})
			}
		})
		names = append(names, oldNamesBelow(cmd, path+" ")...)
	}
	return names
}
