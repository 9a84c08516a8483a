package cluster

import (
	"testing"

	"google.golang.org/protobuf/proto"

	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestDuplicateFromEarlierTermReportsNoTerm(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		n := startSingle(t)
		if err := n.raft.current().AddNonvoter("other", "other", 0, 0).Error(); err != nil { // only members have origins
			t.Fatal(err)
		}
		if _, err := n.Propose(t.Context(), registerOriginCommand("other", "b")); err != nil {
			t.Fatal(err)
		}
		c := putNode("x", "a:1")
		c.Envelope.Origin = &metav1.Origin{NodeId: "other", BootId: "b", Sequence: 1, LowestOutstanding: 1}
		command, err := proto.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		propose := func() *clusterv1.ProposeResponse {
			t.Helper()
			r, err := (&service{ledger: n.ledger, term: n.term}).Propose(t.Context(), &clusterv1.ProposeRequest{Commands: [][]byte{command}})
			if err != nil || r.GetOutcomes()[0].GetResult() == nil {
				t.Fatal(r, err)
			}
			return r
		}
		if r := propose(); r.GetTerm() != n.raft.current().CurrentTerm() {
			t.Errorf("a fresh entry is said to be of term %d, it is of %d", r.GetTerm(), n.raft.current().CurrentTerm())
		}
		n = n.restart(t)
		awaitVoters(t, []*testNode{n})
		// A duplicate receives the original's result, including its index.
		if r := propose(); r.GetTerm() != 0 {
			t.Errorf("entry %d is said to be of term %d, it is of an earlier one", r.GetOutcomes()[0].GetResult().GetIndex(), r.GetTerm())
		}
	})
}
