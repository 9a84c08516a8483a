package cli

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/meta/field"
)

// flagsOfField lists the flags that set a field of the API, unless there is only one, with the field's name.
// A flag may be followed by the form of its value.
var flagsOfField = map[string][]string{
	"actions":             {"action"},
	"bytes_per_second":    {"bandwidth"},
	"ca":                  {"ca-file", "no-ca"},
	"client_certificate":  {"client-cert-file", "no-client-cert"},
	"client_key":          {"client-key-file FILE (- reads a pipe)"},
	"except_tags":         {"except-tag", "except-tags"},
	"hand_over":           {"hand-over", "to"},
	"headers":             {"header", "no-headers"},
	"lifetime":            {"expires"},
	"namespaces":          {"ns"},
	"password":            {"password-file", "anonymous"},
	"requests_per_second": {"requests"},
	"secret":              {"secret-file", "no-secret"},
	"stale":               {"max-stale"},
	"subject":             {"as user:NAME"},
	"tags":                {"tag", "tags"},
	"user":                {"user", "actor"},
}

// seeFlags returns a suffix for the message of err that names the flags of cmd for the error's fields, or "" if there are none.
func seeFlags(cmd *cobra.Command, err error) string {
	var flags []string
	for _, name := range append(words.ErrorFields(err), field.Of(err).Related...) {
		candidates, listed := flagsOfField[name]
		if !listed {
			candidates = []string{strings.ReplaceAll(name, "_", "-")}
		}
		for _, usage := range candidates {
			flag, _, _ := strings.Cut(usage, " ")
			if cmd.Flags().Lookup(flag) != nil && !slices.Contains(flags, "--"+usage) {
				flags = append(flags, "--"+usage)
			}
		}
	}
	if len(flags) == 0 {
		return ""
	}
	return " (see " + strings.Join(flags, ", ") + ")"
}
