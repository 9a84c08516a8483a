package cluster

import (
	"context"
	"io"
	"net"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/state"
)

// Seams are hooks with which tests inject faults into a node's network, disks and clock. A nil hook selects the real
// implementation, and all hooks are nil in a release build. Hooks are called concurrently and on hot paths.
type Seams struct {
	// Dial opens all connections to other nodes, except those of gossip.
	Dial func(ctx context.Context, addr string) (net.Conn, error)
	// LogDisk wraps the disk that stores Raft's log and votes.
	LogDisk func(raftlog.Disk) raftlog.Disk
	// StateDisk is called when a write of the state begins, and the function that it returns when the write ends.
	// Blocking in either simulates a hung disk.
	StateDisk func(what string) (done func())
	// Applier wraps the state machine that Raft applies entries to.
	Applier func(state.Applier) state.Applier
	// Step is called between the steps of a snapshot install, where an error stops the node, and before a term is opened,
	// where an error fails that attempt.
	Step func(name string) error
	// Stream wraps the reader of a snapshot. which is "give" on the sender and "install" on the receiver.
	Stream func(which string, r io.Reader) io.Reader
	// FreeSpace replaces the file system's free space query in a running node.
	FreeSpace func(dir string) (int64, error)
	// Now is the wall clock for log entries, node certificates and the saved confirmation. Nothing else in this package uses it.
	Now func() time.Time
	// Skip is added to the cluster time when a term is opened, so that a simulation can skip idle time while the node is stopped.
	Skip time.Duration
}

func (s *Seams) setDefaults() {
	if s.LogDisk == nil {
		s.LogDisk = func(disk raftlog.Disk) raftlog.Disk { return disk }
	}
	if s.StateDisk == nil {
		s.StateDisk = func(string) func() { return func() {} }
	}
	if s.Applier == nil {
		s.Applier = func(state state.Applier) state.Applier { return state }
	}
	if s.Step == nil {
		s.Step = func(string) error { return nil }
	}
	if s.Stream == nil {
		s.Stream = func(_ string, r io.Reader) io.Reader { return r }
	}
	if s.Now == nil {
		s.Now = time.Now
	}
}
