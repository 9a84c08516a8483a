package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/pontoon-registry/pontoon/cluster/raftlog"
)

// gapCheckingLog checks after every deletion that there is no gap between the state's witness and the log's first entry.
type gapCheckingLog struct {
	raftlog.Disk
	node *Node
	t    testing.TB
	// mu guards deletions, the ranges deleted so far, and failAt, the 1-based number of the deletion that fails.
	mu        sync.Mutex
	deletions [][2]uint64
	failAt    int
	onDelete  func()
}

func (s *gapCheckingLog) DeleteRange(low, high uint64) error {
	s.mu.Lock()
	s.deletions = append(s.deletions, [2]uint64{low, high})
	fail := len(s.deletions) == s.failAt
	s.mu.Unlock()
	if s.onDelete != nil {
		s.onDelete()
	}
	if fail {
		return errors.New("input/output error")
	}
	err := s.Disk.DeleteRange(low, high)
	first, ferr := s.FirstIndex()
	if ferr != nil || first > s.node.state.Witness().GetIndex()+1 {
		s.t.Errorf("after deleting %d to %d the log begins at %d, the witness is %d: %v", low, high, first, s.node.state.Witness().GetIndex(), ferr)
	}
	return err
}

// wrap implements Config.LogDisk. It wraps only the first log that is opened.
func (s *gapCheckingLog) wrap(disk raftlog.Disk) raftlog.Disk {
	if s.Disk != nil {
		return disk
	}
	s.Disk = disk
	return s
}

// deleteBatch is the number of entries that raftlog deletes in one step.
const deleteBatch = 512

// fill writes about the given number of bytes, and returns the number of commands.
func fill(t testing.TB, n *testNode, bytes int) (count int) {
	t.Helper()
	for written := 0; written < bytes; count++ {
		c := putNode(fmt.Sprintf("filler-%d", count%50), strings.Repeat("x", 200)+":1")
		c.Envelope.RequestId = strings.Repeat("r", 4000)
		mustWrite(t, n, c)
		written += 4200
	}
	return count
}

// TestCompactionLimitsLogSizeWithoutGap checks the log's size limit and first index during writes and after a restart.
func TestCompactionLimitsLogSizeWithoutGap(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		cfg := testConfig(t, &testMark{})
		cfg.LogBytes = 256 << 10
		checked := &gapCheckingLog{t: t}
		cfg.LogDisk = checked.wrap
		node, err := startWith(t, cfg, func(n *Node) { checked.node = n })
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "it is ready", func() error { return node.Ready(t.Context()) })
		fill(t, node, 1<<20)
		eventually(t, "the log is within its bound", func() error {
			if got := node.logs.Bytes(); got > cfg.LogBytes {
				return fmt.Errorf("%d bytes", got)
			}
			return nil
		})
		checked.mu.Lock()
		if len(checked.deletions) == 0 {
			t.Error("nothing was deleted")
		}
		checked.mu.Unlock()
		got := positionOf(t, node.Node)
		if got.first < 2 || got.first > got.witness+1 || node.logs.Bytes() < cfg.LogBytes/8 {
			t.Errorf("got %+v with %d bytes: some of the log is kept for nodes that were away", got, node.logs.Bytes())
		}
		counted := node.logs.Bytes()
		hashed, sum := node.State()
		node = node.restart(t)
		if measured := node.logs.Bytes(); measured < counted*9/10 || measured > counted*11/10 {
			t.Errorf("the log was measured to have %d bytes, counted to have %d", measured, counted)
		}
		if again, after := node.State(); again < hashed || again == hashed && !bytes.Equal(sum, after) {
			t.Errorf("after the restart the state is at %d, it was at %d", again, hashed)
		}
	})
}

// TestFailedCompactionStopsNodeAndRestartRecovers verifies that the node can restart, because the witness covers all entries that
// were deleted before the failure.
func TestFailedCompactionStopsNodeAndRestartRecovers(t *testing.T) {
	t.Parallel()
	simulated(t, func(t testing.TB) {
		cfg := testConfig(t, &testMark{})
		checked := &gapCheckingLog{t: t}
		cfg.LogDisk = checked.wrap
		node, err := startWith(t, cfg, func(n *Node) { checked.node = n })
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "it is ready", func() error { return node.Ready(t.Context()) })
		count := fill(t, node, (deleteBatch*2+200)*4200)
		checked.mu.Lock()
		checked.failAt = 2
		checked.mu.Unlock()
		r := node.raft.current()
		c := r.ReloadableConfig()
		c.TrailingLogs = 10
		if err := r.ReloadConfig(c); err != nil {
			t.Fatal(err)
		}
		if err := r.Snapshot().Error(); err == nil {
			t.Fatal("the compaction went on after a failed deletion")
		}
		<-node.ended
		if node.err == nil || !strings.Contains(node.err.Error(), "input/output error") {
			t.Errorf("the node ended with %v", node.err)
		}
		again := node.restart(t)
		eventually(t, "it is ready again", func() error { return again.Ready(t.Context()) })
		got := positionOf(t, again.Node)
		if got.first != checked.deletions[0][1]+1 || got.applied < uint64(count) {
			t.Errorf("got %+v, the first step deleted up to %d", got, checked.deletions[0][1])
		}
		compactAll(t, again.Node, 10)
	})
}
