// Package lifecycle is the command line of what stays and what goes: history and restores, the trash, retention, quotas, pins,
// freezes, promotions, space and usage.
//
// It promises that what is removed or replaced after a question is no more than was shown with it, that an empty argument never
// means "all", and that a restore which was refused in part ends with an error.
//
// It judges no tag and no right: the node does.
package lifecycle

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Program builds these verbs. All fields are required.
type Program struct {
	verb.Frame
	// Dial finds the node.
	Dial func(context.Context) (*Client, error)
	// JSON says whether that output is asked for.
	JSON   func() bool
	Getenv func(string) string
}

// Client calls the services of one node.
type Client struct {
	adminv1connect.HistoryServiceClient
	adminv1connect.RetentionServiceClient
	adminv1connect.QuotaServiceClient
	adminv1connect.PinServiceClient
	adminv1connect.CareServiceClient
	adminv1connect.UsageServiceClient
}

// NewClient makes one that speaks binary, since plans are long. They come uncompressed: gzip costs the node more than judging does.
func NewClient(hc connect.HTTPClient, base string) *Client {
	return &Client{
		adminv1connect.NewHistoryServiceClient(hc, base),
		adminv1connect.NewRetentionServiceClient(hc, base, connect.WithAcceptCompression("gzip", nil, nil)),
		adminv1connect.NewQuotaServiceClient(hc, base), adminv1connect.NewPinServiceClient(hc, base),
		adminv1connect.NewCareServiceClient(hc, base, connect.WithAcceptCompression("gzip", nil, nil)),
		adminv1connect.NewUsageServiceClient(hc, base),
	}
}

// Verbs builds those at the top of the program.
func (p Program) Verbs() []*cobra.Command {
	return []*cobra.Command{
		p.Group("trash", "List or empty the trash of deleted and overwritten images", p.newTrashList(), p.newTrashEmpty()),
		p.Group("retention", "Manage tag retention rules and runs", p.newRetentionUpdate(), p.newRetentionShow(), p.newRetentionPlan(), p.newRetentionRun(), p.newRetentionHistory(), p.newRetentionUndo()),
		p.Group("quota", "Manage storage and tag quotas of projects", p.newQuotaUpdate(), p.newQuotaList(), p.newQuotaDelete()),
		p.newPin(), p.newFreeze(), p.newDu(), p.newUsage(), p.newPromote(),
	}
}

const (
	// pageSize is what lists ask for at once.
	pageSize = 1000
	// workTime bounds a call that removes thousands of things.
	workTime = time.Hour
)

// patient is for such calls.
func (p Program) patient() Program {
	p.CallTime = workTime
	return p
}

// call finds the node and makes one call.
func call[Req, Res any](ctx context.Context, p Program, method func(*Client, context.Context, *Req) (*Res, error), req *Req) (*Res, error) {
	c, err := p.Dial(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, p.CallTime)
	defer cancel()
	return method(c, ctx, req)
}

// follow is call for a stream. take may keep the messages.
func follow[Req, Res any](ctx context.Context, p Program, method streaming[Req, Res], req *Req, take func(*Res)) error {
	c, err := p.Dial(ctx)
	if err != nil {
		return err
	}
	open := func(ctx context.Context, req *Req) (*connect.ServerStreamForClient[Res], error) {
		return method(c, ctx, req)
	}
	return verb.Receive(ctx, open, req, func(part *Res) error {
		take(part)
		return nil
	})
}

type streaming[Req, Res any] func(*Client, context.Context, *Req) (*connect.ServerStreamForClient[Res], error)

// gather merges the messages of a stream into one, which after an error has what came until then.
func gather[Req, Res any](ctx context.Context, p Program, method streaming[Req, Res], req *Req) (*Res, error) {
	all := new(Res)
	return all, follow(ctx, p, method, req, func(part *Res) { proto.Merge(any(all).(proto.Message), any(part).(proto.Message)) })
}

// agreed shows a preview as a dry run or as a question, and says whether to go on.
func (p Program) confirmChange(cmd *cobra.Command, c verb.Consent, preview proto.Message, text func(io.Writer)) (bool, error) {
	switch {
	case c.Dry:
		return false, p.Show(preview, text)
	case c.Yes:
		return true, nil
	}
	var question strings.Builder
	text(&question)
	err := p.Confirm(cmd, question.String())
	return err == nil, err
}

// between counts arguments, and refuses an empty one, as of a variable that is not set.
func (p Program) rangeArgs(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if slices.Contains(args, "") {
			return p.Usage(cmd, "an argument is empty")
		}
		return p.Exactly(min(max(len(args), least), most))(cmd, args)
	}
}

// optional is the argument that may be left out.
func optionalArg(args []string) string { return cmp.Or(args...) }

// The forms of a reference.
const (
	formPattern = "PATTERN"
	formTag     = "REPOSITORY:TAG"
	formDigest  = "REPOSITORY@DIGEST"
)

// reference has at most one of tag and digest.
type reference struct{ repository, tag, digest string }

func (p Program) parseReference(cmd *cobra.Command, text string, forms ...string) (r reference, err error) {
	name, digest, digested := strings.Cut(text, "@")
	name, tag, tagged := strings.Cut(name, ":")
	form := ""
	switch {
	case !tagged && !digested:
		form = formPattern
	case strings.Contains(name, "*"), strings.Contains(tag, "/"), tagged && digested:
	case tag != "":
		form = formTag
	case strings.Contains(digest, ":"):
		form = formDigest
	}
	if name == "" || !slices.Contains(forms, form) {
		return r, p.Usage(cmd, "got %q, expected %s, without a host", text, strings.Join(forms, " or "))
	}
	return reference{name, tag, digest}, nil
}
