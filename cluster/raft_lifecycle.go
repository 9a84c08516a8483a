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
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/pulse"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
)

// raftLifecycle starts and stops Raft, both with the node and during a snapshot install, and triggers log compaction.
type raftLifecycle struct {
	id    string
	cfg   *Config
	log   *slog.Logger
	raft  *raftHandle
	state *meta.State
	logs  *raftlog.Store
	// outgoing holds the checkpoints that are sent as snapshots.
	outgoing *state.Checkpoints
	pulse    *pulse.Pulse
	space    *disk.Space
	fatal    *firstError
	// host is nil without a listener.
	host *transport.Host
	// applying is signaled after Raft has passed entries to the state machine.
	applying chan<- struct{}

	// replacing is held while Raft is stopped or replaced, and during a compaction. It guards stopped.
	replacing sync.Mutex
	stopped   bool
	// started is when the current Raft instance was created.
	started atomic.Pointer[time.Time]
}

// config returns the Raft configuration. Package pulse explains the timeouts.
func (l *raftLifecycle) config() *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(l.id)
	c.LeaderLeaseTimeout = l.cfg.scaleTimeout(raftTimeout)
	c.HeartbeatTimeout = c.LeaderLeaseTimeout + time.Millisecond
	c.ElectionTimeout = c.HeartbeatTimeout
	// This timeout can be long, because commitNotifier and commitLearner propagate the commit index sooner.
	c.CommitTimeout = l.cfg.commitTimeout
	c.MaxAppendEntries = 64
	c.BatchApplyCh = true
	c.ShutdownOnRemove = false
	// The live state serves as the snapshot. Raft's trigger counts entries and is disabled; compact triggers by bytes.
	c.NoSnapshotRestoreOnStart = true
	c.SnapshotThreshold = math.MaxUint64
	c.SnapshotInterval = 24 * time.Hour
	c.TrailingLogs = math.MaxUint64
	c.NoLegacyTelemetry = true
	c.Logger = raftlog.NewLogger(l.log)
	return c
}

// start creates a Raft instance on the current log and state.
func (l *raftLifecycle) start() error {
	var trans raft.Transport
	var logs raft.LogStore = l.logs
	if l.host == nil {
		_, trans = raft.NewInmemTransport(raft.ServerAddress(l.id))
	} else {
		instance := l.host.Raft().Instance()
		trans = lowSpaceTransport{l.pulse.Over(instance), l.checkMayCampaign}
		logs = earlyAppendLog{l.logs, l.raft, instance}
	}
	l.started.Store(new(time.Now()))
	snaps := state.NewSnapshots(l.state, l.outgoing.Open, l.fatal.fail)
	fsm := state.NewFSM(l.cfg.Applier(l.state), l.state.Witness(), l.fatal.fail, l.applying)
	r, err := raft.NewRaft(l.config(), fsm, logs, l.logs, snaps, trans)
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	l.raft.set(r)
	return nil
}

// stop shuts Raft down permanently.
func (l *raftLifecycle) stop() error {
	if l.logs != nil {
		l.logs.Interrupt() // a compaction may take longer than stopTimeout
	}
	if err := lockWithin(&l.replacing, stopTimeout); err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	defer l.replacing.Unlock()
	if l.stopped || l.raft.current() == nil {
		return nil
	}
	l.stopped = true
	if l.host != nil {
		l.host.Raft().Detach() // Raft's shutdown waits for its RPCs to peers
	}
	return l.shutdown()
}

// shutdown stops the current Raft instance and waits for it and for running heartbeat handlers. Nothing writes to the log
// afterwards.
func (l *raftLifecycle) shutdown() error {
	done := make(chan error, 1)
	go func() {
		err := l.raft.current().Shutdown().Error()
		if l.host != nil {
			l.host.Raft().Quiesce()
		}
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(stopTimeout):
		return errors.New("stop: Raft is not responding")
	}
}

// checkMayCampaign returns an error if this node should not request votes now, because it is low on disk space.
func (l *raftLifecycle) checkMayCampaign() error {
	low := l.space.Low()
	r := l.raft.current()
	if low == nil || r == nil || l.space.Closed() != nil {
		return low
	}
	lastContact := r.LastContact()
	if start := l.started.Load(); lastContact.Before(*start) {
		lastContact = *start
	}
	if time.Since(lastContact) < lowSpaceCampaignDelay*l.cfg.scaleTimeout(raftTimeout) {
		return low
	}
	return nil
}

