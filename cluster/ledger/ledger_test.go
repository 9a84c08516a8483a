package ledger

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/cluster/refusal"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// noMetrics discards all measurements.
type noMetrics struct{}

func (noMetrics) Proposed(metav1.Kind, time.Duration) {}
func (noMetrics) Committed(int)                       {}
func (noMetrics) ReadRound(int, time.Duration, error) {}

// fromNode sets the envelope that the given node would add to a command.
func fromNode(node string, c *metav1.Command) *metav1.Command {
	c.Envelope = &metav1.Envelope{Actor: &metav1.Actor{Name: "system:test", Method: "system"}, NodeId: node}
	return c
}

// putNode returns a command that writes an address book row.
func putNode(id, address string) *metav1.Command {
	return fromNode("me", &metav1.Command{Kind: &metav1.Command_PutNode{PutNode: &metav1.PutNode{Node: &metav1.Node{Id: id, Address: address, MinVersion: 1, MaxVersion: meta.NewestVersion}}}})
}

// appliedFuture is a raft.ApplyFuture that has already completed.
type appliedFuture struct {
	results []*metav1.Result
	err     error
}

func (a appliedFuture) Error() error  { return a.err }
func (a appliedFuture) Response() any { return a.results }
func (a appliedFuture) Index() uint64 { return 0 }

// singleNodeLedger returns the Ledger of a single node that applies entries directly to its state, without Raft.
func singleNodeLedger(t testing.TB) (*Ledger, *meta.State) {
	t.Helper()
	store, err := kv.OpenMemory()
	if err != nil {
		t.Fatal(err)
	}
	state, err := meta.Open(store)
	if err != nil {
		t.Fatal(err)
	}
	index := uint64(0)
	apply := func(entry []byte, _ time.Duration) raft.ApplyFuture {
		index++
		results, err := state.Apply([]meta.LogEntry{{Index: index, Term: 1, Data: entry}})
		if err != nil {
			return appliedFuture{err: err}
		}
		return appliedFuture{results: results[0]}
	}
	first, err := EncodeEntry(1, 1, fromNode("me", &metav1.Command{Kind: &metav1.Command_InitCluster{InitCluster: &metav1.InitCluster{
		ClusterId: "c", Epoch: "e", Version: meta.NewestVersion}}}),
		fromNode("me", &metav1.Command{Kind: &metav1.Command_OpenTerm{OpenTerm: &metav1.OpenTerm{Term: 1, NodeId: "me", Settings: meta.DefaultSettings()}}}))
	if err != nil {
		t.Fatal(err)
	}
	if err := apply(first, 0).Error(); err != nil {
		t.Fatal(err)
	}
	l := New(Config{NodeID: "me", BootID: "b", Leaders: NewLeaders(), Apply: apply, Hold: time.Second, Metrics: noMetrics{},
		Stamp: func() (int64, int64, error) { return time.Now().UnixNano(), time.Now().UnixNano(), nil }, Wait: state.Wait,
		Permit: func(*metav1.Command) error { return nil }, Learn: func(context.Context, transport.Commit) {}})
	l.Leaders.Set("me")
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 2)
	go func() { ended <- l.Run(ctx) }()
	go func() { ended <- l.Complete() }()
	t.Cleanup(func() {
		stop()
		if err := errors.Join(<-ended, <-ended, state.Close(), store.Close()); err != nil {
			t.Error(err)
		}
	})
	return l, state
}

func TestResentCommandIsRejectedAfterOriginRemoval(t *testing.T) {
	l, state := singleNodeLedger(t)
	if _, err := l.Propose(t.Context(), putNode("me", "m:1")); err != nil {
		t.Fatal(err)
	}
	// Simulate a command that takes effect but whose response is lost, so that its sequence number stays outstanding.
	id, err := l.proposer.origin.begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer l.proposer.origin.end(id.GetSequence())
	resent := putNode("y", "first:1")
	resent.Envelope.Origin = id
	if result, _, err := l.proposer.commitAndWait(t.Context(), resent); err != nil || result.GetRefusal() != nil {
		t.Fatal(result, err)
	}
	if _, err := l.Propose(t.Context(), fromNode("me", &metav1.Command{Kind: &metav1.Command_RemoveNode{RemoveNode: &metav1.RemoveNode{Id: "me"}}})); err != nil {
		t.Fatal(err)
	}
	if _, err := l.Propose(t.Context(), putNode("y", "second:1")); err != nil { // registers the origin again
		t.Fatal(err)
	}
	if result, _, err := l.proposer.commitAndWait(t.Context(), resent); err != nil || !isOriginUnregistered(result) {
		t.Errorf("the copy was answered %v, %v", result, err)
	}
	view := state.View()
	defer view.Close()
	if nodes, err := view.Nodes(); err != nil || len(nodes) != 1 || nodes[0].GetAddress() != "second:1" {
		t.Errorf("after the copy the state has %v, %v", nodes, err)
	}
}

