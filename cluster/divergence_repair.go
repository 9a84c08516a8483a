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
func (r *stateRepair) advanceRepair(ctx context.Context) error {
	d := r.integrity.diverged.Load()
	err := func() error {
		if d.replaced {
			return r.resume(d)
		}
		if _, isLeader := r.raft.isLeader(); isLeader {
			ctx, cancel := context.WithTimeout(ctx, stopTimeout)
			defer cancel()
			return r.transfer.stepDown(ctx) // a diverged leader would return wrong results and send wrong snapshots
		}
		return r.replaceState(ctx, d)
	}()
	if err != nil && ctx.Err() == nil {
		r.log.Warn("failed to replace the state of this node; retrying", "error", err)
	}
	return err
}

// resume resumes serving once the replay has reached the previous applied index.
func (r *stateRepair) resume(d *divergence) error {
	if at := r.applied(); at < d.applied {
		return fmt.Errorf("the log is being replayed: at %d of %d", at, d.applied)
	}
	r.integrity.diverged.CompareAndSwap(d, nil)
	r.log.Info("the state of this node was replaced; the node is serving again", "index", r.applied())
	return nil
}

// replaceState replaces the state with the leader's snapshot. It keeps the log, because this node has acknowledged
// entries above the snapshot, and a commit may depend on them (CLUSTER-1).
func (r *stateRepair) replaceState(ctx context.Context, d *divergence) error {
	if !r.installer.installing.TryLock() {
		return errors.New("a snapshot is being installed")
	}
	defer r.installer.installing.Unlock()
	leader, tenure := r.leaders.Now()
	if leader == "" || leader == r.id {
		return errors.New("no other node is the leader")
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(tenure, cancel)()
	var snapshot *stagedSnapshot
	err := r.host.Raft().Pull(ctx, leader, func(_ context.Context, req *raft.InstallSnapshotRequest, data io.Reader) error {
		got, err := r.installer.download(req, data)
		if err == nil {
			snapshot = got // download cleans up after an error
		}
		return err
	})
	if err != nil {
		err = fmt.Errorf("pull the state of leader %s: %w", leader, err)
		if snapshot != nil {
			err = errors.Join(err, snapshot.store.Close(), os.RemoveAll(snapshot.path))
		}
		return err
	}
	snapshot.isRepair = true
	if err := r.verifyHash(ctx, snapshot, d); err != nil {
		return errors.Join(err, snapshot.store.Close(), os.RemoveAll(snapshot.path))
	}
	resp, err := r.installer.replace(ctx, snapshot, func() (*raft.InstallSnapshotResponse, error) { return r.rejectIfOutdated(snapshot) })
	if err != nil {
		return err
	}
	if !resp.Success {
		return fmt.Errorf("the log of this node no longer holds entry %d, where the state of leader %s ends",
			snapshot.witness.GetIndex(), leader)
	}
	updated := *d
	updated.replaced = true
	r.integrity.diverged.CompareAndSwap(d, &updated)
	return nil
}

// verifyHash checks that a snapshot has the majority's hash at the index where this node diverged, or at a later one.
func (r *stateRepair) verifyHash(ctx context.Context, snapshot *stagedSnapshot, d *divergence) (err error) {
	state, err := meta.Open(snapshot.store)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	if sum, err := state.HashAt(d.index); err == nil && string(sum) == d.majorityHash {
		return nil
	}
	// A snapshot has only its last hash and the recorded ones. It has no vote, because it is a copy of the leader's state.
	if result := r.compareWithVoters(ctx, "", state, d.index).result; result != hashesAgree && result != othersDiverged {
		return fmt.Errorf("no majority confirms the received state at index %d or later", d.index)
	}
	return nil
}

// rejectIfOutdated rejects a snapshot that ends before this node's log begins: installing it would delete acknowledged
// entries. A log that ends below the snapshot, or has another term at its index, holds no committed entries above it and
// may be cleared.
func (r *stateRepair) rejectIfOutdated(snapshot *stagedSnapshot) (*raft.InstallSnapshotResponse, error) {
	first, err := r.logs.FirstIndex()
	if err != nil {
		return nil, err
	}
	if !r.logs.Continues(snapshot.witness) && first > snapshot.witness.GetIndex() {
		return &raft.InstallSnapshotResponse{}, nil
	}
	return nil, nil
}

// openSnapshot returns this node's state for a peer that is repairing its own (META-9). Only the leader serves it.
func (r *stateRepair) openSnapshot() (*raft.InstallSnapshotRequest, io.ReadCloser, error) {
	term, isLeader := r.raft.isLeader()
	if !isLeader || r.integrity.diverged.Load() != nil {
		return nil, nil, fmt.Errorf("node %s is not the leader, or its own state is not trusted", r.id)
	}
	m, data, err := r.outgoing.Open()
	if err != nil {
		return nil, nil, err
	}
	return &raft.InstallSnapshotRequest{
		RPCHeader:          rpcHeader(r.id),
		SnapshotVersion:    m.Version,
		Term:               term,
		Size:               m.Size,
		LastLogIndex:       m.Index,
		LastLogTerm:        m.Term,
		Configuration:      raft.EncodeConfiguration(m.Configuration),
		ConfigurationIndex: m.ConfigurationIndex,
	}, data, nil
}
