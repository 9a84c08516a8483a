package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// binary is the path of a pontoon executable. A release offers what its help lists. The current build has a name if it
// accepts that name, whether or not its help lists it.
type binary string

const commandTimeout = time.Minute

// command returns a command that ignores the caller's environment, which may hold settings.
func (b binary) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, string(b), args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	return cmd
}

// output returns the standard output and standard error of a command, whatever its exit code.
func (b binary) output(ctx context.Context, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	out, err := b.command(ctx, args...).CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); err != nil && (!ok || !exit.Exited()) {
		return "", fmt.Errorf("run %s %s: %w", b, strings.Join(args, " "), err)
	}
	return string(out), nil
}

// helpTexts caches the results of help by command line, because every release needs the same texts of the current build.
var helpTexts = map[string]string{}

// help returns the output of --help for a command, followed by further arguments.
func (b binary) help(ctx context.Context, path []string, args ...string) (string, error) {
	args = slices.Concat(path, []string{"--help"}, args)
	key := fmt.Sprint(b, args)
	if text, ok := helpTexts[key]; ok {
		return text, nil
	}
	text, err := b.output(ctx, args...)
	if err == nil {
		helpTexts[key] = text
	}
	return text, err
}

// section returns the lines below a heading of cobra's help.
func section(help, heading string) []string {
	_, text, ok := strings.Cut(help, "\n"+heading+":\n")
	if !ok {
		return nil
	}
	text, _, _ = strings.Cut(text, "\n\n")
	return strings.Split(strings.TrimRight(text, "\n"), "\n")
}

var flagLine = regexp.MustCompile(`^  (?:(-\w), |    )(--[\w.-]+)`)

// listedFlags returns the long and short flags in a help text.
func listedFlags(help string) (flags []string) {
	for _, line := range slices.Concat(section(help, "Flags"), section(help, "Global Flags")) {
		if m := flagLine.FindStringSubmatch(line); m != nil {
			flags = append(flags, strings.Fields(m[1]+" "+m[2])...)
		}
	}
	return flags
}

// otherHeadings are the headings of cobra's help that are not followed by commands. A group of commands can have any heading.
var otherHeadings = []string{"Aliases:", "Examples:", "Flags:", "Global Flags:", "Additional help topics:"}

// listedCommands returns the subcommands in a help text, from all its groups.
func listedCommands(help string) (names []string) {
	_, usage, _ := strings.Cut(help, "Usage:\n")
	for block := range strings.SplitSeq(usage, "\n\n") {
		heading, list, _ := strings.Cut(block, "\n")
		isHeading := strings.HasSuffix(heading, ":") && !strings.HasPrefix(heading, " ")
		if isHeading && !slices.Contains(otherHeadings, heading) {
			for line := range strings.Lines(list) {
				names = append(names, commandsInLine(heading, line)...)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// commandsInLine returns the commands in a line of a help text. A line below "All commands" has a title and several
// commands. Any other line has one command and its description.
func commandsInLine(heading, line string) []string {
	if heading == "All commands:" {
		_, names, _ := strings.Cut(line, ":")
		return strings.Fields(names)
	}
	return strings.Fields(line)[:1]
}

type commandWalk struct {
	released, current binary
	commands, flags   result
}

func compareCommands(ctx context.Context, released, current binary) (commands, flags result, err error) {
	w := &commandWalk{released, current, result{kind: "command"}, result{kind: "flag"}}
	err = w.visit(ctx, nil, "")
	if err == nil && w.commands.checked == 1 && len(w.commands.missing) == 0 {
		err = errors.New("found no subcommand in the release: the check cannot read its help")
	}
	return w.commands, w.flags, err
}

// visit compares a command, its flags, aliases and subcommands. parentHelp is the current build's help for the parent.
func (w *commandWalk) visit(ctx context.Context, path []string, parentHelp string) error {
	was, err := w.released.help(ctx, path)
	if err != nil {
		return err
	}
	is, err := w.current.help(ctx, path)
	if err != nil {
		return err
	}
	// For an unknown subcommand, cobra prints an error or the parent's help. A help topic has no usage section.
	name, present := strings.Join(append([]string{"pontoon"}, path...), " "), is != parentHelp && strings.Contains(is, "Usage:\n")
	w.commands.add(name, present)
	if !present {
		return nil
	}
	for _, flag := range listedFlags(was) {
		accepted := slices.Contains(listedFlags(is), flag)
		if !accepted {
			// With --help the command does not run. A known flag prints the help or asks for its value.
			out, err := w.current.help(ctx, path, flag)
			if err != nil {
				return err
			}
			accepted = strings.HasSuffix(out, is) || strings.Contains(out, "needs an argument")
		}
		w.flags.add(name+" "+flag, accepted)
	}
	if aliases := section(was, "Aliases"); len(aliases) > 0 {
		names := strings.Split(strings.TrimSpace(aliases[0]), ", ")
		if last := len(path) - 1; names[0] == path[last] {
			for _, alias := range names[1:] {
				if err := w.visit(ctx, append(path[:last:last], alias), parentHelp); err != nil {
					return err
				}
			}
		}
	}
	for _, child := range listedCommands(was) {
		if err := w.visit(ctx, append(slices.Clip(path), child), is); err != nil {
			return err
		}
	}
	return nil
}

// The classes of settings in the output of `pontoon config keys`. Settings of the remaining class are accepted and ignored.
const (
	honoured = "honoured"
	refused  = "refused"
)

// settings returns the class of each listed setting.
func (b binary) settings(ctx context.Context) (map[string]string, error) {
	out, err := b.output(ctx, "config", "keys", "--output", "json")
	if err != nil {
		return nil, err
	}
	var keys []struct{ Key, Class string }
	if err := json.Unmarshal([]byte(out), &keys); err != nil {
		return nil, fmt.Errorf("decode the settings of %s: %w: %.200s", b, err, out)
	}
	classes := map[string]string{}
	for _, k := range keys {
		classes[k.Key] = k.Class
	}
	return classes, nil
}

func compareSettings(ctx context.Context, released, current binary) (result, error) {
	r := result{kind: "setting"}
	before, err := released.settings(ctx)
	if err != nil {
		return r, err
	}
	now, err := current.settings(ctx)
	if err != nil {
		return r, err
	}
	if known, err := current.knowsSetting(ctx, "nosuchsection.nosuchkey"); err != nil || known {
		return r, errors.Join(errors.New(`cannot detect unknown settings: "config check" no longer reports "unknown key"`), err)
	}
	for key, was := range before {
		if was == refused {
			continue
		}
		is, listed := now[key]
		present := is == was || is == honoured
		if !listed {
			if present, err = current.knowsSetting(ctx, key); err != nil {
				return r, err
			}
		}
		r.add(key, present)
	}
	return r, nil
}

// knowsSetting reports whether a configuration file may contain a key. The value may still be rejected.
func (b binary) knowsSetting(ctx context.Context, key string) (bool, error) {
	dir, err := os.MkdirTemp("", "released-")
	if err != nil {
		return false, err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	file := filepath.Join(dir, "config.yml")
	yaml := strings.ReplaceAll(key, ".", ": {") + ": x" + strings.Repeat("}", strings.Count(key, "."))
	if err := os.WriteFile(file, []byte(yaml+"\n"), 0o600); err != nil {
		return false, err
	}
	out, err := b.output(ctx, "config", "check", "--config", file)
	return !strings.Contains(out, "unknown key"), err
}
