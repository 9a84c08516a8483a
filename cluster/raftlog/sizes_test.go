package raftlog

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/disk"
)

// TestSizeIndexTracksLogSize compares the tracked size with a naive sum.
func TestSizeIndexTracksLogSize(t *testing.T) {
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 1))
		z := sizeIndex{grain: 1000}
		sizes := map[uint64]int64{}
		lo, next := uint64(1), uint64(1)
		for range 3000 {
			switch n := next - lo; {
			case n > 50 && r.IntN(60) == 0:
				lo += r.Uint64N(n)
				z.cutBelow(lo)
			case n > 50 && r.IntN(60) == 0:
				next -= r.Uint64N(20)
				z.cutAbove(next - 1)
			default:
				sizes[next] = 100 + r.Int64N(10)
				z.add(next, sizes[next])
				next++
			}
			want := int64(0)
			for i := lo; i < next; i++ {
				want += sizes[i]
			}
			if off := z.total - want; z.next != next || off > 1100 || off < -1100 {
				t.Fatalf("seed %d: %d bytes in [%d, %d), counted %d to %d", seed, want, lo, next, z.total, z.next)
			}
		}
		from := z.tail(5000)
		kept := int64(0)
		for i := from; i < next; i++ {
			kept += sizes[i]
		}
		if kept > 5100 || kept < 3500 && z.total > 5000 {
			t.Errorf("seed %d: the tail of 5000 bytes has %d", seed, kept)
		}
	}
}

// TestTruncatedLogIsReportedWithAdvice checks that Open fails with recovery advice, unless only unused space was lost.
func TestTruncatedLogIsReportedWithAdvice(t *testing.T) {
	open := func(dir string) (*Store, error) {
		return Open(Config{Dir: dir, Fail: func(err error) { t.Error(err) }})
	}
	storage := t.TempDir()
	logs, err := open(storage)
	if err != nil {
		t.Fatal(err)
	}
	const last = 100
	for i := uint64(1); i <= last; i++ {
		if err := logs.StoreLog(&raft.Log{Index: i, Data: make([]byte, 2000)}); err != nil {
			t.Fatal(err)
		}
	}
	if err := logs.Close(); err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(filepath.Join(storage, "log.db"))
	if err != nil {
		t.Fatal(err)
	}
	refused := 0
	for parts := 1; parts < 32; parts++ {
		dir, size := t.TempDir(), len(data)*parts/32
		if err := os.WriteFile(filepath.Join(dir, "log.db"), data[:size], 0o600); err != nil {
			t.Fatal(err)
		}
		logs, err := open(dir)
		if err != nil {
			if refused++; !strings.Contains(err.Error(), "is damaged") || !strings.Contains(err.Error(), disk.StartAnew) {
				t.Errorf("cut to %d of %d bytes: %v", size, len(data), err)
			}
			continue
		}
		if got, err := logs.LastIndex(); err != nil || got != last {
			t.Errorf("cut to %d of %d bytes it opens, and ends at %d, %v", size, len(data), got, err)
		}
		if err := logs.Close(); err != nil {
			t.Fatal(err)
		}
	}
	if refused < 8 {
		t.Errorf("only %d cuts were refused", refused)
	}
}
