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

// mend goes on with healing: each failure is tried again at the next comparison.
func (h *healing) mend(ctx context.Context) {
	d := h.integrity.diverged.Load()
	err := func() error {
		if d.healed {
			return h.resume(d)
		}
		if _, leads := h.raft.leads(); leads {
			ctx, cancel := context.WithTimeout(ctx, stopPatience)
			defer cancel()
			return h.handover.stepDown(ctx) // its answers would be wrong, and its state is no model
		}
		return h.heal(ctx, d)
	}()
	if err != nil && ctx.Err() == nil {
		h.log.Warn("failed to replace the state of this node; retrying", "error", err)
	}
}

// resume serves again once the replay has come to where this node was.
func (h *healing) resume(d *divergence) error {
	if at := h.applied(); at < d.applied {
		return fmt.Errorf("the log is being replayed: at %d of %d", at, d.applied)
	}
	h.integrity.diverged.CompareAndSwap(d, nil)
	h.log.Info("the state of this node was replaced; the node is serving again", "index", h.applied())
	return nil
}

// heal replaces the state by the leader's, and keeps the log: entries above the
// state that it gets were acknowledged by this node, and may count (CLUSTER-1).
func (h *healing) heal(ctx context.Context, d *divergence) error {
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
	var in *incoming
	err := h.host.Raft().Pull(ctx, leader, func(_ context.Context, req *raft.InstallSnapshotRequest, data io.Reader) error {
		got, err := h.installer.download(req, data)
		if err == nil {
			in = got // else it is closed already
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
	in.heals = true
	if err := h.agreesWith(in, d); err != nil {
		return errors.Join(err, in.store.Close(), os.RemoveAll(in.path))
	}
	answer, err := h.installer.replace(ctx, in, func() (*raft.InstallSnapshotResponse, error) { return h.unfit(in) })
	if err != nil {
		return err
	}
	if !answer.Success {
		return fmt.Errorf("the log of this node no longer holds entry %d, where the state of leader %s ends", in.witness.GetIndex(), leader)
	}
	healed := *d
	healed.healed = true
	h.integrity.diverged.CompareAndSwap(d, &healed)
	return nil
}

// agreesWith believes a state only if it has the majority's hash where this node's was found odd.
func (h *healing) agreesWith(in *incoming, d *divergence) (err error) {
	state, err := meta.Open(in.store)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	sum, err := state.HashAt(d.index)
	if err != nil {
		return err
	}
	if string(sum) != d.theirs {
		return fmt.Errorf("the received state also differs from the majority at index %d", d.index)
	}
	return nil
}

// unfit refuses a state that this log does not go on from and that lies within it:
// wiping the log would forget what this node has acknowledged. A log that ends
// below the state, or has another term there, has nothing above it that ever counted.
func (h *healing) unfit(in *incoming) (*raft.InstallSnapshotResponse, error) {
	first, err := h.logs.FirstIndex()
	if err != nil {
		return nil, err
	}
	if !h.logs.Continues(in.witness) && first > in.witness.GetIndex() {
		return &raft.InstallSnapshotResponse{}, nil
	}
	return nil, nil
}

// give answers the state of this node for one that heals itself (META-9). Only the leader's is given.
func (h *healing) give() (*raft.InstallSnapshotRequest, io.ReadCloser, error) {
	term, leads := h.raft.leads()
	if !leads || h.integrity.diverged.Load() != nil {
		return nil, nil, fmt.Errorf("node %s is not the leader, or its own state is not trusted", h.id)
	}
	m, data, err := h.outgoing.Open()
	if err != nil {
		return nil, nil, err
	}
	return &raft.InstallSnapshotRequest{RPCHeader: rpcHeader(h.id), SnapshotVersion: m.Version, Term: term, Size: m.Size,
		LastLogIndex: m.Index, LastLogTerm: m.Term, Configuration: raft.EncodeConfiguration(m.Configuration), ConfigurationIndex: m.ConfigurationIndex}, data, nil
}
