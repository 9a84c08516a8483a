package cluster

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/ledger"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cluster/trust"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// fakeLeader sends scripted Raft RPCs to one real node. The cluster consists of that node and two voters that do not
// exist. The node's timeouts are 20 times as long as usual, so that it remains a follower during the test.
type fakeLeader struct {
	t     testing.TB
	node  *testNode
	raft  *transport.Instance
	stop  func()
	last  uint64 // index and term of the last entry sent
	term  uint64
	conf  []byte
	confI uint64
}

const fakeLeaderID = "00000000000000000000000000000001"

// newFakeLeader starts a node that follows the returned fake leader in a cluster of three.
func newFakeLeader(t testing.TB, configure func(*Config)) *fakeLeader {
	t.Helper()
	cfg := testConfig(t, &testMark{})
	cfg.TimeScale = 0.1
	initial := start(t, cfg)
	eventually(t, "the node is ready", func() error { return initial.Ready(t.Context()) })
	cfg = initial.cfg
	initial.halt(t)
	h := &fakeLeader{t: t, term: 7}
	h.addFakeVoters(initial)
	cfg.TimeScale = 20
	configure(&cfg)
	h.node = start(t, cfg)
	h.connect()
	h.commit(h.last)
	return h
}

// addFakeVoters writes two more voters into the log of a stopped node. As the only voter, it would elect itself and
// commit its own entries at the indexes that the fake leader uses.
func (h *fakeLeader) addFakeVoters(n *testNode) {
	h.t.Helper()
	logs, err := raftlog.Open(raftlog.Config{Dir: filepath.Join(dataOf(n), "raft"), Fail: func(err error) { h.t.Error(err) }})
	if err != nil {
		h.t.Fatal(err)
	}
	last, err := logs.LastIndex()
	h.last, h.confI = last+1, last+1
	h.conf = raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{
		{ID: raftID(n), Address: raftAddress(n)}, {ID: fakeLeaderID, Address: fakeLeaderID}, {ID: "3", Address: "3"}}})
	entry := &raft.Log{Index: h.confI, Term: h.term, Type: raft.LogConfiguration, Data: h.conf}
	if err := errors.Join(err, logs.StoreLog(entry), logs.SetUint64([]byte("CurrentTerm"), h.term), logs.Close()); err != nil {
		h.t.Fatal(err)
	}
}

// connect creates the fake leader's transport. Call it again after the node has restarted.
func (h *fakeLeader) connect() {
	h.t.Helper()
	trust, err := trust.New([]string{testSecret}, fakeLeaderID, nil)
	if err != nil {
		h.t.Fatal(err)
	}
	host, err := transport.New(transport.Config{NodeID: fakeLeaderID, Listener: listen(h.t), Dial: dialOf(h.t), Credentials: trust,
		Resolve:  func(string) (string, bool) { return h.node.advertise, true },
		Identity: h.node.peers.identity, AppendTimeout: time.Minute}) // for a busy machine
	if err != nil {
		h.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- host.Run(ctx) }()
	h.stop = func() { cancel(); <-done }
	h.t.Cleanup(func() { h.stop() })
	h.raft = host.Raft().Instance()
}

// restart stops the node and starts it again, from dir if that is not empty.
func (h *fakeLeader) restart(dir string) {
	h.t.Helper()
	cfg := h.node.cfg
	h.node.halt(h.t)
	if dir != "" {
		cfg.DataDir = dir
	}
	cfg.Step = nil
	h.node = start(h.t, cfg)
}

func (h *fakeLeader) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: 3, ID: []byte(fakeLeaderID), Addr: []byte(fakeLeaderID)}
}

func (h *fakeLeader) call(req *raft.AppendEntriesRequest) raft.AppendEntriesResponse {
	h.t.Helper()
	req.RPCHeader, req.Term = h.header(), h.term
	var resp raft.AppendEntriesResponse
	if err := h.raft.AppendEntries(raftID(h.node), "", req, &resp); err != nil {
		h.t.Fatalf("append: %v", err)
	}
	return resp
}

func (h *fakeLeader) append(prev, prevTerm uint64, entries ...*raft.Log) raft.AppendEntriesResponse {
	h.t.Helper()
	return h.call(&raft.AppendEntriesRequest{PrevLogEntry: prev, PrevLogTerm: prevTerm, Entries: entries})
}

func (h *fakeLeader) must(r raft.AppendEntriesResponse) {
	h.t.Helper()
	if !r.Success {
		h.t.Fatalf("an append was refused: %+v", r)
	}
}

// grow appends n entries of the given type.
func (h *fakeLeader) grow(n int, kind raft.LogType) {
	h.t.Helper()
	var at raft.Log
	if err := h.node.logs.GetLog(h.last, &at); err != nil {
		h.t.Fatal(err)
	}
	entries := make([]*raft.Log, n)
	for i := range entries {
		entries[i] = &raft.Log{Index: h.last + 1 + uint64(i), Term: h.term, Type: kind}
		if kind == raft.LogCommand {
			entries[i].Data = emptyEntry()
		}
	}
	h.must(h.append(h.last, at.Term, entries...))
	h.last += uint64(n)
}

