package cli

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/suggest"
)

// documentCommands print a file that can be applied again, so connection flags are never added to their standard output.
var documentCommands = []string{"access show", "retention show", "policy show", "verdict policy show", "export"}

// completeSuggestions adds the connection flags of this invocation to the commands that its output suggests.
func (a *app) completeSuggestions(cmd *cobra.Command) {
	flags := a.connectionFlags()
	isRestore := slices.Contains([]string{"backup restore", "cluster recover"}, commandPath(cmd))
	if flags == "" || (!callsNode(cmd) && !isRestore) {
		return
	}
	applies := func(words []string) bool {
		suggested, _, err := cmd.Root().Find(words)
		return err == nil && callsNode(suggested)
	}
	a.addConnectionFlags = func(text string) string { return addLocalFlags(text, flags, applies) }
	if isRestore {
		a.addConnectionFlags = func(text string) string { return addFlagsToAdvice(text, flags) }
	}
	if w, ok := a.err.(*escapingWriter); ok {
		w.edit = a.addConnectionFlags
	}
	if w, ok := a.out.(*escapingWriter); ok && !a.wantsJSON() && !slices.Contains(documentCommands, commandPath(cmd)) {
		w.edit = a.addConnectionFlags
	}
}

// otherSite matches the lines in which a standby suggests commands for another site.
var otherSite = regexp.MustCompile("` at the primary site|there( instead)?: (run `)?pontoon (audit|storage) ")

// addLocalFlags is like suggest.AddFlags, but skips commands for another site, which this node's flags would not reach.
func addLocalFlags(text, flags string, applies func(words []string) bool) string {
	if !strings.Contains(text, "pontoon ") { // matching each line of a long table is slow
		return text
	}
	var out strings.Builder
	for line := range strings.Lines(text) {
		if !otherSite.MatchString(line) {
			line = suggest.AddFlags(line, flags, applies)
		}
		out.WriteString(line)
	}
	return out.String()
}

// connectionFlags returns the flags that selected the node or registry, quoted for a shell.
func (a *app) connectionFlags() string {
	var words []string
	targetFlags := [][2]string{
		{"--registry", a.registry.Registry},
		{"--registry-ca", a.registry.CA},
		{"--socket", a.socket},
		{"--config", a.configPath},
	}
	for _, flag := range targetFlags {
		if flag[1] != "" && (flag[0] != "--registry" || !strings.Contains(flag[1], "@")) { // an address with "@" may hold a password
			words = append(words, flag[0], suggest.ShellWord(flag[1]))
		}
	}
	return strings.Join(words, " ")
}

// callsNode reports whether a command sends its requests to the node or registry that the connection flags select.
func callsNode(cmd *cobra.Command) bool {
	path := commandPath(cmd)
	withoutNode := []string{"login", "logout", "credential-provider", "setup", "help", "version", "config keys", "robot generate-secret"}
	return cmd.HasParent() && !slices.Contains(localCommands, path) && !slices.Contains(withoutNode, path) && !isAccountCommand(cmd)
}

// commandPath returns the words of a command without the name of the program.
func commandPath(cmd *cobra.Command) string {
	return strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
}

// completedError wraps an error. Its text is the error's message, with the connection flags added to the suggested
// commands, and with the flags for the fields that the error names.
type completedError struct {
	error
	text string
}

func (e *completedError) Unwrap() error { return e.error }
