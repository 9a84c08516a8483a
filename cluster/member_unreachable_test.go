package cluster

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster/gossip"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestUnreachableMemberIsReportedOnce verifies that an unreachable member is reported only once.
func TestUnreachableMemberIsReportedOnce(t *testing.T) {
	at := func(s string) gossip.Absence { return gossip.Absence{At: netip.MustParseAddrPort(s)} }
	members := []Member{
		{Node: &metav1.Node{Id: "a", GossipAddress: "10.0.0.1:7946"}, Reachable: true},
		{Node: &metav1.Node{Id: "b", GossipAddress: "10.0.0.2:7946"}, Problem: "no answer"},
	}
	if missing := explainAbsences(members, []gossip.Absence{at("10.0.0.1:7946"), at("10.0.0.2:7946"), at("10.0.0.3:7946")}); len(missing) != 2 {
		t.Errorf("missing besides are %q", missing)
	}
	if !strings.Contains(members[1].Problem, "no answer") {
		t.Errorf("gossip knows no better, and says %q", members[1].Problem)
	}
}
