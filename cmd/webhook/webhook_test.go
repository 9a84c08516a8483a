package webhook

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cmd/verb"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// willing is a node that agrees.
type willing struct{ client }

func (willing) CreateWebhook(context.Context, *adminv1.CreateWebhookRequest) (*adminv1.CreateWebhookResponse, error) {
	return &adminv1.CreateWebhookResponse{}, nil
}

func (willing) ListWebhooks(context.Context, *adminv1.ListWebhooksRequest) (*adminv1.ListWebhooksResponse, error) {
	return &adminv1.ListWebhooksResponse{}, nil
}

func (willing) ResendEvents(context.Context, *adminv1.ResendEventsRequest) (*adminv1.ResendEventsResponse, error) {
	return &adminv1.ResendEventsResponse{Events: 1}, nil
}

func TestTheVerbsSayWhatToDoNext(t *testing.T) {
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
		p := Program{Dial: func(context.Context) (client, error) { return willing{}, nil }, Frame: verb.Frame{
			Exactly: cobra.ExactArgs, Show: func(_ proto.Message, text func(io.Writer)) error { text(&out); return nil },
		}}
		root := &cobra.Command{}
		root.AddCommand(p.newWebhookCreate(), p.newWebhookResend())
		root.SetErr(&out)
		root.SetArgs(strings.Fields(c.line))
		if err := root.Execute(); err != nil || strings.Contains(out.String(), c.words) != c.want {
			t.Errorf("%s: %s%v", c.line, &out, err)
		}
	}
}
