package compat

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoregistry"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestOptionsListsWhatAReleaseWouldIgnore(t *testing.T) {
	gates := &metav1.VerdictPolicy{Gates: []*metav1.Gate{{}, {DenyUnscanned: true}, {DenyUnscanned: true, DenyProjectExemptions: true}}}
	for _, c := range []struct {
		request proto.Message
		want    string
	}{
		{&adminv1.SearchAuditRequest{Credential: "id"}, "[credential]"},
		{&adminv1.ListRepositoriesRequest{Order: adminv1.Order_ORDER_LAST_PUSHED}, "[order: last-pushed]"},
		{&adminv1.ListRepositoriesRequest{Order: adminv1.Order_ORDER_LARGEST}, "[]"},
		{&adminv1.PlanRetentionRequest{Once: &metav1.RetentionRule{DeleteReplaced: new(int64(0))}}, "[delete_replaced]"},
		{&adminv1.SetVerdictPolicyRequest{Policy: gates}, "[project_exemptions: deny unscanned: deny]"},
		{&adminv1.ListRemotesRequest{Project: "a hint"}, "[]"},
		{&adminv1.ListObjectsRequest{Name: "as old as its method"}, "[]"},
	} {
		if got := fmt.Sprint(Options(c.request, 9)); got != c.want {
			t.Errorf("%v at version 9: got %s, expected %s", c.request, got, c.want)
		}
		if got := Options(c.request, 10); len(got) > 0 {
			t.Errorf("%v at version 10: got %s", c.request, got)
		}
	}
}

func TestAFieldThatNoReleaseHasNeedsTheNextVersion(t *testing.T) {
	before, _, _ := strings.Cut(releasesText, "release 10 ")
	field := new(metav1.Protection).ProtoReflect().Descriptor().Fields().ByName("except_tags")
	if got := parseTable(before).fieldAddedIn(field); got != 10 {
		t.Errorf("got version %d", got)
	}
}

func TestEveryHintNamesAField(t *testing.T) {
	for name := range hints {
		if _, err := protoregistry.GlobalFiles.FindDescriptorByName(name); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestDecoderKeepsTheBytesOfNewerFields(t *testing.T) {
	// A protection with a name, an unknown field 15, except_tags that are not UTF-8, and field 15 again.
	const encoded = "\x1a\x0a" + "\x0a\x01p" + "\x78\x01" + "\x3a\x01\xff" + "\x78\x02"
	var p metav1.Policy
	must(t, Decoder{Version: 9}.Unmarshal([]byte(encoded), &p))
	again, err := proto.Marshal(&p)
	must(t, err)
	if got := p.GetProtections()[0]; got.GetName() != "p" || len(got.GetExceptTags()) > 0 || string(again) != encoded {
		t.Errorf("got %v, encoded as %q", got, again)
	}
	if err := (Decoder{Version: 9}).Unmarshal([]byte(encoded+"\x1a"), &p); err == nil {
		t.Error("a truncated message was accepted")
	}
}