func TestRegistrationRespectsEachCallersDeadline(t *testing.T) {
	synctest.Test(t, registerWithAStuckLeader)
}

// registerWithAStuckLeader uses a leader that accepts commands and never responds.
func registerWithAStuckLeader(t *testing.T) {
	requests := make(chan struct{}, 100)
	stuck := fakeProposer(t, func(ctx context.Context) (*clusterv1.ProposeResponse, error) {
		requests <- struct{}{}
		<-ctx.Done()
		return nil, status.FromContextError(ctx.Err()).Err()
	})
	first := make(chan error, 1)
	go func() { _, err := stuck.propose(t.Context(), putNode("x", "a:1")); first <- err }()
	<-requests
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	began := time.Now()
	_, err := stuck.propose(ctx, putNode("x", "b:1"))
	if took := time.Since(began); took > 20*time.Millisecond || !refusal.IsUnavailable(err) {
		t.Errorf("a caller with 10 ms waited %v for %v", took, err)
	}
	if err := <-first; !refusal.IsUnavailable(err) || time.Since(began) > stuck.Hold+time.Second {
		t.Errorf("the first caller waited %v for %v, want unavailable", time.Since(began), err)
	}
}

// fakeProposer returns a proposer that forwards all commands to a leader implemented by respond.
func fakeProposer(t testing.TB, respond func(context.Context) (*clusterv1.ProposeResponse, error)) *proposer {
	t.Helper()
	l := NewLeaders()
	l.Set("leader")
	cfg := &Config{NodeID: "me", BootID: "b", Leaders: l, Hold: 2 * time.Second, Metrics: noMetrics{},
		Peer:   func(string) (clusterv1.NodeServiceClient, error) { return fakeLeaderClient{propose: respond}, nil },
		Permit: func(*metav1.Command) error { return nil }, Wait: func(context.Context, uint64) error { return nil }}
	f := &forwarder{Config: cfg, queue: newQueue()}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- f.run(ctx) }()
	t.Cleanup(func() { stop(); <-ended })
	return &proposer{Config: cfg, origin: newOrigin("me", "b"), forward: f.queue, registering: make(chan struct{}, 1)}
}

type fakeLeaderClient struct {
	clusterv1.NodeServiceClient
	propose func(context.Context) (*clusterv1.ProposeResponse, error)
}

func (a fakeLeaderClient) Propose(ctx context.Context, _ *clusterv1.ProposeRequest, _ ...grpc.CallOption) (*clusterv1.ProposeResponse, error) {
	return a.propose(ctx)
}

// TestUnknownOutcomeIsReturnedOnShutdown checks that a write with an unknown outcome returns as soon as the node's queues
// are closed. It can no longer be resent, so waiting for its deadline would be pointless.
func TestUnknownOutcomeIsReturnedOnShutdown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, l := newQueue(), NewLeaders()
		l.Set("other")
		p := &proposer{Config: &Config{NodeID: "me", Leaders: l, Hold: time.Second, Metrics: noMetrics{}}, forward: q}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		go func() {
			calls, err := q.take(ctx)
			if err != nil {
				t.Error(err)
			}
			finishAll(calls, outcome{err: refusal.UnknownOutcome("the call was lost")})
			q.drain()
			l.Set("me too") // triggers an immediate retry
			l.Set("other")
		}()
		began := time.Now()
		_, resent, err := p.sendWithRetries(ctx, []byte("command"))
		if meta.KindOf(err) != metav1.Kind_KIND_OUTCOME_UNKNOWN || !resent {
			t.Errorf("got %v, doubtful %v; want outcome unknown", err, resent)
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("it took %v", took)
		}
	})
}

// TestRetriesPauseAfterClose checks that a retry loop on a closed node pauses as it does without a leader, instead of
// spinning.
func TestRetriesPauseAfterClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := NewLeaders()
		l.Set("other")
		l.Close()
		id, tenure := l.Now()
		began := time.Now()
		if !Pause(t.Context(), tenure, 9) || id != "" || time.Since(began) < 25*time.Millisecond {
			t.Errorf("leader %q, the pause took %v", id, time.Since(began))
		}
	})
}
