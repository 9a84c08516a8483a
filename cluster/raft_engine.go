package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/pulse"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
)

// engine makes Raft and ends it: at the start and the end of a node, and in the middle of an install.
type engine struct {
	id    string
	cfg   *Config
	log   *slog.Logger
	raft  *handle
	state *meta.State
	logs  *raftlog.Store
	// outgoing are the checkpoints that are sent.
	outgoing *state.Checkpoints
	pulse    *pulse.Pulse
	space    *disk.Space
	fatal    *firstError
	// host is nil without a listener.
	host *transport.Host
	// applying gets a token after Raft has handed the state something to apply.
	applying chan<- struct{}

	// replacing is held by who takes Raft down, and by compactions. It guards stopped.
	replacing sync.Mutex
	stopped   bool
	// started is when the Raft that runs now was made.
	started atomic.Pointer[time.Time]
}

// config is how Raft is set here; pulse says why the timeouts are as they are.
func (e *engine) config() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(e.id)
	c.LeaderLeaseTimeout = e.cfg.scaled(raftTimeout)
	c.HeartbeatTimeout = c.LeaderLeaseTimeout + time.Millisecond
	c.ElectionTimeout = c.HeartbeatTimeout
	// Followers hear of a commit with the next append, no later than this. It is long: teller and learner bring the
	// news.
	c.CommitTimeout = e.cfg.commitTimeout
	c.MaxAppendEntries = 64
	c.BatchApplyCh = true
	c.ShutdownOnRemove = false
	// The live state is the snapshot. Raft triggers by entries; compact does, by bytes.
	c.NoSnapshotRestoreOnStart = true
	c.SnapshotThreshold = math.MaxUint64
	c.SnapshotInterval = 24 * time.Hour
	c.TrailingLogs = math.MaxUint64
	c.NoLegacyTelemetry = true
	c.Logger = raftlog.NewLogger(e.log)
	return c
}

// start makes a new Raft on the log and the state as they are.
func (e *engine) start() error {
	var trans raft.Transport
	if e.host == nil {
		_, trans = raft.NewInmemTransport(raft.ServerAddress(e.id))
	} else {
		trans = reluctant{e.pulse.Over(e.host.Raft().Instance()), e.stands}
	}
	e.started.Store(new(time.Now()))
	snaps := state.NewSnapshots(e.state, e.outgoing.Open, e.fatal.fail)
	feed := state.NewFSM(e.cfg.Applier(e.state), e.state.Witness(), e.fatal.fail, e.applying)
	r, err := raft.NewRaft(e.config(), feed, e.logs, e.logs, snaps, trans)
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	e.raft.set(r)
	return nil
}

// stop shuts Raft down for good.
func (e *engine) stop() error {
	if e.logs != nil {
		e.logs.Interrupt() // a compaction may take longer than anybody waits
	}
	if err := lockWithin(&e.replacing, stopPatience); err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	defer e.replacing.Unlock()
	if e.stopped || e.raft.now() == nil {
		return nil
	}
	e.stopped = true
	if e.host != nil {
		e.host.Raft().Detach() // Raft waits for its calls to peers
	}
	return e.shut()
}

// shut shuts the Raft that runs down and waits for it, and for the heartbeats in it: nothing writes to the log after.
func (e *engine) shut() error {
	done := make(chan error, 1)
	go func() {
		err := e.raft.now().Shutdown().Error()
		if e.host != nil {
			e.host.Raft().Quiesce()
		}
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(stopPatience):
		return errors.New("stop: Raft is not responding")
	}
}

// stands is the reason for which this node asks for no votes now; nil without one.
func (e *engine) stands() error {
	low := e.space.Low()
	r := e.raft.now()
	if low == nil || r == nil || e.space.Closed() != nil {
		return low
	}
	heard := r.LastContact()
	if start := e.started.Load(); heard.Before(*start) {
		heard = *start
	}
	if time.Since(heard) < lowPatience*e.cfg.scaled(raftTimeout) {
		return low
	}
	return nil
}

// lowPatience is for how long a node without space leaves it to others to be elected, in timeouts of Raft. It is
// several elections: whoever has space wins one of them, if anybody has.
const lowPatience = 12

// reluctant is Raft's transport of a node that should not lead while its space is low: it asks nobody for a vote while
// anybody else may be elected. Where all are low, one must lead in the end, or nobody could read.
type reluctant struct {
	*pulse.Transport
	stands func() error
}

// RequestVote implements raft.Transport.
func (r reluctant) RequestVote(id raft.ServerID, at raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	if err := r.stands(); err != nil && !args.LeadershipTransfer {
		return err // whoever hands over to this node has nobody better; to refuse would leave the cluster without a leader
	}
	return r.Transport.RequestVote(id, at, args, resp)
}

// RequestPreVote implements raft.WithPreVote.
func (r reluctant) RequestPreVote(id raft.ServerID, at raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := r.stands(); err != nil {
		return err
	}
	return r.Transport.RequestPreVote(id, at, args, resp)
}

// compactEvery is how often the log is measured.
const compactEvery = time.Second

// compact keeps the log within LogBytes. Raft counts entries, which differ in
// size by a factor of ten thousand, so it is told when, and what to keep: half of LogBytes.
func (e *engine) compact(ctx context.Context) error {
	defer context.AfterFunc(ctx, e.logs.Interrupt)()
	return every(ctx, e.cfg.brisk(compactEvery), func(context.Context) error {
		_ = e.outgoing.Sweep(state.CheckpointIdle) // a folder that cannot be removed now is removed at the next start
		if e.logs.Bytes() <= e.cfg.LogBytes {
			return nil
		}
		if e.raft.now().AppliedIndex() <= e.state.Witness().GetIndex() {
			return nil // Raft has nothing new to compact since it started
		}
		began, before := time.Now(), e.logs.Bytes()
		if err := e.compactNow(); err != nil {
			e.log.Info("log compaction was skipped", "bytes", before, "bound", e.cfg.LogBytes, "error", err)
			return nil // an error of the disk has ended the node already
		}
		e.log.Info("the log was compacted", "before", before, "after", e.logs.Bytes(), "took", time.Since(began))
		return nil
	})
}

// compactNow makes Raft compact, down to half of LogBytes. It waits while a state
// is installed, which wipes the log anyhow.
func (e *engine) compactNow() error {
	if !e.replacing.TryLock() {
		return errors.New("a snapshot is being installed, or the node is stopping")
	}
	defer e.replacing.Unlock()
	from, next := e.logs.Tail(e.cfg.LogBytes / 2)
	r := e.raft.now()
	err := e.raft.reload(r, func(c *raft.ReloadableConfig) {
		c.TrailingLogs = max(next-from, 1) // the last may be larger than what is kept: see deleteBelow
	})
	if err != nil {
		return err
	}
	// Shutdown answers it too: the channel is not buffered.
	err = r.Snapshot().Error()
	if errors.Is(err, raft.ErrNothingNewToSnapshot) || errors.Is(err, raft.ErrRaftShutdown) {
		return nil
	}
	return err
}
