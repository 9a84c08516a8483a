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

// replace puts a state in place of this node's. It keeps everybody away from
// Raft meanwhile. unneeded is asked once more when Raft is down and nothing moves any more.
func (i *installer) replace(ctx context.Context, in *incoming, unneeded func() (*raft.InstallSnapshotResponse, error)) (_ *raft.InstallSnapshotResponse, err error) {
	begun := false
	defer func() {
		switch {
		case !begun:
			err = errors.Join(err, in.store.Close(), os.RemoveAll(in.path))
		case !i.stores.Uses(in.path): // CURRENT may name it already: the next start decides
			err = errors.Join(err, in.store.Close())
		}
	}()
	i.logs.Interrupt() // of a compaction: Raft would wait for it
	defer i.logs.Resume()
	if err := lockWithin(&i.engine.replacing, stopPatience); err != nil {
		return nil, fmt.Errorf("install snapshot: %w", err)
	}
	defer i.engine.replacing.Unlock()
	if i.engine.stopped {
		return nil, errors.New("install snapshot: the node is stopping")
	}
	ctx, cancel := context.WithTimeout(ctx, stopPatience)
	defer cancel()
	release, err := i.raft.alone(ctx)
	if err != nil {
		return nil, fmt.Errorf("install snapshot: Raft did not complete its pending requests: %w", err)
	}
	defer release()

	i.host.Raft().Detach()
	if err := i.engine.shut(); err != nil {
		i.fatal.fail(err)
		return nil, err
	}
	answer, err := unneeded()
	if err == nil && answer == nil {
		begun = true
		err = i.exchange(in)
		answer = &raft.InstallSnapshotResponse{RPCHeader: rpcHeader(i.id), Term: in.term, Success: true}
	}
	if err == nil {
		err = i.engine.start()
	}
	if err != nil {
		err = fmt.Errorf("install snapshot: %w", err)
		i.fatal.fail(err)
		return nil, err
	}
	return answer, nil
}

// exchange is what happens while Raft is down. Each step is durable before the next.
func (i *installer) exchange(in *incoming) error {
	began := time.Now()
	for _, s := range []struct {
		name string
		do   func(*incoming) error
	}{
		{"raft is down", i.raiseTerm},
		{"term is raised", func(in *incoming) error { return i.stores.Point(in.path) }},
		{"pointer is written", i.swapState},
		{"state is swapped", i.wipeLog},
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

// raiseTerm: a state of term t under a lower current term would let this node
// vote for, or write, entries of a term that is over.
func (i *installer) raiseTerm(in *incoming) error {
	term, err := i.logs.GetUint64([]byte(raftlog.TermKey))
	if err != nil && err.Error() != "not found" {
		return fmt.Errorf("read current term: %w", err)
	}
	if goal := max(in.term, in.witness.GetTerm()); term < goal {
		return i.logs.SetUint64([]byte(raftlog.TermKey), goal)
	}
	return nil
}

func (i *installer) swapState(in *incoming) error {
	retired := i.stores.Move(in.path, in.store)
	return i.state.Swap(in.store, in.heals, retired)
}

// wipeLog empties the log, unless it goes on where the state ends: a healed node's
// does, and forgetting entries that it has acknowledged would lose them (CLUSTER-1).
func (i *installer) wipeLog(in *incoming) error {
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

// writeStub leaves the entry at the snapshot's end as the log's only one: what
// leaders compare before their first entry after it.
func (i *installer) writeStub(in *incoming) error {
	if i.logs.Continues(in.witness) {
		return nil
	}
	return i.logs.StoreLog(&raft.Log{Index: in.witness.GetIndex(), Term: in.witness.GetTerm(), Type: raft.LogNoop})
}

// lockWithin gives up after d.
func lockWithin(mu *sync.Mutex, d time.Duration) error {
	for deadline := time.Now().Add(d); !mu.TryLock(); {
		if time.Now().After(deadline) {
			return fmt.Errorf("operations that use Raft did not finish within %v", d)
		}
		time.Sleep(time.Millisecond)
	}
	return nil
}
