package admin

import (
	"errors"
	"slices"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/protobuf/proto"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestErrorHasStandardDetails(t *testing.T) {
	_, err := newFixture(t).locks.AcquireLock(t.Context(), &adminv1.AcquireLockRequest{Name: "a"})
	apiErr, ok := errors.AsType[*connect.Error](err)
	if !ok || !connect.IsWireError(err) {
		t.Fatalf("got %v, want an error from the server", err)
	}
	var got []proto.Message
	for _, detail := range apiErr.Details() {
		value, err := detail.Value()
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, value)
	}
	const problem = "got 0s, expected 1s to 24h0m0s"
	want := []proto.Message{
		&metav1.Refusal{Kind: metav1.Kind_KIND_INVALID, Noun: metav1.Noun_NOUN_LOCK, Message: "ttl: " + problem},
		&errdetails.ErrorInfo{Domain: "pontoon", Reason: "INVALID", Metadata: map[string]string{"objectType": "LOCK"}},
		&errdetails.BadRequest{FieldViolations: []*errdetails.BadRequest_FieldViolation{{Field: "ttl", Description: problem}}},
	}
	if !slices.EqualFunc(got, want, proto.Equal) {
		t.Errorf("got the details %v, want %v", got, want)
	}
}
