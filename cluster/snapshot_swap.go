package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/raftlog"
)

// replace stops Raft, replaces the node's state with the snapshot, and restarts Raft. It blocks new proposals meanwhile.
// skipResponse is called again once Raft is down and the log and state can no longer change.
func (i *installer) replace(
	ctx context.Context, in *stagedSnapshot, skipResponse func() (*raft.InstallSnapshotResponse, error),
) (_ *raft.InstallSnapshotResponse, err error) {
	begun := false
	defer func() {
		switch {
		case !begun:
			err = errors.Join(err, in.store.Close(), os.RemoveAll(in.path))
		case !i.stores.Uses(in.path): // CURRENT may already point to it, so the next start decides
			err = errors.Join(err, in.store.Close())
		}
	}()
	i.logs.Interrupt() // Raft's shutdown would wait for a running compaction
	defer i.logs.Resume()
	if err := lockWithin(&i.lifecycle.replacing, stopTimeout); err != nil {
		return nil, fmt.Errorf("install snapshot: %w", err)
	}
	defer i.lifecycle.replacing.Unlock()
	if i.lifecycle.stopped {
		return nil, errors.New("install snapshot: the node is stopping")
	}
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	release, err := i.raft.acquireExclusive(ctx)
	if err != nil {
		return nil, fmt.Errorf("install snapshot: Raft did not complete its pending requests: %w", err)
	}
	defer release()

	i.host.Raft().Detach()
	if err := i.lifecycle.shutdown(); err != nil {
		i.fatal.fail(err)
		return nil, err
	}
	resp, err := skipResponse()
	if err == nil && resp == nil {
		begun = true
		err = i.swap(in)
		resp = &raft.InstallSnapshotResponse{RPCHeader: rpcHeader(i.id), Term: in.term, Success: true}
	}
	if err == nil {
		err = i.lifecycle.start()
	}
	if err != nil {
		err = fmt.Errorf("install snapshot: %w", err)
		i.fatal.fail(err)
		return nil, err
	}
	return resp, nil
}

// swap runs the steps that require Raft to be down. Each step is durable before the next begins.
func (i *installer) swap(in *stagedSnapshot) error {
	began := time.Now()
	for _, s := range []struct {
		name string
		do   func(*stagedSnapshot) error
	}{
		{"raft is down", i.raiseTerm},
		{"term is raised", func(in *stagedSnapshot) error { return i.stores.Point(in.path) }},
		{"pointer is written", i.swapState},
		{"state is swapped", i.clearLog},
		{"log is wiped", i.writeStub},
	} {
		if err := i.cfg.Step(s.name); err != nil {
			return err
		}
		if err := s.do(in); err != nil {
			return err
		}
	}
	i.log.Info("installed a snapshot", "index", in.witness.GetIndex(), "took", time.Since(began))
	return i.cfg.Step("stub is written")
}

// raiseTerm raises the current term to the snapshot's term. With a lower current term, this node could vote or write
// entries in a term that is already over.
func (i *installer) raiseTerm(in *stagedSnapshot) error {
	term, err := i.logs.GetUint64([]byte(raftlog.TermKey))
	if err != nil && err.Error() != "not found" {
		return fmt.Errorf("read current term: %w", err)
	}
	if goal := max(in.term, in.witness.GetTerm()); term < goal {
		return i.logs.SetUint64([]byte(raftlog.TermKey), goal)
	}
	return nil
}

func (i *installer) swapState(in *stagedSnapshot) error {
	retired := i.stores.Move(in.path, in.store)
	return i.state.Swap(in.store, in.isRepair, retired)
}

// clearLog deletes the log unless it continues from the snapshot. That is the case in a repair, where deleting
// acknowledged entries could lose writes (CLUSTER-1).
func (i *installer) clearLog(in *stagedSnapshot) error {
	if i.logs.Continues(in.witness) {
		return nil
	}
	first, err := i.logs.FirstIndex()
	if err != nil {
		return fmt.Errorf("read first index of the log: %w", err)
	}
	last, err := i.logs.LastIndex()
	if err != nil {
		return fmt.Errorf("read last index of the log: %w", err)
	}
	return i.logs.DeleteRange(first, last)
}

// writeStub writes a no-op with the snapshot's last index and term as the log's only entry. The consistency check of the
// next AppendEntries needs it.
func (i *installer) writeStub(in *stagedSnapshot) error {
	if i.logs.Continues(in.witness) {
		return nil
	}
	return i.logs.StoreLog(&raft.Log{Index: in.witness.GetIndex(), Term: in.witness.GetTerm(), Type: raft.LogNoop})
}

// lockWithin locks mu, or returns an error after d.
func lockWithin(mu *sync.Mutex, d time.Duration) error {
	for deadline := time.Now().Add(d); !mu.TryLock(); {
		if time.Now().After(deadline) {
			return fmt.Errorf("operations that use Raft did not finish within %v", d)
		}
		time.Sleep(time.Millisecond)
	}
	return nil
}
