package cluster

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// mutantPeer wraps a peer's client and alters requests or responses to simulate a bug in the caller.
type mutantPeer struct {
	clusterv1.NodeServiceClient
	readIndex func(*clusterv1.ReadIndexResponse)
	propose   func(*clusterv1.ProposeRequest)
}

func (p mutantPeer) ReadIndex(ctx context.Context, in *clusterv1.ReadIndexRequest, o ...grpc.CallOption) (*clusterv1.ReadIndexResponse, error) {
	out, err := p.NodeServiceClient.ReadIndex(ctx, in, o...)
	if err == nil && p.readIndex != nil {
		p.readIndex(out)
	}
	return out, err
}

func (p mutantPeer) Propose(ctx context.Context, in *clusterv1.ProposeRequest, o ...grpc.CallOption) (*clusterv1.ProposeResponse, error) {
	if p.propose != nil {
		p.propose(in)
	}
	return p.NodeServiceClient.Propose(ctx, in, o...)
}

type peerFunc = func(id string) (clusterv1.NodeServiceClient, error)

func wrapPeer(peer peerFunc, with func(id string) mutantPeer) peerFunc {
	return func(id string) (clusterv1.NodeServiceClient, error) {
		c, err := peer(id)
		b := with(id)
		b.NodeServiceClient = c
		return b, err
	}
}

// readWithoutVoters trusts any node that claims to be the leader.
func readWithoutVoters(n *Node) {
	n.ledger.OwnIndex = func() (ledger.ReadIndex, error) {
		at, err := n.term.readIndex()
		at.Voters = []string{n.id}
		return at, err
	}
	n.ledger.Peer = wrapPeer(n.ledger.Peer, func(id string) mutantPeer {
		return mutantPeer{readIndex: func(r *clusterv1.ReadIndexResponse) { r.Voters = []string{id} }}
	})
}

// readWithoutWaiting serves reads without waiting for the read index.
func readWithoutWaiting(n *Node) {
	n.ledger.Peer = wrapPeer(n.ledger.Peer, func(string) mutantPeer {
		return mutantPeer{readIndex: func(r *clusterv1.ReadIndexResponse) { r.Index = 1 }}
	})
}

// retryAsAnother gives every copy of a command its own sequence, which defeats deduplication (META-5).
func retryAsAnother(n *Node) {
	next := new(atomic.Uint64)
	n.ledger.Peer = wrapPeer(n.ledger.Peer, func(string) mutantPeer {
		return mutantPeer{propose: func(r *clusterv1.ProposeRequest) {
			for i, encoded := range r.GetCommands() {
				var c metav1.Command
				if proto.Unmarshal(encoded, &c) != nil || c.GetEnvelope().GetOrigin() == nil {
					continue
				}
				c.Envelope.Origin.Sequence = 1<<40 + next.Add(1)
				r.Commands[i], _ = proto.Marshal(&c)
			}
		}}
	})
}

// returnWithoutWaiting acknowledges a write before the local state has applied it.
func returnWithoutWaiting(n *Node) {
	n.ledger.Wait = func(context.Context, uint64) error { return nil }
}

// advanceClock makes leases expire early.
func advanceClock(n *Node) {
	stamp := n.ledger.Stamp
	n.ledger.Stamp = func() (int64, int64, error) {
		clock, wall, err := stamp()
		return clock + rand.Int64N(int64(3*time.Second)), wall, err
	}
}

// simMutantSeeds is the number of seeds within which a bug must be detected.
const simMutantSeeds = 25

// TestTheSimulationCatches verifies the simulation's checks. Each mutant violates one guarantee, and a few seeds must
// detect it.
//
//test:check
//test:norace
func TestTheSimulationCatches(t *testing.T) {
	for _, m := range []struct {
		name   string
		change func(*Node)
		lying  bool
		breaks string
		first  uint64 // a seed that usually detects it
	}{
		{"reads without a quorum of the voters", readWithoutVoters, false, "CLUSTER-2", 5},
		{"reads that do not wait for the state", readWithoutWaiting, false, "CLUSTER-1 CLUSTER-2", 1},
		{"retries under another id", retryAsAnother, false, "META-5 CLUSTER-2", 1},
		{"writes answered before the own state has them", returnWithoutWaiting, false, "CLUSTER-2", 1},
		{"a clock that runs ahead", advanceClock, false, "CLUSTER-4", 2},
		{"disks that lose what they said was synced", nil, true, "CLUSTER-1 CLUSTER-2 META-9", 1},
	} {
		t.Run(m.name, func(t *testing.T) {
			for i := range uint64(simMutantSeeds) {
				seed := 1 + (m.first-1+i)%simMutantSeeds
				began := time.Now()
				report := simulation{seed: seed, nodes: 3, duration: 3 * time.Minute, change: m.change, lying: m.lying, longLease: true}.run(t)
				if slices.ContainsFunc(report.problems, func(p string) bool {
					rule, _, _ := strings.Cut(p, ":")
					return slices.Contains(strings.Fields(m.breaks), rule)
				}) {
					t.Logf("seed %d, %v: %.300s", seed, time.Since(began).Round(time.Millisecond), report.problems[0])
					return
				}
				t.Logf("seed %d, %v: not seen; %.200q", seed, time.Since(began).Round(time.Millisecond), report.problems)
			}
			t.Errorf("none of %d seeds found it", simMutantSeeds)
		})
	}
}
