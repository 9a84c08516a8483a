package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/kv"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Installing a snapshot. Raft is never given one. Its own way wipes entries above the snapshot that this node has
// acknowledged. It leaves no entry at the snapshot's end, so the node refuses the first append after it. And it only
// logs that the wipe of the log failed, and goes on with stale entries. Instead, in this order:
//
//	download beside the state in use ─ verify ─ Raft down ─ needed still? ─ term raised ─
//	CURRENT ─ state swapped ─ log wiped ─ stub written ─ Raft made anew ─ answered
//
// A crash before CURRENT changes leaves the old state and log, after it the new
// state and a log that the start mends (raftlog.Mend). An error after Raft went down ends the node, for the same start to mend.

// incoming is a state that was brought in and is used by nobody yet.
type incoming struct {
	path    string
	store   *kv.Store
	witness *metav1.Witness
	// term is that of the leader it came from.
	term uint64
	// heals: this replaces a state that differs from the majority's; the log is right (META-9).
	heals bool
}

// installer brings in states, and puts them in place of this node's.
type installer struct {
	id      string
	cfg     *Config
	log     *slog.Logger
	dir     *directory
	raft    *handle
	applied func() uint64
	state   *meta.State
	stores  *state.Stores
	logs    *raftlog.Store
	space   *disk.Space
	host    *transport.Host
	engine  *engine
	fatal   *firstError
	// installing is held by who brings in a state: one at a time.
	installing sync.Mutex
}

// install answers a snapshot that a leader sends, for Raft.
func (i *installer) install(ctx context.Context, req *raft.InstallSnapshotRequest, data io.Reader) (*raft.InstallSnapshotResponse, error) {
	if !i.installing.TryLock() {
		return nil, errors.New("another snapshot is being installed")
	}
	defer i.installing.Unlock()
	if req.SnapshotVersion < raft.SnapshotVersionMin || req.SnapshotVersion > raft.SnapshotVersionMax {
		return nil, fmt.Errorf("snapshot version is %d, this release supports %d to %d", req.SnapshotVersion, raft.SnapshotVersionMin, raft.SnapshotVersionMax)
	}
	answer, err := i.unneeded(req)
	if err != nil || answer != nil {
		return answer, err
	}
	i.log.Info("receiving a snapshot", "from", string(req.ID), "index", req.LastLogIndex, "bytes", req.Size)
	in, err := i.download(req, data)
	if err != nil {
		i.log.Warn("failed to receive a snapshot", "from", string(req.ID), "index", req.LastLogIndex, "error", err)
		return nil, fmt.Errorf("receive snapshot: %w", err)
	}
	if err := i.cfg.Step("downloaded"); err != nil {
		i.fatal.fail(err)
		return nil, errors.Join(err, in.store.Close())
	}
	return i.replace(ctx, in, func() (*raft.InstallSnapshotResponse, error) { return i.unneeded(req) })
}

// unneeded answers a snapshot that is not to be executed, nil if it is: one of an older
// term is rejected as Raft does; one that ends where this node has already been is
// answered with success, which is true: a leader that hears less would send it for ever.
func (i *installer) unneeded(req *raft.InstallSnapshotRequest) (*raft.InstallSnapshotResponse, error) {
	term, err := i.logs.GetUint64([]byte(raftlog.TermKey))
	if err != nil && err.Error() != "not found" {
		return nil, fmt.Errorf("read current term: %w", err)
	}
	answer := &raft.InstallSnapshotResponse{RPCHeader: rpcHeader(i.id), Term: term}
	if req.Term < term {
		return answer, nil
	}
	reached := max(i.raft.now().CommitIndex(), i.applied(), i.state.Witness().GetIndex())
	answer.Success = req.LastLogIndex <= reached || i.logs.Matches(req.LastLogIndex, req.LastLogTerm)
	if !answer.Success {
		return nil, nil
	}
	return answer, nil
}

func rpcHeader(node string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(node), Addr: []byte(node)}
}

// download brings a snapshot in and believes it only if it is what the request says.
func (i *installer) download(req *raft.InstallSnapshotRequest, data io.Reader) (_ *incoming, err error) {
	if err := i.space.RoomFor(req.Size); err != nil {
		return nil, err
	}
	in := &incoming{path: i.stores.Stage(), term: req.Term}
	defer func() {
		if err != nil {
			if in.store != nil {
				err = errors.Join(err, in.store.Close())
			}
			err = errors.Join(err, os.RemoveAll(in.path))
		}
	}()
	if err := state.Unpack(i.cfg.Stream("install", data), in.path); err != nil {
		return nil, err
	}
	if in.store, err = i.stores.OpenStore(in.path); err != nil {
		return nil, err
	}
	in.witness, err = i.verify(in.store, req)
	return in, err
}

// verify compares a store with what was said of it.
func (i *installer) verify(store *kv.Store, req *raft.InstallSnapshotRequest) (_ *metav1.Witness, err error) {
	state, err := meta.Open(store)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	v := state.View()
	defer v.Close()
	system, err := v.System()
	if err != nil {
		return nil, err
	}
	if err := understands(system.GetVersion(), i.cfg.oldest, i.cfg.newest); err != nil {
		return nil, err
	}
	who, w := i.dir.who(), state.Witness()
	applied, _ := state.Applied()
	switch {
	// The state hears of a new life by the log, after the nodes (Recover): it may be behind.
	case system.GetClusterId() != who.ClusterID || system.GetIncarnation() > who.Incarnation:
		return nil, fmt.Errorf("the snapshot is from cluster %q, incarnation %d; this node belongs to %q, %d",
			system.GetClusterId(), system.GetIncarnation(), who.ClusterID, who.Incarnation)
	case w.GetIndex() != req.LastLogIndex || w.GetTerm() != req.LastLogTerm || applied > w.GetIndex():
		return nil, fmt.Errorf("the snapshot records entry %d of term %d and has applied %d; the leader announced entry %d of term %d",
			w.GetIndex(), w.GetTerm(), applied, req.LastLogIndex, req.LastLogTerm)
	case w.GetConfigurationIndex() != req.ConfigurationIndex || !bytes.Equal(w.GetConfiguration(), req.Configuration):
		return nil, fmt.Errorf("the snapshot has the Raft configuration of entry %d; the leader announced entry %d, or a different configuration", w.GetConfigurationIndex(), req.ConfigurationIndex)
	}
	return w, nil
}
