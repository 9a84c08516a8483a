package words

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestProtectionHasOneLineForEachLoss(t *testing.T) {
	now := time.Now()
	got := Protection(&adminv1.Protection{LostImages: []string{"app:v1"}, LostImageCount: 3, Losses: []*adminv1.Loss{
		{Kind: "node", Survivable: true, Detail: "continue"},
		{Kind: "disks", Survivable: true, Detail: "restore", AtRisk: durationpb.New(1), Verified: timestamppb.New(now.Add(-time.Minute))},
		{Kind: "bucket", Detail: "no replica", Advice: "add one"},
		{Kind: "site", Detail: "no replica", Advice: "add one"},
	}}, now)
	want := Lines{
		{"survives", "loss of a node: continue, losing nothing"},
		{"survives", "loss of all disks: restore, losing the last 1s (verified 1m0s ago)"},
		{"at risk", "loss of the bucket: no replica; add one"},
		{"at risk", "loss of the site: as for the bucket"},
		{"lost", "push these images again, or delete them: app:v1 and at least 2 more"},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
