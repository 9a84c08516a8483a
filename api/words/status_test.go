package words

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestStatusSuggestsRemovingAMissingMemberOnlyWithAQuorum(t *testing.T) {
	for tolerance, want := range map[int32]bool{0: true, -1: false} {
		s := &adminv1.GetStatusResponse{
			Cluster: &adminv1.ClusterStatus{Leader: "a1", Voters: 5, FailureTolerance: tolerance},
			Members: []*adminv1.Member{{Id: "b2", Name: "n2", Voter: true}},
		}
		text := fmt.Sprint(Status(s, time.Now(), nil))
		if strings.Contains(text, "`pontoon cluster remove b2 --yes`") != want {
			t.Errorf("tolerance %d: %s", tolerance, text)
		}
	}
}

func TestElectionsSummarizesCountAndCauses(t *testing.T) {
	now := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	won := func(ago time.Duration, cause string, silent time.Duration) *adminv1.Election {
		e := &adminv1.Election{At: timestamppb.New(now.Add(-ago)), Cause: cause}
		if silent > 0 {
			e.Silence = durationpb.New(silent)
		}
		return e
	}
	for want, all := range map[string][]*adminv1.Election{
		"none known in the last day": {won(25*time.Hour, "start", 0)},
		"2 known in the last day: 1 at startup, 1 by leadership transfer; the last 10s ago": {
			won(10*time.Second, "handover", 0), won(time.Hour, "start", 0), won(30*time.Hour, "silence", time.Second)},
		"3 known in the last day: 2 after the leader stopped responding, 1 after late responses to the leader; the last 1m0s ago, after a silence of 950ms. " +
			"THAT IS MANY: see \"The leader changes often\" in deploy/docs/admin/failures.md": {
			won(time.Minute, "silence", 951*time.Millisecond), won(2*time.Minute, "late", 0), won(3*time.Minute, "silence", time.Second)},
		"3 known in the last day: 3 after the leader stopped responding; the last 2h0m0s ago, after a silence of 1s": {
			won(2*time.Hour, "silence", time.Second), won(2*time.Hour, "silence", time.Second), won(2*time.Hour, "silence", time.Second)},
	} {
		if got := Elections(all, now); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestANodeThatHasNotStartedMayBeAMember(t *testing.T) {
	if got := Tolerance(&adminv1.ClusterStatus{}); !strings.Contains(got, "has not started") {
		t.Errorf("got %q", got)
	}
}
