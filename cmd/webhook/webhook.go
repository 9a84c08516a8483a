// Package webhook has the verbs of `pontoon webhook`. They judge nothing: the node does.
package webhook

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type client = adminv1connect.WebhookServiceClient

// Program is what the verbs share with all others. All fields are required.
type Program struct {
	verb.Frame
	Dial func(context.Context) (adminv1connect.WebhookServiceClient, error)
}

// Verb builds the group.
func Verb(p Program) *cobra.Command {
	return p.Group("webhook", "Manage webhooks for push, pull and delete events", p.newWebhookCreate(), p.newWebhookList(), p.newWebhookShow(), p.newWebhookDelete(), p.newWebhookTest(), p.newWebhookResend())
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

func (p Program) newWebhookShow() *cobra.Command {
	return verb.Replaces("webhook list NAME", &cobra.Command{
		Use: "show NAME", Short: "Show a webhook with its dead-lettered events", Example: "  pontoon webhook show team/flux",
		Args: func(cmd *cobra.Command, args []string) error {
			if slices.Contains(args, "") {
				return p.Usage(cmd, "NAME is empty")
			}
			return p.Exactly(1)(cmd, args)
		},
		RunE: p.newWebhookList().RunE,
	})
}

// list builds the list command. As released, it also accepts a name, and then does the same as show.
func (p Program) newWebhookList() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List your webhooks with their state and lag",
		Example: "  pontoon webhook list",
		Args:    func(cmd *cobra.Command, args []string) error { return p.Exactly(min(len(args), 1))(cmd, args) },
		RunE: func(cmd *cobra.Command, args []string) error {
			res, err := call(cmd, p, client.ListWebhooks, &adminv1.ListWebhooksRequest{Name: cmp.Or(args...)})
			if err != nil {
				return err
			}
			return p.Show(res, func(w io.Writer) { p.writeWebhooks(w, res) })
		},
	}
}

func (p Program) writeWebhooks(w io.Writer, list *adminv1.ListWebhooksResponse) {
	var rows, events [][]string
	var warnings []string
	for _, h := range list.GetWebhooks() {
		rows = append(rows, []string{
			h.GetName(), h.GetRepositories(), verb.Cell(h.GetActions()...), h.GetFormat(), verb.Cell(h.GetReceiver()), verb.Cell(h.GetMaker()),
			h.GetState(), h.GetLag().AsDuration().Round(time.Second).String(), fmt.Sprint(h.GetSetAside()), p.When(h.GetDelivered()),
		})
		if h.GetReason() != "" {
			warnings = append(warnings, h.GetName()+": "+h.GetReason())
		}
		for _, e := range h.GetEvents() {
			why := e.GetReason()
			if e.GetAgain() {
				why += "; waiting to be resent"
			}
			events = append(events, []string{e.GetId(), p.When(e.GetTime()), e.GetAction(), e.GetRepository(), verb.Cell(e.GetTag()), why})
		}
	}
	p.Columns(w, "NAME\tREPOSITORIES\tACTIONS\tFORMAT\tRECEIVER\tCREATOR\tSTATE\tLAG\tDEAD-LETTERED\tDELIVERED", rows)
	if verb.Warn(w, warnings); len(events) > 0 {
		verb.Say(w, "")
		p.Columns(w, "DEAD-LETTERED\tTIME\tACTION\tREPOSITORY\tTAG\tWHY", events)
	}
}

// agreed shows a webhook, with the events of these ids or with all, and says whether to go on.
func (p Program) confirmWebhookChange(cmd *cobra.Command, consent verb.Consent, name string, ids []string, what string) (bool, error) {
	if name == "" {
		return false, p.Usage(cmd, "NAME is empty")
	}
	res, err := call(cmd, p, client.ListWebhooks, &adminv1.ListWebhooksRequest{Name: name})
	if err != nil || consent.Yes && !consent.Dry {
		return err == nil, err
	}
	for _, h := range res.GetWebhooks() {
		h.Events = slices.DeleteFunc(h.Events, func(e *adminv1.SetAsideEvent) bool { return len(ids) > 0 && !slices.Contains(ids, e.GetId()) })
	}
	var preview strings.Builder
	if p.writeWebhooks(&preview, res); consent.Dry {
		return false, p.say(res, "%swould %s", &preview, what)
	}
	err = p.Confirm(cmd, preview.String()+"would "+what+"\n")
	return err == nil, err
}

func (p Program) newWebhookDelete() *cobra.Command {
	var consent verb.Consent
	cmd := &cobra.Command{
		Use: "delete NAME", Aliases: []string{"remove"}, Short: "Delete a webhook and its undelivered events",
		Example: "  pontoon webhook delete team/flux", Args: p.Exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if yes, err := p.confirmWebhookChange(cmd, consent, args[0], nil, "remove this webhook and its undelivered events"); !yes {
				return err
			}
			res, err := call(cmd, p, client.RemoveWebhook, &adminv1.RemoveWebhookRequest{Name: args[0]})
			if err != nil {
				return err
			}
			if strings.HasPrefix(args[0], "config:") {
				return p.say(res, "removed webhook %s; it is created again if a node's configuration still contains it", args[0])
			}
			return p.say(res, "removed webhook %s", args[0])
		},
	}
	consent.Flags(cmd)
	return cmd
}

func (p Program) newWebhookTest() *cobra.Command {
	return &cobra.Command{
		Use: "test NAME", Short: "Send a test request, which refers to no image; the exit code is 1 if it fails",
		Example: "  pontoon webhook test team/flux", Args: p.Exactly(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			res, err := call(cmd, p, client.TestWebhook, &adminv1.TestWebhookRequest{Name: args[0]})
			if err != nil {
				return err
			}
			if err := p.say(res, "%s: %s", args[0], res.GetOutcome()); err != nil || res.GetAccepted() {
				return err
			}
			return errors.New("the receiver did not accept the test request")
		},
	}
}

func (p Program) newWebhookResend() *cobra.Command {
	var consent verb.Consent
	req := &adminv1.ResendEventsRequest{}
	cmd := &cobra.Command{
		Use: "resend NAME [ID]...", Short: "Resend or drop the dead-lettered events of a webhook",
		Long:    "Resend or drop the dead-lettered events of a webhook. A resent event stays dead-lettered until the receiver accepts it.",
		Example: "  pontoon webhook resend team/flux\n  pontoon webhook resend team/flux 4711.2 --drop",
		Args:    func(cmd *cobra.Command, args []string) error { return p.Exactly(max(len(args), 1))(cmd, args) },
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Name, req.Ids, consent.Yes = args[0], args[1:], consent.Yes || !req.GetDrop()
			what, done := "send these events again", "events to be sent again"
			if req.GetDrop() {
				what, done = "drop these events", "events dropped"
			}
			if yes, err := p.confirmWebhookChange(cmd, consent, args[0], args[1:], what); !yes {
				return err
			}
			res, err := call(cmd, p, client.ResendEvents, req)
			if err != nil {
				return err
			}
			if !req.GetDrop() && res.GetEvents() > 0 {
				return p.say(res, "%s: %d; delivered events disappear from `pontoon webhook show %s` within a minute", done, res.GetEvents(), args[0])
			}
			return p.say(res, "%s: %d", done, res.GetEvents())
		},
	}
	cmd.Flags().BoolVar(&req.Drop, "drop", false, "drop the events instead of resending them")
	consent.Flags(cmd)
	return cmd
}
