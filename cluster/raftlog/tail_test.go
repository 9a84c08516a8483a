package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

var errCrash = errors.New("the process has ended")

// crashingDB is a database that simulates a crash at one of its writes, before or after the write is durable.
type crashingDB struct {
	memoryStore
	// left counts down the half-writes until the crash. A negative value means no crash.
	left, writes int
}

func (m *crashingDB) write(do func() error) error {
	m.writes++
	if m.left--; m.left == -1 {
		return errCrash
	}
	err := do()
	if m.left--; m.left == -1 {
		return errCrash
	}
	return err
}

func (m *crashingDB) StoreLogs(l []*raft.Log) error {
	return m.write(func() error { return m.memoryStore.StoreLogs(l) })
}

func (m *crashingDB) DeleteRange(low, high uint64) error {
	return m.write(func() error { return m.memoryStore.DeleteRange(low, high) })
}

func (m *crashingDB) SetUint64(k []byte, v uint64) error {
	return m.write(func() error { return m.memoryStore.SetUint64(k, v) })
}

func always() bool { return true }

func entry(index, term uint64, size int) *raft.Log {
	return &raft.Log{Index: index, Term: term, Type: raft.LogBarrier, Data: bytes.Repeat([]byte{byte(term)}, 1+size),
		Extensions: fmt.Append(nil, index), AppendedAt: time.Unix(int64(index), int64(term))}
}

// entriesOf reads a whole log.
func entriesOf(t *testing.T, log raft.LogStore) (all []*raft.Log) {
	t.Helper()
	first, err := log.FirstIndex()
	last, lerr := log.LastIndex()
	for i := first; i <= last && last > 0 && err == nil; i++ {
		all = append(all, &raft.Log{})
		err = log.GetLog(i, all[len(all)-1])
	}
	if err := errors.Join(err, lerr); err != nil {
		t.Fatal(err)
	}
	return all
}

func equalEntries(a, b []*raft.Log) bool {
	return slices.EqualFunc(a, b, func(a, b *raft.Log) bool { return reflect.DeepEqual(a, b) })
}

func TestTailWritesAreAtomicAcrossCrashes(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	db, path := &crashingDB{memoryStore: memoryStore{raft.NewInmemStore()}, left: -1}, filepath.Join(t.TempDir(), tailName)
	var log *tailStore
	start := func() {
		for err := errCrash; err != nil; {
			db.left = rng.IntN(12)
			if log, _, err = openTail(db, path, func() bool { return rng.IntN(20) > 0 }); err != nil && !errors.Is(err, errCrash) {
				t.Fatal(err)
			}
		}
	}
	start()
	var before []*raft.Log
	next, crashes := uint64(1), 0
	for term := uint64(1); term <= 500; term++ {
		after, err := slices.Clone(before), error(nil)
		switch pick, n := rng.IntN(10), len(before); {
		case pick < 2 && n > 0: // conflicting entries, or the whole log
			cut := n - 1 - rng.IntN(min(n, 4))
			after, err = after[:cut], log.DeleteRange(before[cut].Index, before[n-1].Index)
		case pick < 4 && n > 1: // a compaction
			cut := 1 + rng.IntN(n-1)
			after, err = after[cut:], log.DeleteRange(before[0].Index, before[cut-1].Index)
		default:
			for i := range uint64(1 + rng.IntN(3)) {
				after = append(after, entry(next+i, term, []int{0, 300, blockBytes, tailBytes / 3}[rng.IntN(4)]))
			}
			err = log.StoreLogs(after[n:])
		}
		if err != nil || rng.IntN(10) == 0 {
			log.file.close()
			crashes++
			start()
		}
		got := entriesOf(t, log)
		if !equalEntries(got, after) && (err == nil || !equalEntries(got, before)) {
			t.Fatalf("call %d answered %v: the log has %d entries, which are neither the %d before nor the %d after it", term, err, len(got), len(before), len(after))
		}
		if before = got; len(got) > 0 {
			next = got[len(got)-1].Index + 1
		}
	}
	if log.file.close(); crashes < 50 {
		t.Errorf("only %d crashes", crashes)
	}
}

func TestSmallAppendsWriteDatabaseOncePerGeneration(t *testing.T) {
	db := &crashingDB{memoryStore: memoryStore{raft.NewInmemStore()}, left: -1}
	log, _, err := openTail(db, filepath.Join(t.TempDir(), tailName), always)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	for i := range uint64(tailBytes/blockBytes + 1) {
		if err := log.StoreLog(entry(i+1, 1, 1000)); err != nil {
			t.Fatal(err)
		}
	}
	if db.writes != 4 {
		t.Errorf("got %d writes, want the first lap, its entries, its end, and the second", db.writes)
	}
}