// lowSpaceCampaignDelay is how long a node that is low on space waits for another node to be elected, in Raft timeouts.
// It covers several elections, so that a node with space wins if there is one.
const lowSpaceCampaignDelay = 12

// lowSpaceTransport is a Raft transport that sends no vote requests while this node is low on space and another node may
// be elected. If all nodes are low on space, one must eventually lead, because reads need a leader.
type lowSpaceTransport struct {
	*pulse.Transport
	checkMayCampaign func() error
}

// RequestVote implements raft.Transport.
func (t lowSpaceTransport) RequestVote(
	id raft.ServerID, at raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse,
) error {
	if err := t.checkMayCampaign(); err != nil && !args.LeadershipTransfer {
		return err // a transfer is exempt: the leader has no better target, and failing it would leave no leader
	}
	return t.Transport.RequestVote(id, at, args, resp)
}

// RequestPreVote implements raft.WithPreVote.
func (t lowSpaceTransport) RequestPreVote(
	id raft.ServerID, at raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse,
) error {
	if err := t.checkMayCampaign(); err != nil {
		return err
	}
	return t.Transport.RequestPreVote(id, at, args, resp)
}

// compactInterval is how often the size of the log is checked.
const compactInterval = time.Second

// compact keeps the log within LogBytes. Raft counts entries, whose sizes vary by a factor of ten thousand, so compact
// decides when to compact and how many entries to keep.
func (l *raftLifecycle) compact(ctx context.Context) error {
	defer context.AfterFunc(ctx, l.logs.Interrupt)()
	for {
		_ = l.outgoing.Sweep(state.CheckpointIdle) // the next start removes a folder that cannot be removed now
		err := l.compactIfDue()
		if errors.Is(err, errReplacing) {
			err = nil
		}
		if !finishRound(ctx, err, pace.Next(l.cfg.scaleInterval(compactInterval))) {
			return nil
		}
	}
}

func (l *raftLifecycle) compactIfDue() error {
	if l.raft.current().AppliedIndex() <= l.state.Witness().GetIndex() {
		return nil // Raft has applied nothing new since it started
	}
	began, before := time.Now(), l.logs.Bytes()
	if before <= l.cfg.LogBytes {
		return l.limitJoinReplay()
	}
	from, next := l.logs.Tail(l.cfg.LogBytes / 2)
	if err := l.compactNow(next - from); err != nil {
		l.log.Info("log compaction was skipped", "bytes", before, "bound", l.cfg.LogBytes, "error", err)
		return fmt.Errorf("compact the Raft log: %w", err)
	}
	l.log.Info("the log was compacted", "before", before, "after", l.logs.Bytes(), "took", time.Since(began))
	return nil
}

// maxJoinReplay is the length of the log, in entries, beyond which a new node receives a snapshot.
const maxJoinReplay = 2048

// limitJoinReplay deletes the first entry of a long log. Raft sends a snapshot only if an entry is missing, so a new node would
// otherwise apply the cluster's whole history, which is much slower than copying the state. Lagging nodes still find their entries.
func (l *raftLifecycle) limitJoinReplay() error {
	last := l.raft.current().LastIndex()
	if last <= maxJoinReplay || !l.logs.Holds(1) {
		return nil
	}
	if err := l.compactNow(last - 2); err != nil { // the log store keeps one entry more
		return fmt.Errorf("delete the first entry of the Raft log: %w", err)
	}
	return nil
}

var errReplacing = errors.New("a snapshot is being installed, or the node is stopping")

// compactNow makes Raft compact the log to its last keep entries. It fails during a snapshot install, which clears the log
// anyway.
func (l *raftLifecycle) compactNow(keep uint64) error {
	if !l.replacing.TryLock() {
		return errReplacing
	}
	defer l.replacing.Unlock()
	r := l.raft.current()
	err := l.raft.reload(r, func(c *raft.ReloadableConfig) {
		c.TrailingLogs = max(keep, 1) // keep the last entry even if it alone exceeds the limit
	})
	if err != nil {
		return err
	}
	// The request channel is unbuffered, so the future also completes on shutdown.
	err = r.Snapshot().Error()
	if errors.Is(err, raft.ErrNothingNewToSnapshot) || errors.Is(err, raft.ErrRaftShutdown) {
		return nil
	}
	return err
}
