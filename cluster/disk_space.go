package cluster

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/pace"
)

const (
	// spaceInterval is how often free space is checked. While space is low, lowSpaceInterval applies, so that the node
	// leaves Raft before the disk is full.
	spaceInterval    = time.Second
	lowSpaceInterval = 50 * time.Millisecond
	// lowSpaceTransferTimeout limits one attempt to transfer leadership because of low disk space.
	lowSpaceTransferTimeout = 2 * time.Second
)

// spaceWatch monitors free disk space and moves leadership away from a node that is low on space.
type spaceWatch struct {
	cfg      *Config
	log      *slog.Logger
	raft     *raftHandle
	disk     *disk.Watch
	space    *disk.Space
	dirWatch *dataDirWatch
	transfer *leadershipTransfer
	health   *memberHealth
	// leaderIsLow is true while both this node and the leader are low on space. leaderChecked is the time of the last query.
	leaderIsLow   atomic.Bool
	leaderChecked time.Time
	// callbacks are called after each check.
	callbacks []func(free int64)
}

// AfterLook registers a function that receives the free bytes under the data directory about once a second. Periodic work
// can use it instead of a timer that would wake an idle node. Call AfterLook before Run. The function must not block.
func (n *Node) AfterLook(callback func(free int64)) {
	n.spaceWatch.callbacks = append(n.spaceWatch.callbacks, callback)
}

// run tracks the space level, maintains the ballast file, and transfers leadership while space is low.
func (s *spaceWatch) run(ctx context.Context) error {
	lastWarning := ""
	for previous := disk.Roomy; ; {
		level, err := s.check(&lastWarning)
		for _, callback := range s.callbacks {
			callback(s.space.Last().Free)
		}
		switch {
		case level != previous && level == disk.Roomy:
			s.log.Info("disk space is available again: this node resumes normal operation")
		case level > previous:
			raftState := map[bool]string{true: "out", false: "follows"}[level == disk.Full]
			s.log.Error("low disk space: this node is not ready and does not lead, unless the leader is low on space too",
				"error", s.space.Low(), "raft", raftState)
		}
		previous = level
		if _, isLeader := s.raft.isLeader(); isLeader && level > disk.Roomy {
			s.transferLeadership(ctx)
		}
		s.checkLeader(ctx)
		if s.staysReady() {
			err = cmp.Or(err, s.space.Low()) // Ready does not report it.
		}
		next := lowSpaceInterval
		if level == disk.Roomy {
			next = pace.Next(s.cfg.scaleInterval(spaceInterval))
		}
		if !finishRound(ctx, err, next) {
			return nil
		}
	}
}

// staysReady reports whether this node is ready although it is low on space. A leader that is low too has found no voter with
// space, so a load balancer would have no node left for pulls.
func (s *spaceWatch) staysReady() bool { return s.leaderIsLow.Load() && s.space.OnlyLow() }

// checkLeader updates leaderIsLow. The previous result remains in effect during an election.
func (s *spaceWatch) checkLeader(ctx context.Context) {
	if !s.space.OnlyLow() {
		s.leaderIsLow.Store(false)
		return
	}
	_, leader := s.raft.current().LeaderWithID()
	if leader == "" || time.Since(s.leaderChecked) < s.cfg.scaleInterval(spaceInterval) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if h, err := s.health.fetch(ctx, string(leader)); err == nil {
		s.leaderIsLow.Store(h.GetLowOnSpace())
	}
	s.leaderChecked = time.Now()
}

// check measures and returns the space level, which is valid even with an error. It logs an error only if it differs from lastWarning.
func (s *spaceWatch) check(lastWarning *string) (disk.Level, error) {
	done := s.disk.Begin("check the free space") // this can hang too
	_, err := s.space.Look()
	intact := s.dirWatch.missing() == ""
	done()
	if err == nil && intact {
		// This is not watched for hangs: without preallocation the ballast is written, which can take longer than
		// abortAfter.
		err = s.space.Secure()
	}
	if text := fmt.Sprint(err); err != nil && intact && text != *lastWarning { // dataDirWatch reports a missing directory
		s.log.Warn("failed to check the free space or to create the ballast file", "error", err)
		*lastWarning = text
	}
	return s.space.Last().Level, err
}

// transferLeadership transfers leadership to a voter that has space. If there is none, this node remains the leader: it
// rejects writes, but reads need a leader.
func (s *spaceWatch) transferLeadership(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, lowSpaceTransferTimeout)
	defer cancel()
	id, low, err := s.transfer.bestTarget(ctx)
	if err != nil || low {
		return
	}
	if _, err := s.transfer.runUntilNewLeader(ctx, func() raft.Future { return s.transfer.startTo(id) }); err != nil {
		s.log.Debug("failed to transfer leadership while disk space is low; retrying", "to", id, "error", err)
	}
}

// Space returns the latest measurement of the node's disk.
func (n *Node) Space() disk.Figures { return n.space.Last() }
