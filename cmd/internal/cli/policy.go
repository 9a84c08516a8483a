package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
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
	return &cobra.Command{
		Use: "show", Short: "Print the policy file",
		Long: "Print the policy file as it was applied. With -o json, the output also includes the files that the policy refers\n" +
			"to.",
		Example: "  pontoon policy show > policy.yml",
		Args:    exactArgs(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd.Context(), a, verdictService, verdictClient.GetVerdictPolicy, &adminv1.GetVerdictPolicyRequest{})
			if err != nil {
				return err
			}
			return a.show(res, func(w io.Writer) {
				switch current := res.GetPolicy(); {
				case current.GetRevision() == 0:
					verb.Say(w, "signers: []\nrequire: []\ngates: []")
				case current.GetSource() == "":
					verb.Say(w, "# revision %d was set without a file: see -o json", current.GetRevision())
				default:
					fmt.Fprint(w, strings.Map(controlToNewline, strings.ReplaceAll(current.GetSource(), "\r\n", "\n")))
				}
			})
		},
	}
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
	if reference = cmp.Or(digest, tag); reference == "" || digested != strings.Contains(digest, ":") || strings.Contains(tag, "/") || meta.ParseRepository(name) != nil {
		return "", "", usageErrorf(cmd, "got %.200q, expected REPOSITORY:TAG or REPOSITORY@DIGEST, without a host", text)
	}
	return name, reference, nil
}

// reportText formats untrusted text from a scan report or a certificate as plain text on one line, or "-" if it is empty.
func reportText(text string) string { return cmp.Or(meta.Line(text, 4096), "-") }
