// Package verdict is the command line of what is in images and who vouches for them: the policy, lists and explanations,
// exemptions and revocations.
//
// It promises that text from reports and certificates reaches a terminal as plain text on one line, and that explain ends with 0
// only for an image that passes. It judges no image and no right: the node does.
package verdict

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type client = adminv1connect.VerdictServiceClient

// Program builds these verbs. All fields are required.
type Program struct {
	verb.Frame
	Dial func(context.Context) (adminv1connect.VerdictServiceClient, error)
	// Unmet and Pending end an explanation, which has said why.
	Unmet, Pending error
}

// Commands builds the commands policy, signature and vulnerability.
func Commands(p Program) []*cobra.Command {
	commands := []*cobra.Command{
		p.Group("policy", "Manage signature and vulnerability policies",
			verb.Replaces("verdict policy apply", p.newPolicyApply()), verb.Replaces("verdict policy show", p.newPolicyShow()),
			verb.Replaces("verdict explain", p.newPolicyExplain()), verb.Replaces("verdict list", p.newPolicyStatus())),
		p.Group("signature", "List image signatures and revoke them", p.newSignatureList(),
			p.Group("revocation", "Revoke signatures and signing keys", verb.Replaces("verdict revoke", p.newRevocationCreate()),
				verb.Replaces("verdict revocations", p.newRevocationList()), verb.Replaces("verdict revoke --lift", p.newRevocationDelete()))),
		p.Group("vulnerability", "List vulnerabilities (CVEs) and manage exemptions", p.newVulnerabilityList(),
			p.Group("exemption", "Exempt vulnerabilities from policies for a limited time", verb.Replaces("verdict exempt", p.newExemptionCreate()),
				verb.Replaces("verdict exemptions", p.newExemptionList()), verb.Replaces("verdict unexempt", p.newExemptionDelete()))),
	}
	for i, page := range []string{"policies", "image-signing", "vulnerability-scanning"} {
		commands[i].Long = commands[i].Short + ".\n\nManual: deploy/docs/admin/" + page + ".md"
	}
	return commands
}

// Verb builds the hidden command `verdict`, which has the commands of Commands under their old names.
func Verb(p Program) *cobra.Command {
	cmd := p.Group("verdict", "Old name of the commands policy, signature and vulnerability",
		renamed("list", p.newPolicyStatus()), p.newPolicyExplain(), p.Group("policy", "Show and apply the policy", p.newPolicyShow(), p.newPolicyApply()),
		renamed("exempt", p.newExemptionCreate()), renamed("unexempt", p.newExemptionDelete()), renamed("exemptions", p.newExemptionList()),
		p.newVerdictRevoke(), renamed("revocations", p.newRevocationList()))
	cmd.Hidden = true
	return cmd
}

func renamed(name string, cmd *cobra.Command) *cobra.Command {
	cmd.Use = name + strings.TrimPrefix(cmd.Use, cmd.Name())
	return cmd
}

// call finds the node and makes one call.
func call[Req, Res any](ctx context.Context, p Program, method func(client, context.Context, *Req) (*Res, error), req *Req) (*Res, error) {
	c, err := p.Dial(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, p.CallTime)
	defer cancel()
	return method(c, ctx, req)
}

// between counts arguments, and refuses an empty one, as of a variable that is not set.
func (p Program) between(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if slices.Contains(args, "") {
			return p.Usage(cmd, "an argument is empty")
		}
		return p.Exactly(min(max(len(args), least), most))(cmd, args)
	}
}

// place reads an image, or unless one is needed a name or a pattern. reference is a tag or a digest; of both, the digest.
func (p Program) parseImageOrPattern(cmd *cobra.Command, text string, needed bool) (repository, reference string, err error) {
	name, digest, digested := strings.Cut(text, "@")
	name, tag, tagged := strings.Cut(name, ":")
	if !tagged && !digested && !needed {
		return name, "", nil
	}
	if reference = cmp.Or(digest, tag); reference == "" || digested != strings.Contains(digest, ":") || strings.Contains(tag, "/") || meta.ParseRepository(name) != nil {
		return "", "", p.Usage(cmd, "got %.200q, expected REPOSITORY:TAG or REPOSITORY@DIGEST, without a host", text)
	}
	return name, reference, nil
}

// plain is a text of others, as a cell or a part of a line.
func reportText(text string) string { return cmp.Or(meta.Line(text, 4096), "-") }
