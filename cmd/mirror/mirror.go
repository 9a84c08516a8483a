// Package mirror has the verbs of `pontoon mirror`. They judge nothing: the node does.
package mirror

import (
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

type client = adminv1connect.MirrorServiceClient

// Program is what the verbs share with all others. All fields are required.
type Program struct {
	verb.Frame
	Dial func(context.Context) (adminv1connect.MirrorServiceClient, error)
}

// Verb builds the group.
func Verb(p Program) *cobra.Command {
	return p.Group("mirror", "Replicate images to and from other registries", p.newMirrorCreate(), p.newMirrorList(), p.newMirrorShow(), p.newMirrorRun(), p.newMirrorVerify(),
		p.newMirrorPauseOrResume("pause", "Pause a mirror; its events are queued", metav1.Steering_STEERING_PAUSE),
		p.newMirrorPauseOrResume("resume", "Resume a paused mirror from where it stopped", metav1.Steering_STEERING_RESUME),
		p.newMirrorClearFailures(), p.newMirrorDelete())
}

func call[Req, Res any](cmd *cobra.Command, p Program, method func(client, context.Context, *Req) (*Res, error), req *Req) (*Res, error) {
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

// named takes one name. An empty one, as of a variable that is not set, would mean all mirrors.
func (p Program) nameArg(cmd *cobra.Command, args []string) error {
	if len(args) == 1 && args[0] == "" {
		return p.Usage(cmd, "NAME is empty")
	}
	return p.Exactly(1)(cmd, args)
}

func (p Program) controlMirror(cmd *cobra.Command, name string, how metav1.Steering) (*adminv1.SteerMirrorResponse, error) {
	return call(cmd, p, client.SteerMirror, &adminv1.SteerMirrorRequest{Name: name, Steering: how})
}

func (p Program) newMirrorPauseOrResume(word, short string, how metav1.Steering) *cobra.Command {
	return &cobra.Command{
		Use: word + " NAME", Short: short, Example: "  pontoon mirror " + word + " team/dr", Args: p.nameArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			res, err := p.controlMirror(cmd, args[0], how)
			if err != nil {
				return err
			}
			if how == metav1.Steering_STEERING_RESUME {
				if err := p.checkMirrorActive(cmd, args[0]); err != nil {
					return err
				}
			}
			return p.say(res, "%sd mirror %s", word, args[0])
		},
	}
}

// copies says why a mirror that was resumed still copies nothing: the cluster was restored, or its maker has lost their rights.
func (p Program) checkMirrorActive(cmd *cobra.Command, name string) error {
	res, err := call(cmd, p, client.ListMirrors, &adminv1.ListMirrorsRequest{Name: name})
	for _, m := range res.GetMirrors() {
		if state := m.GetState(); state == "paused" || state == "stopped" {
			return fmt.Errorf("mirror %s itself is no longer paused, but it is still %s: %s", name, state, m.GetReason())
		}
	}
	return err
}

// agreed shows a mirror, and says whether to go on.
func (p Program) confirmMirrorChange(cmd *cobra.Command, consent verb.Consent, name, what string) (bool, error) {
	res, err := call(cmd, p, client.ListMirrors, &adminv1.ListMirrorsRequest{Name: name})
	if err != nil || consent.Yes && !consent.Dry {
		return err == nil, err
	}
	var preview strings.Builder
	if p.writeMirrors(&preview, res); consent.Dry {
		return false, p.say(res, "%swould %s", &preview, what)
	}
	err = p.Confirm(cmd, preview.String()+"would "+what+"\n")
	return err == nil, err
}

func (p Program) newMirrorClearFailures() *cobra.Command {
	var consent verb.Consent
	cmd := &cobra.Command{
		Use: "clear-failures NAME", Aliases: []string{"forget"}, Short: "Stop retrying the failed tags and deletions of a mirror",
		Long:    "Stop retrying the failed tags and deletions of a mirror. The next run tries the tags again if they still exist.",
		Example: "  pontoon mirror clear-failures team/dr", Args: p.nameArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if yes, err := p.confirmMirrorChange(cmd, consent, args[0], "clear the failures of this mirror"); !yes {
				return err
			}
			res, err := p.controlMirror(cmd, args[0], metav1.Steering_STEERING_FORGET)
			if err != nil {
				return err
			}
			return p.say(res, "cleared %s", verb.Count(res.GetForgotten(), "failure"))
		},
	}
	consent.Flags(cmd)
	return cmd
}

func (p Program) newMirrorDelete() *cobra.Command {
	var consent verb.Consent
	cmd := &cobra.Command{
		Use: "delete NAME", Aliases: []string{"remove"}, Short: "Delete a mirror, keeping the images in both registries",
		Example: "  pontoon mirror delete team/dr", Args: p.nameArg,
		RunE: func(cmd *cobra.Command, args []string) error {
			if yes, err := p.confirmMirrorChange(cmd, consent, args[0], "remove this mirror; the images are kept in both registries"); !yes {
				return err
			}
			res, err := call(cmd, p, client.RemoveMirror, &adminv1.RemoveMirrorRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return p.say(res, "removed mirror %s", args[0])
		},
	}
	consent.Flags(cmd)
	return cmd
}