// emptyEntry returns an entry without commands. It only advances the clock.
func emptyEntry() []byte {
	entry, err := ledger.EncodeEntry(1, 1)
	if err != nil {
		panic(err) // three integers always encode
	}
	return entry
}

// commit advances the node's commit index to index, and waits until the entries are applied.
func (h *fakeLeader) commit(index uint64) {
	h.t.Helper()
	var at raft.Log
	if err := h.node.logs.GetLog(index, &at); err != nil {
		h.t.Fatal(err)
	}
	h.must(h.call(&raft.AppendEntriesRequest{PrevLogEntry: index, PrevLogTerm: at.Term, LeaderCommitIndex: index}))
	own := index // the last entry that reaches the state machine
	for at.Type != raft.LogCommand && at.Type != raft.LogConfiguration && own > 0 {
		if own--; h.node.logs.GetLog(own, &at) != nil {
			own = 0 // compacted
		}
	}
	eventually(h.t, "raft and state have applied it", func() error { // Raft's applied index includes entries that are only queued
		if got, state := h.node.raft.current().AppliedIndex(), h.node.applied(); got < index || state < own {
			return fmt.Errorf("applied %d of %d, the state %d of %d", got, index, state, own)
		}
		return nil
	})
}

// awaitApplied waits until the state is at index. Raft's applied index only shows that the entry was queued.
func (h *fakeLeader) awaitApplied(index uint64) {
	h.t.Helper()
	eventually(h.t, "the state has it", func() error {
		if got := h.node.applied(); got != index {
			return fmt.Errorf("the state is at %d, not %d", got, index)
		}
		return nil
	})
}

// snapshot is an InstallSnapshot request with its data.
type snapshot struct {
	req  raft.InstallSnapshotRequest
	data []byte
}

// forge builds a snapshot with the given last index and term from the node's own state.
func (h *fakeLeader) forge(index, term uint64) *snapshot {
	h.t.Helper()
	_, data, err := h.node.outgoing.Open()
	if err != nil {
		h.t.Fatal(err)
	}
	dir := filepath.Join(h.t.TempDir(), "forged")
	if err := state.Unpack(data, dir); err != nil {
		h.t.Fatal(err)
	}
	if err := data.Close(); err != nil {
		h.t.Fatal(err)
	}
	store, err := kv.Open(dir, kv.Options{})
	if err != nil {
		h.t.Fatal(err)
	}
	state, err := meta.Open(store)
	if err != nil {
		h.t.Fatal(err)
	}
	w := &metav1.Witness{Index: index, Term: term, Configuration: h.conf, ConfigurationIndex: h.confI}
	if _, err := state.Apply([]meta.LogEntry{{Index: index, Term: term, Data: emptyEntry(), Witness: w}}); err != nil {
		h.t.Fatal(err)
	}
	if err := state.Close(); err != nil {
		h.t.Fatal(err)
	}
	if err := store.Close(); err != nil {
		h.t.Fatal(err)
	}
	var b bytes.Buffer
	packed := tar.NewWriter(&b)
	if err := errors.Join(packed.AddFS(os.DirFS(dir)), packed.Close()); err != nil {
		h.t.Fatal(err)
	}
	archive := b.Bytes()
	return &snapshot{data: archive, req: raft.InstallSnapshotRequest{SnapshotVersion: 1, LastLogIndex: index, LastLogTerm: term,
		Configuration: h.conf, ConfigurationIndex: h.confI, Size: int64(len(archive))}}
}

// send sends the snapshot in the fake leader's term.
func (h *fakeLeader) send(s *snapshot) (raft.InstallSnapshotResponse, error) {
	req, resp := s.req, raft.InstallSnapshotResponse{}
	req.RPCHeader, req.Term, req.Leader = h.header(), h.term, []byte(fakeLeaderID)
	err := h.raft.InstallSnapshot(raftID(h.node), "", &req, &resp, bytes.NewReader(s.data))
	return resp, err
}

func (h *fakeLeader) install(s *snapshot) {
	h.t.Helper()
	if resp, err := h.send(s); err != nil || !resp.Success {
		h.t.Fatalf("the snapshot of %d was not installed: %+v, %v", s.req.LastLogIndex, resp, err)
	}
	h.last = s.req.LastLogIndex
}

// logPosition holds the indexes of a node's log, state and witness.
type logPosition struct{ first, last, applied, witness uint64 }

func (h *fakeLeader) position() logPosition {
	h.t.Helper()
	return positionOf(h.t, h.node.Node)
}

func positionOf(t testing.TB, n *Node) logPosition {
	t.Helper()
	first, err := n.logs.FirstIndex()
	if err != nil {
		t.Fatal(err)
	}
	last, err := n.logs.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	return logPosition{first, last, n.applied(), n.state.Witness().GetIndex()}
}

// compactAll makes Raft compact the log, keeping trailing entries.
func compactAll(t testing.TB, n *Node, trailing uint64) {
	t.Helper()
	r := n.raft.current()
	c := r.ReloadableConfig()
	c.TrailingLogs = trailing
	if err := r.ReloadConfig(c); err != nil {
		t.Fatal(err)
	}
	if err := r.Snapshot().Error(); err != nil {
		t.Fatal(err)
	}
}
