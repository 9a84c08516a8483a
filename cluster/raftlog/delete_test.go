package raftlog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// checkedDisk records each step of a deletion, and checks that the log never starts after the state's witness.
type checkedDisk struct {
	Disk
	t         testing.TB
	witness   uint64
	deletions [][2]uint64
	onDelete  func()
}

func (d *checkedDisk) DeleteRange(low, high uint64) error {
	d.deletions = append(d.deletions, [2]uint64{low, high})
	d.onDelete()
	err := d.Disk.DeleteRange(low, high)
	if first, ferr := d.FirstIndex(); ferr != nil || first > d.witness+1 {
		d.t.Errorf("after deleting %d to %d the log begins at %d, the witness is %d: %v", low, high, first, d.witness, ferr)
	}
	return err
}

// TestCrashDuringCompactionNeedsNoRepair simulates a crash after the witness is stored and after each step of the
// deletion.
func TestCrashDuringCompactionNeedsNoRepair(t *testing.T) {
	logs := memoryLog(t, 1, 2000, 3)
	if err := logs.SetUint64([]byte(TermKey), 3); err != nil {
		t.Fatal(err)
	}
	w := &metav1.Witness{Index: 1990, Term: 3}
	watch := &checkedDisk{Disk: logs.disk, t: t, witness: w.GetIndex()}
	logs.disk = watch
	steps := 0
	watch.onDelete = func() {
		steps++
		// A restart at this point must neither fail nor need a repair.
		first, _ := logs.disk.FirstIndex()
		if err := Mend(logs, w, 1980); err != nil {
			t.Errorf("a start before step %d: %v", steps, err)
		}
		if again, _ := logs.disk.FirstIndex(); again != first {
			t.Errorf("a start before step %d mended what was whole", steps)
		}
	}
	if err := logs.DeleteRange(1, 1990); err != nil {
		t.Fatal(err)
	}
	if steps != (1990+deleteEntries-1)/deleteEntries {
		t.Errorf("%d steps", steps)
	}
	if err := Mend(logs, w, 1980); err != nil {
		t.Errorf("a start after the last: %v", err)
	}
}

// TestDeletionsLeaveNoHole checks that deletions from either end leave no gap, and are interrupted only where that is
// safe.
func TestDeletionsLeaveNoHole(t *testing.T) {
	for _, c := range []struct {
		name      string
		low, high uint64
		first     func(steps [][2]uint64) bool
	}{
		{"the beginning, from below", 1, 1500, func(s [][2]uint64) bool { return s[0][0] == 1 }},
		{"the end, from above", 100, 2000, func(s [][2]uint64) bool { return s[0][1] == 2000 }},
		{"all, from above", 1, 2000, func(s [][2]uint64) bool { return s[0][1] == 2000 }},
		{"more than there is", 0, 1 << 40, func(s [][2]uint64) bool { return s[0][1] == 2000 }},
	} {
		t.Run(c.name, func(t *testing.T) {
			logs := memoryLog(t, 1, 2000, 1)
			watch := &checkedDisk{Disk: logs.disk, t: t, witness: 2000}
			logs.disk = watch
			watch.onDelete = func() {
				first, _ := logs.disk.FirstIndex()
				last, _ := logs.disk.LastIndex()
				var l raft.Log
				for i := first; i <= last && i > 0; i++ {
					if logs.disk.GetLog(i, &l) != nil {
						t.Fatalf("a hole at %d", i)
					}
				}
			}
			if err := logs.DeleteRange(c.low, c.high); err != nil {
				t.Fatal(err)
			}
			if len(watch.deletions) < 2 || !c.first(watch.deletions) {
				t.Errorf("steps %v", watch.deletions)
			}
			watch.onDelete()
		})
	}
	logs := memoryLog(t, 1, 2000, 1)
	logs.Interrupt()
	if err := logs.DeleteRange(1, 1500); !errors.Is(err, errInterrupted) {
		t.Errorf("a compaction that was interrupted: %v", err)
	}
	if err := logs.DeleteRange(1, 2000); err != nil {
		t.Errorf("a wipe that was interrupted: %v", err)
	}
}

// TestWritesContinueDuringCompaction checks that a write waits for one step of the compaction, not for all of it.
func TestWritesContinueDuringCompaction(t *testing.T) {
	var err error
	for range 10 { // a busy machine may delay the writer
		if err = writeWhileCompacting(t); err == nil {
			return
		}
	}
	t.Error(err)
}

func writeWhileCompacting(t testing.TB) error {
	t.Helper()
	const steps = 7
	disk := &slowDeletes{memoryStore: memoryStore{raft.NewInmemStore()}}
	logs := newStore(disk, func(err error) { t.Error(err) })
	for i := uint64(1); i <= deleteEntries*8; i++ {
		if err := logs.StoreLog(&raft.Log{Index: i, Term: 1}); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	var deleting sync.WaitGroup
	deleting.Go(func() {
		defer cancel()
		if err := logs.DeleteRange(1, deleteEntries*steps); err != nil {
			t.Error(err)
		}
	})
	between := 0
	for index := uint64(deleteEntries*8 + 1); ctx.Err() == nil; index++ {
		disk.writing.Store(true)
		if err := logs.StoreLog(&raft.Log{Index: index, Term: 1}); err != nil {
			t.Error(err)
			break
		}
		disk.writing.Store(false)
		if done := disk.steps.Load(); done > 0 && done < steps {
			between++
		}
	}
	deleting.Wait()
	if got := disk.steps.Load(); between == 0 || got != steps {
		return fmt.Errorf("%d were done between the %d steps of the compaction", between, got)
	}
	return nil
}

// slowDeletes delays each step of a deletion until a writer is waiting.
type slowDeletes struct {
	memoryStore
	writing atomic.Bool
	steps   atomic.Int64
}

func (s *slowDeletes) DeleteRange(low, high uint64) error {
	for end := time.Now().Add(10 * time.Second); !s.writing.Load() && time.Now().Before(end); {
		<-time.After(time.Millisecond)
	}
	<-time.After(10 * time.Millisecond) // until the writer is blocked
	defer s.steps.Add(1)
	return s.memoryStore.DeleteRange(low, high)
}
