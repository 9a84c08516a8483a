package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	"github.com/pontoon-registry/pontoon/proto/option"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	"github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1/adminv1connect"
)

type webhookClient = adminv1connect.WebhookServiceClient

var webhookService = newService(adminv1connect.NewWebhookServiceClient)

// webhookTestTimeout exceeds the longest timeout that a webhook can have.
const webhookTestTimeout = 6 * time.Minute

func newWebhook(a *app) *cobra.Command {
	return withProjectNames(group("webhook", "Manage webhooks for push, pull and delete events",
		newWebhookCreate(a),
		newWebhookList(a),
		newWebhookShow(a),
		newWebhookUpdate(a),
		newWebhookDelete(a),
		newWebhookTest(a),
		newWebhookResend(a),
	))
}

func newWebhookShow(a *app) *cobra.Command {
	return replaces("webhook list NAME", &cobra.Command{
		Use:     "show NAME",
		Short:   "Show a webhook with its recent deliveries and dead-lettered events",
		Example: "  pontoon webhook show team/flux",
		Args: func(cmd *cobra.Command, args []string) error {
			if slices.Contains(args, "") {
				return usageErrorf(cmd, "NAME is empty")
			}
			return exactArgs(1)(cmd, args)
		},
		RunE: newWebhookList(a).RunE,
	})
}

// newWebhookList returns `webhook list`. For compatibility it also accepts a name, and then does the same as `webhook
// show`.
func newWebhookList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List your webhooks with their state and lag",
		Example: "  pontoon webhook list",
		Args:    func(cmd *cobra.Command, args []string) error { return exactArgs(min(len(args), 1))(cmd, args) },
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.ListWebhooksRequest{Name: cmp.Or(args...), Project: projectFlag(cmd)}
			res, err := call(cmd.Context(), a, webhookService, webhookClient.ListWebhooks, req)
			if err != nil {
				return err
			}
			res.Webhooks = inProject(req.GetProject(), res.GetWebhooks())
			return a.show(res, func(w io.Writer) {
				a.writeWebhooks(w, res)
				a.writeDeliveries(w, res)
			})
		},
	}
}

func (a *app) writeWebhooks(w io.Writer, list *adminv1.ListWebhooksResponse) {
	var rows, events [][]string
	var warnings []string
	for _, h := range list.GetWebhooks() {
		rows = append(rows, []string{
			h.GetName(),
			h.GetRepositories(),
			verb.Cell(h.GetActions()...),
			h.GetFormat(),
			verb.Cell(h.GetReceiver()),
			verb.Cell(h.GetMaker()),
			h.GetState(),
			h.GetLag().AsDuration().Round(time.Second).String(),
			fmt.Sprint(h.GetSetAside()),
			a.formatTime(h.GetDelivered()),
			verb.Cell(formatOptionFlags(option.Webhook(h.GetOptions()))),
		})
		if h.GetReason() != "" {
			warnings = append(warnings, h.GetName()+": "+h.GetReason())
		}
		for _, e := range h.GetEvents() {
			reason := e.GetReason()
			if e.GetAgain() {
				reason += "; waiting to be resent"
			}
			events = append(events, []string{
				e.GetId(),
				a.formatTime(e.GetTime()),
				e.GetAction(),
				e.GetRepository(),
				verb.Cell(e.GetTag()),
				reason,
			})
		}
	}
	a.writeTable(w, "NAME\tREPOSITORIES\tACTIONS\tFORMAT\tRECEIVER\tCREATOR\tSTATE\tLAG\tDEAD-LETTERED\tDELIVERED\tOPTIONS", rows)
	verb.Warn(w, warnings)
	if len(events) > 0 {
		verb.Say(w, "")
		a.writeTable(w, "DEAD-LETTERED\tTIME\tACTION\tREPOSITORY\tTAG\tWHY", events)
	}
}

func (a *app) writeDeliveries(w io.Writer, list *adminv1.ListWebhooksResponse) {
	var rows [][]string
	for _, h := range list.GetWebhooks() {
		for _, d := range h.GetDeliveries() {
			rows = append(rows, []string{
				d.GetId(),
				a.formatTime(d.GetTime()),
				d.GetAction(),
				d.GetRepository(),
				verb.Cell(d.GetTag()),
				d.GetOutcome(),
			})
		}
	}
	if len(rows) > 0 {
		verb.Say(w, "")
		a.writeTable(w, "SENT\tTIME\tACTION\tREPOSITORY\tTAG\tRESULT", rows)
	}
}

