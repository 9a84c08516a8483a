package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type verdictClient = adminv1connect.VerdictServiceClient

var verdictService = newService(adminv1connect.NewVerdictServiceClient)

func newPolicy(a *app) *cobra.Command {
	return withManualPage("policies", group("policy", "Manage signature and vulnerability policies",
		replaces("verdict policy apply", newPolicyApply(a)), replaces("verdict policy show", newPolicyShow(a)),
		replaces("verdict explain", newPolicyExplain(a)), replaces("verdict list", newPolicyStatus(a))))
}

func newPolicyShow(a *app) *cobra.Command {
	var project string
	cmd := &cobra.Command{
		Use: "show", Short: "Print the policy file",
		Long: "Print the policy file as it was applied, or an equivalent file if the policy was changed in the console. With -o json,\n" +
			"the output also includes the files that the policy refers to.\n\n" +
			"With --project, a comment at the end lists the registry-wide rules that also apply to the project.",
		Example: "  pontoon policy show > policy.yml\n  pontoon policy show --project team",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if project != "" {
				return a.showProjectPolicy(cmd.Context(), project)
			}
			res, err := a.registryPolicy(cmd.Context())
			if err != nil {
				return err
			}
			text, err := policyText(res.GetPolicy())
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) { fmt.Fprint(w, text) })
		},
	}
	addPolicyProjectFlag(cmd, &project)
	return cmd
}

func controlToNewline(r rune) rune {
	if unicode.IsControl(r) && r != '\n' && r != '\t' {
		return '\n' // the only other control characters that YAML allows are line breaks
	}
	return r
}

// parseImageOrPattern parses an image reference or, unless needImage is set, a repository name or pattern. The returned
// reference is a tag or a digest. If text has both, it is the digest.
func parseImageOrPattern(cmd *cobra.Command, text string, needImage bool) (repository, reference string, err error) {
	name, digest, digested := strings.Cut(text, "@")
	name, tag, tagged := strings.Cut(name, ":")
	if !tagged && !digested && !needImage {
		return name, "", nil
	}
	reference = cmp.Or(digest, tag)
	if reference == "" || digested != strings.Contains(digest, ":") || strings.Contains(tag, "/") || meta.ParseRepository(name) != nil {
		return "", "", usageErrorf(cmd, "got %.200q, expected REPOSITORY:TAG or REPOSITORY@DIGEST, without a host", text)
	}
	return name, reference, nil
}

// reportText formats untrusted text from a scan report or a certificate as plain text on one line, or "-" if it is empty.
func reportText(text string) string { return cmp.Or(meta.Line(text, 4096), "-") }
