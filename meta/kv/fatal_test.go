package kv

import (
	"errors"
	"io/fs"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// blockingFatal returns an Options.Fatal that never returns, and a function that checks its first error.
func blockingFatal(t *testing.T) (fatal func(error), expectFatal func(want error)) {
	ends := make(chan error)
	return func(err error) { ends <- err; select {} }, func(want error) {
		t.Helper()
		select {
		case err := <-ends:
			if !IsError(err) || !errors.Is(err, want) || strings.Contains(err.Error(), "\n") {
				t.Errorf("told %q, want one line for %q", err, want)
			}
		case <-time.After(time.Minute):
			t.Fatal("Fatal is not told")
		}
	}
}

// The failures occur during log rotation or in a background goroutine.
func TestFatalIsCalledBeforePebblePanics(t *testing.T) {
	for name, c := range map[string]struct {
		op   errorfs.OpKind
		path string
	}{
		"write a log":        {errorfs.OpFileWrite, "state/*.log"},
		"sync a log":         {errorfs.OpFileSyncData, "state/*.log"},
		"create a log":       {errorfs.OpCreate, "state/*.log"},
		"reuse a log":        {errorfs.OpReuseForWrite, "state/*.log"},
		"sync the folder":    {errorfs.OpFileSync, "state"},
		"write the MANIFEST": {errorfs.OpFileWrite, "state/MANIFEST-*"},
	} {
		t.Run(name, func(t *testing.T) {
			var failing atomic.Bool
			disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
				if matches, _ := filepath.Match(c.path, op.Path); matches && op.Kind == c.op && failing.Load() {
					return syscall.EIO
				}
				return nil
			}))
			fatal, expectFatal := blockingFatal(t)
			s, err := openOn(&reserveFS{FS: disk}, "state", Options{Memtable: 64 << 10, Fatal: fatal})
			ok(t, err)
			failing.Store(true)
			go func() {
				for t.Context().Err() == nil && s.Set([]byte("fills the log"), make([]byte, 64<<10)) == nil {
				}
			}()
			expectFatal(syscall.EIO)
		})
	}
}

// A failed commit or Close returns an error instead of calling Fatal.
func TestCommitAndCloseErrorsAreNotFatal(t *testing.T) {
	for name, call := range map[string]func(*Store) error{
		"close": (*Store).Close,
		"commit": func(s *Store) (err error) {
			for ; err == nil; time.Sleep(time.Millisecond) { // the log is written asynchronously, so a later commit fails
				err = s.Set([]byte("k"), make([]byte, 200))
			}
			return err
		},
	} {
		memory := NewMemory()
		s, err := Open("state", Options{Memory: memory, Fatal: func(err error) { t.Errorf("%s is fatal: %v", name, err) }})
		ok(t, err)
		memory.Fill()
		if err := call(s); !IsError(err) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// A compaction would otherwise retry forever.
func TestAMissingTableIsAnErrorOfAReadAndFatalToACompaction(t *testing.T) {
	disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpOpen && filepath.Ext(op.Path) == ".sst" {
			return fs.ErrNotExist
		}
		return nil
	}))
	fatal, expectFatal := blockingFatal(t)
	s, err := openOn(&reserveFS{FS: disk}, "state", Options{Still: true, Fatal: fatal})
	ok(t, err)
	for range 2 {
		ok(t, errors.Join(s.Set([]byte("k"), nil), dbOf(s).Flush()))
	}
	if _, _, err := s.Get([]byte("k"), nil); !IsDamage(err) {
		t.Errorf("get: %v", err)
	}
	it, err := s.Iterate(nil, nil)
	ok(t, err)
	if it.First() || it.Seek([]byte("z")) || !IsDamage(it.Close()) {
		t.Error("a walk forgets that it could not read")
	}
	go func() { _ = dbOf(s).Compact(t.Context(), []byte("a"), []byte("z"), false) }()
	expectFatal(fs.ErrNotExist)
}
