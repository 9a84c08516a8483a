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

// The node installs snapshots itself and never passes one to the Raft library. The library's implementation deletes
// acknowledged entries above the snapshot. It leaves no entry at the snapshot's last index, so the next append is
// rejected. If it fails to clear the log, it only logs the error and continues with stale entries. The node's steps are:
//
//	download ─ verify ─ stop Raft ─ still needed? ─ raise term ─
//	write CURRENT ─ swap state ─ clear log ─ write stub ─ start Raft ─ respond
//
// A crash before CURRENT changes leaves the old state and log. A later crash leaves the new state and a log that the next
// start repairs (raftlog.Mend). An error while Raft is down stops the node, and the next start repairs it in the same
// way.

// stagedSnapshot is a downloaded state that is not in use yet.
type stagedSnapshot struct {
	path    string
	store   *kv.Store
	witness *metav1.Witness
	// term is the term of the leader that sent the snapshot.
	term uint64
	// isRepair is true if the snapshot replaces a diverged state (META-9). The log is still correct in that case.
	isRepair bool
}

// installer downloads snapshots and replaces the node's state with them.
type installer struct {
	id        string
	cfg       *Config
	log       *slog.Logger
	dir       *directory
	raft      *raftHandle
	applied   func() uint64
	state     *meta.State
	stores    *state.Stores
	logs      *raftlog.Store
	space     *disk.Space
	host      *transport.Host
	lifecycle *raftLifecycle
	fatal     *firstError
	// installing allows one install at a time.
	installing sync.Mutex
}

// install handles the leader's InstallSnapshot RPC in place of Raft.
func (i *installer) install(ctx context.Context, req *raft.InstallSnapshotRequest, data io.Reader) (*raft.InstallSnapshotResponse, error) {
	if !i.installing.TryLock() {
		return nil, errors.New("another snapshot is being installed")
	}
	defer i.installing.Unlock()
	if req.SnapshotVersion < raft.SnapshotVersionMin || req.SnapshotVersion > raft.SnapshotVersionMax {
		return nil, fmt.Errorf("snapshot version is %d, this release supports %d to %d",
			req.SnapshotVersion, raft.SnapshotVersionMin, raft.SnapshotVersionMax)
	}
	resp, err := i.skipResponse(req)
	if err != nil || resp != nil {
		return resp, err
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
	return i.replace(ctx, in, func() (*raft.InstallSnapshotResponse, error) { return i.skipResponse(req) })
}

// skipResponse returns the response for a snapshot that must not be installed, or nil if it must be. A snapshot from an
// older term is rejected, as Raft would reject it. A snapshot that this node's state or log already covers is reported as
// a success; otherwise the leader would resend it forever.
func (i *installer) skipResponse(req *raft.InstallSnapshotRequest) (*raft.InstallSnapshotResponse, error) {
	term, err := i.logs.GetUint64([]byte(raftlog.TermKey))
	if err != nil && err.Error() != "not found" {
		return nil, fmt.Errorf("read current term: %w", err)
	}
	resp := &raft.InstallSnapshotResponse{RPCHeader: rpcHeader(i.id), Term: term}
	if req.Term < term {
		return resp, nil
	}
	reached := max(i.raft.current().CommitIndex(), i.applied(), i.state.Witness().GetIndex())
	resp.Success = req.LastLogIndex <= reached || i.logs.Matches(req.LastLogIndex, req.LastLogTerm)
	if !resp.Success {
		return nil, nil
	}
	return resp, nil
}

func rpcHeader(node string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(node), Addr: []byte(node)}
}

// download stages a snapshot and verifies it against the request.
func (i *installer) download(req *raft.InstallSnapshotRequest, data io.Reader) (_ *stagedSnapshot, err error) {
	if err := i.space.RoomFor(req.Size); err != nil {
		return nil, err
	}
	in := &stagedSnapshot{path: i.stores.Stage(), term: req.Term}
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

// verify checks that a downloaded store matches the request and this node's cluster, and returns its witness.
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
	if err := checkVersion(system.GetVersion(), i.cfg.minVersion, i.cfg.maxVersion); err != nil {
		return nil, err
	}
	ident, w := i.dir.currentIdentity(), state.Witness()
	applied, _ := state.Applied()
	switch {
	// After Recover, the state's incarnation may lag behind the node's, because the state is updated through the log.
	case system.GetClusterId() != ident.ClusterID || memberIncarnation(system) > ident.Incarnation:
		return nil, fmt.Errorf("the snapshot is from cluster %q, incarnation %d; this node belongs to %q, %d",
			system.GetClusterId(), memberIncarnation(system), ident.ClusterID, ident.Incarnation)
	case w.GetIndex() != req.LastLogIndex || w.GetTerm() != req.LastLogTerm || applied > w.GetIndex():
		return nil, fmt.Errorf("the snapshot records entry %d of term %d and has applied %d; the leader announced entry %d of term %d",
			w.GetIndex(), w.GetTerm(), applied, req.LastLogIndex, req.LastLogTerm)
	case w.GetConfigurationIndex() != req.ConfigurationIndex || !bytes.Equal(w.GetConfiguration(), req.Configuration):
		return nil, fmt.Errorf("the snapshot has the Raft configuration of entry %d; "+
			"the leader announced entry %d, or a different configuration", w.GetConfigurationIndex(), req.ConfigurationIndex)
	}
	return w, nil
}
