package fs

import (
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
)

func TestMissingRootIsNotCreatedAndIsDetectedLater(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "mount")
	s, err := Open(t.Context(), Config{Root: dir, Existing: true})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	put := func() error {
		_, err := s.PutIfAbsent(t.Context(), "x", []byte("x"))
		return err
	}
	attempt := blobs.Attempt{Name: blobs.Name{Epoch: "e", Upload: "u", Attempt: "a"}, Length: -1}
	for what, err := range map[string]error{"objects": put(), "probe": s.Serves("e")} {
		if !errors.Is(err, blobs.ErrUnavailable) {
			t.Errorf("%s of a missing directory: %v", what, err)
		}
	}
	if _, err := s.Writer(t.Context(), attempt); !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("a writer of a missing directory: %v", err)
	}
	if changed, err := s.Follow(); changed || !errors.Is(err, ErrMissing) {
		t.Errorf("followed to nowhere: %t, %v", changed, err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Fatalf("the directory was made: %v", err)
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if changed, err := s.Follow(); !changed || err != nil {
		t.Errorf("it is there now: %t, %v", changed, err)
	}
	if changed, err := s.Follow(); changed || err != nil {
		t.Errorf("nothing changed: %t, %v", changed, err)
	}
	if err := errors.Join(put(), s.Serves("e")); err != nil {
		t.Error(err)
	}
}

// TestUploadFailsIfRootIsReplaced verifies that an upload is not acknowledged if a mount has hidden the directory that it was
// written to.
func TestUploadFailsIfRootIsReplaced(t *testing.T) {
	top := t.TempDir()
	dir := filepath.Join(top, "mount")
	s := open(t, dir)
	w, err := s.Writer(t.Context(), blobs.Attempt{Name: blobs.Name{Epoch: "e", Upload: "u", Attempt: "a"}, Length: -1})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write([]byte("bytes")); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Rename(dir, filepath.Join(top, "below")), os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
	if changed, err := s.Follow(); !changed || err != nil {
		t.Fatalf("%t, %v", changed, err)
	}
	if p, err := w.Close(t.Context()); !errors.Is(err, blobs.ErrUnavailable) {
		t.Errorf("answered %+v, %v", p, err)
	}
}

// TestConcurrentFollowKeepsANewDirectoryOpen creates a directory while other goroutines follow its path, as a node's probes do
// when an operator adds a store.
func TestConcurrentFollowKeepsANewDirectoryOpen(t *testing.T) {
	top := t.TempDir()
	for round := range 500 {
		s, err := Open(t.Context(), Config{Root: filepath.Join(top, strconv.Itoa(round)), Existing: true})
		if err != nil {
			t.Fatal(err)
		}
		var probes errgroup.Group
		var made atomic.Bool
		for range 4 {
			probes.Go(func() error {
				for !made.Load() {
					if _, err := s.Follow(); err != nil && !errors.Is(err, ErrMissing) {
						return err
					}
				}
				return nil
			})
		}
		makeErr := s.Make()
		opened := s.dir()
		made.Store(true)
		probeErr := probes.Wait()
		_, statErr := opened.Stat(objectsDir)
		if err := errors.Join(makeErr, probeErr, statErr, s.Close()); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
	}
}

func TestANewDirectoryIsNeverUsedWithTheOldGeneration(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "mount")
	s := open(t, dir)
	for round := range 200 {
		old, want := s.dir(), s.Generation()+1
		if err := errors.Join(os.Rename(dir, dir+strconv.Itoa(round)), os.Mkdir(dir, 0o700)); err != nil {
			t.Fatal(err)
		}
		var probes errgroup.Group
		var ended atomic.Bool
		for range 2 {
			probes.Go(func() error {
				defer ended.Store(true)
				_, err := s.Follow()
				return err
			})
		}
		for s.dir() == old && !ended.Load() {
			runtime.Gosched()
		}
		during := s.Generation()
		if err := probes.Wait(); err != nil {
			t.Fatal(err)
		}
		if after := s.Generation(); during != want || after != want {
			t.Fatalf("the generation was %d when the directory changed, and then %d, want %d", during, after, want)
		}
	}
}

func TestTheGenerationGrowsWhenAStaleDirectoryDisappearsAndReturns(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "mount")
	s := open(t, dir)
	first := s.Generation()
	if err := errors.Join(s.dir().Close(), os.RemoveAll(dir)); err != nil { // A closed handle fails like that of a stale mount.
		t.Fatal(err)
	}
	if _, err := s.Follow(); !errors.Is(err, ErrMissing) || s.Generation() != first+1 {
		t.Errorf("without the directory: generation %d after %d, error %v", s.Generation(), first, err)
	}
	if err := s.Make(); err != nil || s.Generation() != first+2 {
		t.Errorf("with a new directory: generation %d after %d, error %v", s.Generation(), first, err)
	}
}

func TestTheProbeLeavesNothingBehind(t *testing.T) {
	dir := t.TempDir()
	s := open(t, dir)
	if err := s.Serves("e"); err != nil {
		t.Fatal(err)
	}
	names, err := os.ReadDir(filepath.Join(dir, "e"))
	if err != nil || len(names) > 0 {
		t.Errorf("left behind: %v, %v", names, err)
	}
}
