// Package suggest completes the pontoon commands that messages suggest, so that they reach the same registry when pasted.
//
// Messages name commands without connection flags, because their authors do not know how the reader connects.
// The code that sends or prints a message adds the flags.
package suggest

import (
	"regexp"
	"slices"
	"strings"
	"sync"
)

var (
	// command matches a command in backquotes, or else the leading words of a command in prose.
	command = regexp.MustCompile("`pontoon [^`\n]+`|(?m:^|[ (])pontoon [a-z][a-z-]*( [a-z][a-z-]*)?")
	// hostPort matches the hosts that are safe to repeat in a command. The client chooses the Host header.
	// It is compiled on first use, because that would delay the start of every command.
	hostPort = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^([0-9A-Za-z][0-9A-Za-z_.-]{0,252}|\[[0-9A-Fa-f:.]{2,45}\])(:[0-9]{1,5})?$`)
	})
	// bareWord matches the words that a shell leaves unchanged.
	bareWord = regexp.MustCompile(`^[0-9A-Za-z_@+:,./-]+$`)
)

// clientCommands are the commands that errors suggest to registry clients. Others, such as status, are meant to be run on a node.
var clientCommands = []string{
	"access", "cache", "freeze", "manifest", "mirror", "pin", "policy", "promote", "proxy", "quota", "replication", "repo", "retention",
	"robot", "signature", "tag", "token", "trash", "user", "verdict", "vulnerability",
}

// AddFlags adds flags to each suggested command for which applies returns true. applies receives the words after "pontoon".
// A command in backquotes gets the flags at its end. A command in prose has no known end, so it gets them after "pontoon".
func AddFlags(text, flags string, applies func(words []string) bool) string {
	if flags == "" || !strings.Contains(text, "pontoon ") {
		return text
	}
	return command.ReplaceAllStringFunc(text, func(match string) string {
		before, rest, _ := strings.Cut(match, "pontoon ")
		rest, quoted := strings.CutSuffix(rest, "`")
		words := strings.Fields(rest)
		switch {
		case len(words) == 0, slices.Contains(words, "--registry"), slices.Contains(words, "--socket"), !applies(words):
			return match
		case quoted && !slices.Contains(words, "|") && !slices.Contains(words, ">"):
			return before + "pontoon " + rest + " " + flags + "`"
		}
		return before + "pontoon " + flags + strings.TrimPrefix(match, before+"pontoon")
	})
}

// ForHost completes the commands in a message to a registry client, which reached the registry at host.
func ForHost(text, host string) string {
	if !strings.Contains(text, "pontoon ") || !hostPort().MatchString(host) {
		return text
	}
	host = ShellWord(host)
	text = strings.ReplaceAll(text, "`pontoon login`", "`pontoon login "+host+"`")
	text = strings.ReplaceAll(text, "`pontoon account totp enroll HOST`", "`pontoon account totp enroll "+host+"`")
	return AddFlags(text, "--registry "+host, func(words []string) bool { return slices.Contains(clientCommands, words[0]) })
}

// ShellWord quotes a word for a POSIX shell if the shell would otherwise change it.
func ShellWord(word string) string {
	if bareWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}