// TestFailedWriteBlocksFurtherChanges matters because a failed write may have reached the disk, and Raft keeps running
// briefly while the node stops.
func TestFailedWriteBlocksFurtherChanges(t *testing.T) {
	db := &crashingDB{memoryStore: memoryStore{raft.NewInmemStore()}, left: -1}
	log, _, err := openTail(db, filepath.Join(t.TempDir(), tailName), always)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if err := log.StoreLog(entry(1, 1, tailBytes/2)); err != nil {
		t.Fatal(err)
	}
	db.left = 3 // the database ends the generation but reports a failure
	if err := log.StoreLog(entry(2, 1, tailBytes/2)); !errors.Is(err, errCrash) {
		t.Fatal(err)
	}
	if err := log.StoreLog(entry(2, 2, 100)); !errors.Is(err, errCrash) {
		t.Errorf("an entry for a lap that no start would read: got %v", err)
	}
	if err := log.DeleteRange(1, 1); !errors.Is(err, errCrash) {
		t.Errorf("a deletion: got %v", err)
	}
}

// crashed stores three entries one by one, and returns the directory as left by a crash and as left by Close.
func crashed(t *testing.T, tail func() bool) (image, closed string) {
	t.Helper()
	image, closed = t.TempDir(), t.TempDir()
	logs, err := Open(Config{Dir: closed, Tail: tail})
	if err != nil {
		t.Fatal(err)
	}
	for i := range uint64(3) {
		err = errors.Join(err, logs.StoreLog(entry(i+1, 1, 100)))
	}
	if err := errors.Join(err, os.CopyFS(image, os.DirFS(closed)), logs.Close()); err != nil {
		t.Fatal(err)
	}
	return image, closed
}

func TestTornLastRecordIsDroppedAndOtherDamageIsRejected(t *testing.T) {
	image, closed := crashed(t, always)
	untailed, _ := crashed(t, func() bool { return false })
	other, _ := crashed(t, always)
	foreign, err := os.ReadFile(filepath.Join(other, tailName))
	if err != nil {
		t.Fatal(err)
	}
	flip := func(at int) func([]byte) []byte { return func(b []byte) []byte { b[at]++; return b } }
	gone := func([]byte) []byte { return nil }
	for name, c := range map[string]struct {
		from   string
		change func([]byte) []byte
		last   uint64 // 0: Open fails
	}{
		"whole":                          {image, bytes.Clone, 3},
		"the last record is torn":        {image, flip(2*blockBytes + 100), 2},
		"its length is torn":             {image, flip(2*blockBytes + 12), 2},
		"an earlier record has changed":  {image, flip(blockBytes + 100), 0},
		"the file is cut short":          {image, func(b []byte) []byte { return b[:blockBytes] }, 0},
		"the file is all zeros":          {image, func(b []byte) []byte { return make([]byte, len(b)) }, 0},
		"it is of another lap":           {image, func([]byte) []byte { return foreign }, 0},
		"the file is gone":               {image, gone, 0},
		"it is gone after Close":         {closed, gone, 3},
		"it is gone and was not allowed": {untailed, gone, 3},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, tailName)
			err := os.CopyFS(dir, os.DirFS(c.from))
			file, rerr := os.ReadFile(path)
			if err = errors.Join(err, rerr, os.Remove(path)); err != nil {
				t.Fatal(err)
			}
			if file = c.change(file); file != nil {
				if err := os.WriteFile(path, file, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			logs, err := Open(Config{Dir: dir})
			if err != nil {
				if c.last != 0 || !strings.Contains(err.Error(), tailName+" is damaged") {
					t.Fatal(err)
				}
				return
			}
			defer logs.Close()
			_, next := logs.Tail(tailBytes)
			if got := entriesOf(t, logs); c.last == 0 || uint64(len(got)) != c.last || next != c.last+1 {
				t.Errorf("got %d entries, measured up to %d; want %d", len(got), next, c.last)
			}
		})
	}
}

// BenchmarkAppend measures the cost of one small proposal on a voter. TMPDIR selects the disk.
func BenchmarkAppend(b *testing.B) {
	for _, tail := range []bool{false, true} {
		b.Run(fmt.Sprint("tail=", tail), func(b *testing.B) {
			logs, err := Open(Config{Dir: b.TempDir(), Fail: func(err error) { b.Fatal(err) }, Tail: func() bool { return tail }})
			if err != nil {
				b.Fatal(err)
			}
			defer logs.Close()
			for i := uint64(1); b.Loop(); i++ {
				logs.StoreLog(entry(i, 1, 500))
			}
		})
	}
}
