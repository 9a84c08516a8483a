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

// Verb builds `verdict`.
func Verb(p Program) *cobra.Command {
	return p.Group("verdict", "See who signed images and what scanners found, and set onto what tags may move",
		p.list(), p.explain(), p.Group("policy", "Show and set the signers, requirements and gates", p.show(), p.apply()),
		p.exempt(), p.unexempt(), p.exemptions(), p.revoke(), p.revocations())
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
func (p Program) place(cmd *cobra.Command, text string, needed bool) (repository, reference string, err error) {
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
func plain(text string) string { return cmp.Or(meta.Line(text, 4096), "-") }