// confirmWebhookChange previews a change to a webhook and reports whether to apply it. The preview lists the events with
// the given IDs, or all events if there are none.
func (a *app) confirmWebhookChange(cmd *cobra.Command, consent verb.Consent, name string, ids []string, change string) (bool, error) {
	if name == "" {
		return false, usageErrorf(cmd, "NAME is empty")
	}
	res, err := call(cmd.Context(), a, webhookService, webhookClient.ListWebhooks, &adminv1.ListWebhooksRequest{Name: name})
	if err != nil {
		return false, err
	}
	for _, h := range res.GetWebhooks() {
		h.Events = slices.DeleteFunc(h.Events, func(e *adminv1.SetAsideEvent) bool {
			return len(ids) > 0 && !slices.Contains(ids, e.GetId())
		})
	}
	return a.confirmChange(cmd, consent, res, func(w io.Writer) {
		a.writeWebhooks(w, res)
		verb.Say(w, "would %s", change)
	})
}

func newWebhookDelete(a *app) *cobra.Command {
	var consent verb.Consent
	cmd := &cobra.Command{
		Use: "delete NAME", Aliases: []string{"remove"}, Short: "Delete a webhook and its undelivered events",
		Example: "  pontoon webhook delete team/flux", Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if yes, err := a.confirmWebhookChange(cmd, consent, args[0], nil, "remove this webhook and its undelivered events"); !yes {
				return err
			}
			res, err := call(cmd.Context(), a, webhookService, webhookClient.RemoveWebhook, &adminv1.RemoveWebhookRequest{Name: args[0]})
			if err != nil {
				return err
			}
			if strings.HasPrefix(args[0], "config:") {
				return a.showf(res, "removed webhook %s; it is created again if a node's configuration still contains it", args[0])
			}
			return a.showf(res, "removed webhook %s", args[0])
		},
	}
	consent.Flags(cmd)
	return cmd
}

func newWebhookTest(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "test NAME", Short: "Send a test request, which refers to no image; the exit code is 1 if it fails",
		Example: "  pontoon webhook test team/flux", Args: exactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &adminv1.TestWebhookRequest{Name: args[0]}
			res, err := call(cmd.Context(), a, webhookService.withTimeout(webhookTestTimeout), webhookClient.TestWebhook, req)
			if err != nil {
				return err
			}
			if err := a.showf(res, "%s: %s", args[0], res.GetOutcome()); err != nil || res.GetAccepted() {
				return err
			}
			return errors.New("the receiver did not accept the test request")
		},
	}
}

func newWebhookResend(a *app) *cobra.Command {
	var consent verb.Consent
	req := &adminv1.ResendEventsRequest{}
	cmd := &cobra.Command{
		Use: "resend NAME [ID]...", Short: "Resend or drop the dead-lettered events of a webhook",
		Long:    "Resend or drop the dead-lettered events of a webhook. A resent event stays dead-lettered until the receiver accepts it.",
		Example: "  pontoon webhook resend team/flux\n  pontoon webhook resend team/flux 4711.2 --drop",
		Args:    func(cmd *cobra.Command, args []string) error { return exactArgs(max(len(args), 1))(cmd, args) },
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Name, req.Ids, consent.Yes = args[0], args[1:], consent.Yes || !req.GetDrop()
			change, result := "send these events again", "events to be sent again"
			if req.GetDrop() {
				change, result = "drop these events", "events dropped"
			}
			if yes, err := a.confirmWebhookChange(cmd, consent, args[0], args[1:], change); !yes {
				return err
			}
			res, err := call(cmd.Context(), a, webhookService, webhookClient.ResendEvents, req)
			if err != nil {
				return err
			}
			if !req.GetDrop() && res.GetEvents() > 0 {
				return a.showf(res, "%s: %d; delivered events disappear from `pontoon webhook show %s` within a minute",
					result, res.GetEvents(), args[0])
			}
			return a.showf(res, "%s: %d", result, res.GetEvents())
		},
	}
	cmd.Flags().BoolVar(&req.Drop, "drop", false, "drop the events instead of resending them")
	consent.Flags(cmd)
	return cmd
}
