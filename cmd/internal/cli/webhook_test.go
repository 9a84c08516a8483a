package cli

import (
	"context"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"github.com/pontoon-registry/pontoon/cmd/remote"
	"github.com/pontoon-registry/pontoon/proto/option"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// acceptingNode accepts every webhook request.
type acceptingNode struct{ webhookClient }

func (acceptingNode) CreateWebhook(context.Context, *adminv1.CreateWebhookRequest) (*adminv1.CreateWebhookResponse, error) {
	return &adminv1.CreateWebhookResponse{}, nil
}

func (acceptingNode) ListWebhooks(context.Context, *adminv1.ListWebhooksRequest) (*adminv1.ListWebhooksResponse, error) {
	return &adminv1.ListWebhooksResponse{}, nil
}

func (acceptingNode) ResendEvents(context.Context, *adminv1.ResendEventsRequest) (*adminv1.ResendEventsResponse, error) {
	return &adminv1.ResendEventsResponse{Events: 1}, nil
}

func TestWebhookCommandsSuggestNextStep(t *testing.T) {
	for _, c := range []struct {
		line, words string
		want        bool
	}{
		{"create team/w URL --repositories team", "team/**", true},
		{"create team/w URL --repositories team/app", "warning", false},
		{"create w URL", "warning", false},
		{"resend team/w", "pontoon webhook show team/w", true},
		{"resend team/w --drop --yes", "pontoon webhook show", false},
	} {
		var out strings.Builder
		a := newTestApp(&out)
		useConnection(a, connection{client: acceptingNode{}})
		if err := a.execute(t.Context(), strings.Fields("webhook "+c.line)); err != nil || strings.Contains(out.String(), c.words) != c.want {
			t.Errorf("%s: %s%v", c.line, &out, err)
		}
	}
}

// earlierNode ignores the options of a webhook, and records which webhook is deleted.
type earlierNode struct {
	acceptingNode
	removed *string
}

// CreateWebhook returns the error of remote.CheckNodeVersion for a request that a load balancer sent to an earlier release.
func (earlierNode) CreateWebhook(context.Context, *adminv1.CreateWebhookRequest) (*adminv1.CreateWebhookResponse, error) {
	return nil, connect.NewError(connect.CodeFailedPrecondition, remote.ErrOptionIgnored)
}

func (n earlierNode) RemoveWebhook(_ context.Context, req *adminv1.RemoveWebhookRequest) (*adminv1.RemoveWebhookResponse, error) {
	*n.removed = req.GetName()
	return &adminv1.RemoveWebhookResponse{}, nil
}

func TestWebhookIsNotCreatedWithoutItsOptions(t *testing.T) {
	var out strings.Builder
	a, node := newTestApp(&out), earlierNode{removed: new(string)}
	useConnection(a, connection{client: node})
	if err := a.execute(t.Context(), strings.Fields("webhook create team/w URL --tag v*")); err == nil || *node.removed != "team/w" {
		t.Errorf("got %v, and %q was deleted: %s", err, *node.removed, &out)
	}
}

// recordingNode lists the options of the last request, and records the fields of an update.
type recordingNode struct {
	acceptingNode
	options *adminv1.WebhookOptions
	fields  []string
}

func (n *recordingNode) CreateWebhook(_ context.Context, req *adminv1.CreateWebhookRequest) (*adminv1.CreateWebhookResponse, error) {
	n.options = req.GetOptions()
	return &adminv1.CreateWebhookResponse{}, nil
}

func (n *recordingNode) UpdateWebhook(_ context.Context, req *adminv1.UpdateWebhookRequest) (*adminv1.UpdateWebhookResponse, error) {
	n.options, n.fields = req.GetOptions(), req.GetFields()
	return &adminv1.UpdateWebhookResponse{}, nil
}

func (n *recordingNode) ListWebhooks(context.Context, *adminv1.ListWebhooksRequest) (*adminv1.ListWebhooksResponse, error) {
	return &adminv1.ListWebhooksResponse{Webhooks: []*adminv1.Webhook{{Name: "team/w", Options: n.options}}}, nil
}

func TestEveryWebhookOptionHasAFlag(t *testing.T) {
	node := &recordingNode{}
	run := func(line string) string {
		var out strings.Builder
		a := newTestApp(&out)
		useConnection(a, connection{client: node})
		if err := a.execute(t.Context(), strings.Fields("webhook "+line)); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
		return out.String()
	}
	for _, o := range option.Webhook(&adminv1.WebhookOptions{}) {
		flag := "--" + o.Flag
		if o.Bool == nil {
			flag += "=7s"
		}
		for _, command := range []string{"create team/w URL ", "update team/w "} {
			run(command + flag)
			if list := run("list"); !strings.HasSuffix(list, "  "+flag+"\n") {
				t.Errorf("after %s%s, the list is\n%s", command, flag, list)
			}
		}
		if got := strings.Join(node.fields, " "); got != o.Name {
			t.Errorf("%s updates %q, expected %s", flag, got, o.Name)
		}
	}
}
