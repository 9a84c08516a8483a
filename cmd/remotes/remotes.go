// Package remotes has the verbs of `pontoon remote`, and `pontoon cluster resume`. They judge nothing: the node does.
package remotes

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

// Client calls a node.
type Client struct {
	adminv1connect.RemoteServiceClient
	adminv1connect.ResumeServiceClient
}

// NewClient calls nobody yet.
func NewClient(hc connect.HTTPClient, base string) *Client {
	return &Client{adminv1connect.NewRemoteServiceClient(hc, base), adminv1connect.NewResumeServiceClient(hc, base)}
}

// Program is what the verbs share with all others. All fields are required.
type Program struct {
	verb.Frame
	Dial func(context.Context) (*Client, error)
}

// Verb builds the group.
func (p Program) Verb() *cobra.Command {
	return p.Group("remote", "Manage remote registries for replication and pull-through caches", p.newRemoteCreate(), p.newRemoteUpdate(), p.newRemoteList(), p.newRemoteCheck(), p.newRemoteDelete())
}

func call[Req, Res any](cmd *cobra.Command, p Program, method func(*Client, context.Context, *Req) (*Res, error), req *Req) (*Res, error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), p.CallTime)
	defer cancel()
	c, err := p.Dial(ctx)
	if err != nil {
		return nil, err
	}
	return method(c, ctx, req)
}

func (p Program) say(res proto.Message, format string, args ...any) error {
	return p.Show(res, func(w io.Writer) { verb.Say(w, format, args...) })
}

// named counts the arguments, of which the first is a name. Names go into the audit trail, and a URL may hold a password.
func (p Program) remoteArgs(least, most int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 && strings.ContainsAny(args[0], ":@") {
			return p.Usage(cmd, "expected the name of the remote first")
		}
		return p.Exactly(min(max(len(args), least), most))(cmd, args)
	}
}

func (p Program) newRemoteList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List your remote registries and the shared ones", Example: "  pontoon remote list", Args: p.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := call(cmd, p, (*Client).ListRemotes, &adminv1.ListRemotesRequest{})
			if err != nil {
				return err
			}
			return p.Show(res, func(w io.Writer) { p.writeRemotes(w, res.GetRemotes()) })
		},
	}
}

func (p Program) writeRemotes(w io.Writer, all []*adminv1.Remote) {
	var rows [][]string
	var warnings []string
	for _, r := range all {
		var limits []string
		if n := r.GetRequestsPerSecond(); n > 0 {
			limits = append(limits, fmt.Sprintf("%v requests/s", n))
		}
		if n := r.GetBytesPerSecond(); n > 0 {
			limits = append(limits, units.Bytes(n)+"/s")
		}
		shared := "no"
		if r.GetShared() {
			shared = "yes"
		}
		rows = append(rows, []string{r.GetName(), r.GetUrl(), verb.Cell(r.GetUser()), shared, verb.Cell(limits...), verb.Cell(r.GetUsedBy()...), p.When(r.GetChanged())})
		if r.GetProblem() != "" {
			warnings = append(warnings, r.GetProblem())
		}
	}
	p.Columns(w, "NAME\tURL\tUSER\tSHARED\tLIMITS\tUSED BY\tCHANGED", rows)
	verb.Warn(w, warnings)
}

func (p Program) newRemoteCheck() *cobra.Command {
	return &cobra.Command{
		Use: "check NAME [REPOSITORY[:TAG]]", Short: "Test the connection to a remote registry, or look up an image there",
		Long: "Log in to a remote registry, or look up an image there. The exit code is 1 on failure.\n" +
			"Docker Hub reports the remaining pulls, and does not count this check.",
		Example: "  pontoon remote check hub\n  pontoon remote check hub alpine:3", Args: p.remoteArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.CheckRemoteRequest{Name: args[0], Image: strings.Join(args[1:], "")}
			res, err := call(cmd, p, (*Client).CheckRemote, req)
			if err != nil {
				return err
			}
			if err := p.Show(res, func(w io.Writer) { writeRemoteCheck(w, req, res) }); err != nil || res.GetProblem() == "" {
				return err
			}
			return errors.New(res.GetProblem())
		},
	}
}

func writeRemoteCheck(w io.Writer, req *adminv1.CheckRemoteRequest, res *adminv1.CheckRemoteResponse) {
	switch {
	case res.GetDigest() != "":
		verb.Say(w, "%s has %s as %s", req.GetName(), req.GetImage(), res.GetDigest())
	case res.GetProblem() == "":
		verb.Say(w, "%s is reachable and accepts this cluster's requests", req.GetName())
	}
	if res.GetPullLimit() > 0 {
		verb.Say(w, "%d of %d pulls in %s are left", res.GetPullsRemaining(), res.GetPullLimit(), units.Duration(int64(res.GetPullWindow().AsDuration())))
	}
}

func (p Program) newRemoteDelete() *cobra.Command {
	var consent verb.Consent
	cmd := &cobra.Command{
		Use: "delete NAME", Aliases: []string{"remove"}, Short: "Delete a remote registry that no proxy or mirror uses, with its password",
		Example: "  pontoon remote delete team/ghcr", Args: p.remoteArgs(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := call(cmd, p, (*Client).ListRemotes, &adminv1.ListRemotesRequest{})
			if err != nil {
				return err
			}
			// Of one that is not there nothing is asked: the node refuses it.
			all.Remotes = slices.DeleteFunc(all.Remotes, func(r *adminv1.Remote) bool { return r.GetName() != args[0] })
			var preview strings.Builder
			p.writeRemotes(&preview, all.GetRemotes())
			switch removable := len(all.GetRemotes()) == 1 && len(all.GetRemotes()[0].GetUsedBy()) == 0; {
			case consent.Dry && removable:
				return p.say(all, "%swould remove this remote", &preview)
			case consent.Dry:
				return p.say(all, "%swould remove nothing: %s is in use, or does not exist", &preview, args[0])
			case !consent.Yes && len(all.GetRemotes()) == 1:
				if err := p.Confirm(cmd, preview.String()+"would remove this remote\n"); err != nil {
					return err
				}
			}
			res, err := call(cmd, p, (*Client).RemoveRemote, &adminv1.RemoveRemoteRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return p.say(res, "removed remote %s", args[0])
		},
	}
	consent.Flags(cmd)
	return cmd
}
