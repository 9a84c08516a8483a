package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/meta"
)

// advanceRepair performs the next step of a repair. The next iteration of run retries a failed step.
func (h *stateRepair) advanceRepair(ctx context.Context) {
	d := h.integrity.diverged.Load()
	err := func() error {
		if d.replaced {
			return h.resume(d)
		}
		if _, isLeader := h.raft.isLeader(); isLeader {
			ctx, cancel := context.WithTimeout(ctx, stopTimeout)
			defer cancel()
			return h.transfer.stepDown(ctx) // a diverged leader would return wrong results and send wrong snapshots
		}
		return h.replaceState(ctx, d)
	}()
	if err != nil && ctx.Err() == nil {
		h.log.Warn("failed to replace the state of this node; retrying", "error", err)
	}
}

// resume resumes serving once the replay has reached the previous applied index.
func (h *stateRepair) resume(d *divergence) error {
	if at := h.applied(); at < d.applied {
		return fmt.Errorf("the log is being replayed: at %d of %d", at, d.applied)
	}
	h.integrity.diverged.CompareAndSwap(d, nil)
	h.log.Info("the state of this node was replaced; the node is serving again", "index", h.applied())
	return nil
}

// replaceState replaces the state with the leader's snapshot. It keeps the log, because this node has acknowledged
// entries above the snapshot, and a commit may depend on them (CLUSTER-1).
func (h *stateRepair) replaceState(ctx context.Context, d *divergence) error {
	if !h.installer.installing.TryLock() {
		return errors.New("a snapshot is being installed")
	}
	defer h.installer.installing.Unlock()
	leader, tenure := h.leaders.Now()
	if leader == "" || leader == h.id {
		return errors.New("no other node is the leader")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(tenure, cancel)()
	var in *stagedSnapshot
	err := h.host.Raft().Pull(ctx, leader, func(_ context.Context, req *raft.InstallSnapshotRequest, data io.Reader) error {
		got, err := h.installer.download(req, data)
		if err == nil {
			in = got // download cleans up after an error
		}
		return err
	})
	if err != nil {
		err = fmt.Errorf("pull the state of leader %s: %w", leader, err)
		if in != nil {
			err = errors.Join(err, in.store.Close(), os.RemoveAll(in.path))
		}
		return err
	}
	in.isRepair = true
	if err := h.verifyHash(in, d); err != nil {
		return errors.Join(err, in.store.Close(), os.RemoveAll(in.path))
	}
	resp, err := h.installer.replace(ctx, in, func() (*raft.InstallSnapshotResponse, error) { return h.rejectIfOutdated(in) })
	if err != nil {
		return err
	}
	if !resp.Success {
		return fmt.Errorf("the log of this node no longer holds entry %d, where the state of leader %s ends", in.witness.GetIndex(), leader)
	}
	healed := *d
	healed.replaced = true
	h.integrity.diverged.CompareAndSwap(d, &healed)
	return nil
}

// verifyHash checks that a snapshot has the majority's hash at the index where this node diverged.
func (h *stateRepair) verifyHash(in *stagedSnapshot, d *divergence) (err error) {
	state, err := meta.Open(in.store)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	sum, err := state.HashAt(d.index)
	if err != nil {
		return err
	}
	if string(sum) != d.majorityHash {
		return fmt.Errorf("the received state also differs from the majority at index %d", d.index)
	}
	return nil
}

// rejectIfOutdated rejects a snapshot that ends before this node's log begins: installing it would delete acknowledged
// entries. A log that ends below the snapshot, or has another term at its index, holds no committed entries above it and
// may be cleared.
func (h *stateRepair) rejectIfOutdated(in *stagedSnapshot) (*raft.InstallSnapshotResponse, error) {
	first, err := h.logs.FirstIndex()
	if err != nil {
		return nil, err
	}
	if !h.logs.Continues(in.witness) && first > in.witness.GetIndex() {
		return &raft.InstallSnapshotResponse{}, nil
	}
	return nil, nil
}

// openSnapshot returns this node's state for a peer that is repairing its own (META-9). Only the leader serves it.
func (h *stateRepair) openSnapshot() (*raft.InstallSnapshotRequest, io.ReadCloser, error) {
	term, isLeader := h.raft.isLeader()
	if !isLeader || h.integrity.diverged.Load() != nil {
		return nil, nil, fmt.Errorf("node %s is not the leader, or its own state is not trusted", h.id)
	}
	m, data, err := h.outgoing.Open()
	if err != nil {
		return nil, nil, err
	}
	return &raft.InstallSnapshotRequest{RPCHeader: rpcHeader(h.id), SnapshotVersion: m.Version, Term: term, Size: m.Size,
		LastLogIndex: m.Index, LastLogTerm: m.Term, Configuration: raft.EncodeConfiguration(m.Configuration), ConfigurationIndex: m.ConfigurationIndex}, data, nil
}
