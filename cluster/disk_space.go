package cluster

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/pace"
)

const (
	// spaceEvery is how often the free space is asked for, spaceClosely how often while it is low: what is
	// left then must last until the node is out of Raft.
	spaceEvery   = time.Second
	spaceClosely = 50 * time.Millisecond
	// handOverTime bounds one attempt to hand leadership over for want of space.
	handOverTime = 2 * time.Second
)

// spaceWatch keeps leadership away from a node without space.
type spaceWatch struct {
	cfg      *Config
	log      *slog.Logger
	raft     *handle
	disk     *disk.Watch
	space    *disk.Space
	taken    *takenWatch
	handover *handover
	// after hears of each look.
	after []func(free int64)
}

// AfterLook has a function called with the free bytes under the data directory, about every second: for whoever would else wake the
// node by a timer of its own. Call it before Run. The function must not block.
func (n *Node) AfterLook(hear func(free int64)) {
	n.spaceWatch.after = append(n.spaceWatch.after, hear)
}

// run keeps the level current, the ballast whole, and leadership away from a node without space.
func (s *spaceWatch) run(ctx context.Context) error {
	said := ""
	for before := disk.Roomy; ; {
		now := s.look(&said)
		for _, hear := range s.after {
			hear(s.space.Last().Free)
		}
		switch {
		case now != before && now == disk.Roomy:
			s.log.Info("disk space is available again: this node resumes normal operation")
		case now > before:
			s.log.Error("low disk space: this node is not ready, and becomes leader only if no other node can", "error", s.space.Low(), "raft", map[bool]string{true: "out", false: "follows"}[now == disk.Full])
		}
		before = now
		if _, leads := s.raft.leads(); leads && now > disk.Roomy {
			s.yield(ctx)
		}
		next := spaceClosely
		if now == disk.Roomy {
			next = pace.Next(s.cfg.brisk(spaceEvery))
		}
		if !pace.Sleep(ctx, next) {
			return nil
		}
	}
}

// look answers the level, and says once what keeps it from knowing.
func (s *spaceWatch) look(said *string) disk.Level {
	done := s.disk.Begin("check the free space") // a hung disk may not answer this either
	_, err := s.space.Look()
	ours := s.taken.missing() == ""
	done()
	if err == nil && ours {
		// Not watched: where the file system cannot allocate it is written, and a large one takes longer than abortAfter.
		err = s.space.Secure()
	}
	if text := fmt.Sprint(err); err != nil && ours && text != *said { // else takenWatch has the word
		s.log.Warn("failed to check the free space or to create the ballast file", "error", err)
		*said = text
	}
	return s.space.Last().Level
}

// yield gives leadership to a voter with space. Where none has, this node goes on leading: it takes no
// writes (stamp), but reads need a leader.
func (s *spaceWatch) yield(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, handOverTime)
	defer cancel()
	id, low, err := s.handover.ablest(ctx)
	if err != nil || low {
		return
	}
	if _, err := s.handover.over(ctx, func() raft.Future { return s.handover.to(id) }); err != nil {
		s.log.Debug("failed to transfer leadership while disk space is low; retrying", "to", id, "error", err)
	}
}

// Space is where this node's disk stands.
func (n *Node) Space() disk.Figures { return n.space.Last() }
