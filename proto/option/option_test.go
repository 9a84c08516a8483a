package option

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/proto"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestAllMessagesHaveTheSameOptions(t *testing.T) {
	for m, others := range map[proto.Message][]string{
		&metav1.WebhookOptions{}: nil,
		&adminv1.WebhookSpec{}:   {"repositories", "actions", "format", "url", "secret", "headers"},
	} {
		var got []string
		fields := m.ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			got = append(got, fields.Get(i).TextName())
		}
		if want := append(others, WebhookNames()...); !slices.Equal(got, want) {
			t.Errorf("%s has the fields %v, expected %v", proto.MessageName(m), got, want)
		}
	}
}

func TestEveryOptionIsDescribed(t *testing.T) {
	for _, o := range Webhook(&adminv1.WebhookOptions{}) {
		switch d := o.Description; {
		case d.GetHelp() == "":
			t.Errorf("%s has no help", o.Name)
		case d.GetTagPatterns() && o.List == nil:
			t.Errorf("%s: only a list can have tag_patterns", o.Name)
		case o.Duration != nil && (d.GetMin() == nil || d.GetMax() == nil):
			t.Errorf("%s: a duration needs min and max", o.Name)
		case o.Duration == nil && (d.GetMin() != nil || d.GetMax() != nil || d.GetDefault() != nil):
			t.Errorf("%s: only a duration can have min, max and default", o.Name)
		}
	}
}

func TestEveryOptionIsCopiedAndCleared(t *testing.T) {
	spec := &adminv1.WebhookSpec{}
	for _, o := range Webhook(spec) {
		switch {
		case o.Bool != nil:
			*o.Bool = true
		case o.Text != nil:
			*o.Text = o.Name
		case o.List != nil:
			*o.List = []string{o.Name}
		default:
			*o.Duration = o.Description.GetMax()
		}
	}
	options, stored, back := &adminv1.WebhookOptions{}, &metav1.WebhookOptions{}, &adminv1.WebhookSpec{}
	Copy(options, spec, WebhookNames()...)
	Copy(stored, options, WebhookNames()...)
	Copy(back, stored, WebhookNames()...)
	if !proto.Equal(back, spec) || stored.GetTimeout() != 300e9 {
		t.Errorf("%v is stored as %v, and read as %v", spec, stored, back)
	}
	Copy(back, (*metav1.WebhookOptions)(nil), WebhookNames()...)
	if proto.Size(back) != 0 {
		t.Errorf("absent options leave %v", back)
	}
}

func TestDocStatesLimitsAndDefault(t *testing.T) {
	timeout := Webhook[adminv1.WebhookOptions](nil)[slices.Index(WebhookNames(), "timeout")]
	if got := timeout.Doc(); got != "Wait this duration for the receiver's response, from 1s to 5m (default 10s)." {
		t.Errorf("got %q", got)
	}
}

// Generated Python and TypeScript clients import a message from the module of its file.
func TestWebhookSpecStaysInItsReleasedFile(t *testing.T) {
	messages := adminv1.File_pontoon_admin_v1_object_proto.Messages()
	if messages.ByName("WebhookSpec") == nil || messages.ByName("ObjectSecret") == nil {
		t.Error("object.proto must declare WebhookSpec and ObjectSecret")
	}
}
