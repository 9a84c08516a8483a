package verification

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestLossOfARegion(t *testing.T) {
	const survives = "if the shared store is still reachable, the other regions continue"
	// A member is its state and its region: v is a healthy voter, u has no leader, d is unreachable, and s does not vote.
	for text, want := range map[string]string{
		"v v v":          "",
		"va va va":       "",
		"va vb vc sa sa": survives,
		"va va vb vb vc": survives,
		"va vb vc vd de": survives,
		"va va vb sc":    "there is no quorum without a",
		"va va vb vc":    "there is no quorum without a",
		"va va vb db vc": "there is no quorum without a",
		"va vA vb":       "there is no quorum without a",
		"va vb uc":       "there is no quorum without a or without b",
		"va vb v":        "regions are ignored, because some nodes have none",
	} {
		var members []*adminv1.Member
		contact := map[byte]*durationpb.Duration{'v': durationpb.New(0), 's': durationpb.New(0), 'u': durationpb.New(time.Minute)}
		for m := range strings.FieldsSeq(text) {
			members = append(members, &adminv1.Member{Region: m[1:], Voter: m[0] != 's', LastContact: contact[m[0]]})
		}
		last := func(sharedStore bool) *adminv1.Loss {
			p := &adminv1.Protection{Losses: []*adminv1.Loss{{Kind: lossOfNode}}}
			AddRegionLoss(p, members, sharedStore)
			return p.GetLosses()[len(p.GetLosses())-1]
		}
		if got := last(true); got.GetDetail() != want || got.GetSurvivable() != (want == survives) {
			t.Errorf("%s: got %v, expected %q", text, got, want)
		}
		if last(false).GetSurvivable() {
			t.Errorf("%s: survives without a shared store", text)
		}
	}
}
