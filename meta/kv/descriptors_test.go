package kv

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// noDescriptorsEnv makes the test binary run as the process that has no file descriptors left. Its value is the store's
// directory.
const noDescriptorsEnv = "PONTOON_KV_HUNGRY"

// The store must still write logs and tables when the rest of the process has used up all descriptors.
func TestAStoreGoesOnWithoutFileDescriptors(t *testing.T) {
	if dir := os.Getenv(noDescriptorsEnv); dir != "" {
		writeWithoutDescriptors(t, dir)
		return
	}
	dir := filepath.Join(t.TempDir(), "state")
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestAStoreGoesOnWithoutFileDescriptors$", "-test.timeout=1m")
	cmd.Env = append(os.Environ(), noDescriptorsEnv+"="+dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	s := open(t, dir, Options{})
	defer func() { ok(t, s.Close()) }()
	if got := len(all(t, s, "", "")); got != rowsWithoutDescriptors {
		t.Errorf("%d rows are left of %d", got, rowsWithoutDescriptors)
	}
}

const rowsWithoutDescriptors = 300

func writeWithoutDescriptors(t *testing.T, dir string) {
	var limit syscall.Rlimit
	ok(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit))
	limit.Cur = 100
	ok(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &limit))
	s := open(t, dir, Options{Memtable: 256 << 10})
	var taken []*os.File
	for {
		f, err := os.Open(os.DevNull)
		if isOutOfDescriptors(err) {
			break
		}
		ok(t, err)
		taken = append(taken, f)
	}
	for i := range uint64(rowsWithoutDescriptors) { // several write buffers
		if err := s.Set(numbered(i), make([]byte, 4<<10)); err != nil {
			t.Fatalf("row %d: %v", i, err)
		}
	}
	if dbOf(s).Metrics().Flush.Count == 0 {
		t.Error("no table was written, so this shows nothing")
	}
	for _, f := range taken {
		ok(t, f.Close())
	}
	ok(t, s.Close())
}

// Failed background work is retried with backoff, and Trouble reports it until it succeeds.
func TestBackgroundErrorsAreRetriedWithBackoff(t *testing.T) {
	logged := make(messages, 100)
	s := open(t, "state", Options{Memory: NewMemory(), Logger: logged})
	defer func() { ok(t, s.Close()) }()
	if err := s.Trouble(); err != nil {
		t.Errorf("a new store has trouble: %v", err)
	}
	tables := &noTablesFS{FS: s.disk.FS, tries: make(chan time.Time, 100)}
	tables.failing.Store(true)
	s.disk.FS = tables
	ok(t, s.Set([]byte("a"), []byte("1")))
	flushed, err := dbOf(s).AsyncFlush()
	ok(t, err)
	const tries = 6 // pauses of 10, 20, 40, 80 and 160 ms
	first := <-tables.tries
	var last time.Time
	for range tries - 1 {
		last = <-tables.tries
	}
	if took := last.Sub(first); took < 310*time.Millisecond {
		t.Errorf("%d tries within %v", tries, took)
	}
	if err := s.Trouble(); !errors.Is(err, syscall.EROFS) {
		t.Errorf("the trouble is %v", err)
	}
	tables.failing.Store(false)
	<-flushed
	if first := <-logged; !strings.Contains(first, "read-only file system") {
		t.Errorf("the logger was told %q", first)
	}
}

// messages is a Logger that collects errors up to its capacity.
type messages chan string

func (messages) Infof(string, ...any) {}

func (m messages) Errorf(format string, args ...any) {
	select {
	case m <- fmt.Sprintf(format, args...):
	default:
	}
}

func (messages) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// noTablesFS is a file system that fails to create tables.
type noTablesFS struct {
	vfs.FS
	failing atomic.Bool
	tries   chan time.Time
}

func (r *noTablesFS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	if filepath.Ext(name) != ".sst" || !r.failing.Load() {
		return r.FS.Create(name, c)
	}
	select {
	case r.tries <- time.Now():
	default: // the channel is full
	}
	return nil, syscall.EROFS
}
