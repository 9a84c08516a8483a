package fs

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
)

// The file system keeps the real time, as an NFS server does when the clock of a node is wrong.
func TestWritesRemoveOnlyStaleTempsWhateverTheNodesClock(t *testing.T) {
	for name, skew := range map[string]time.Duration{"ahead": 24 * time.Hour, "behind": -24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			now := time.Now()
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(now.Add(skew)))
				expectOnlyStaleTempRemoved(t, now, func(s *Store) error {
					return s.Archive().Put(t.Context(), "pontoon-backup/a", nil)
				})
				expectOnlyStaleTempRemoved(t, now, func(s *Store) error {
					key := blobs.Name{Epoch: "e", Upload: "u", Attempt: "a"}.Key(0)
					return s.PutKey(t.Context(), key, 1, strings.NewReader("a"))
				})
				expectOnlyStaleTempRemoved(t, now, func(s *Store) error { // As on a full volume, no file can be created.
					if _, err := s.createTemp(archiveTempDir + "/active"); !errors.Is(err, os.ErrExist) {
						t.Errorf("got %v, want an error because the file exists", err)
					}
					return nil
				})
			})
		})
	}
}

// expectOnlyStaleTempRemoved calls write on a store with two temporary files. now is the file system's time.
func expectOnlyStaleTempRemoved(t *testing.T, now time.Time, write func(*Store) error) {
	t.Helper()
	root := t.TempDir()
	s, err := Open(t.Context(), Config{Root: root})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }()
	for name, age := range map[string]time.Duration{"active": time.Minute, "stale": 2 * staleTempAge} {
		file := filepath.Join(root, archiveTempDir, name)
		if err := errors.Join(s.mkdir(archiveTempDir), os.WriteFile(file, nil, 0o600), os.Chtimes(file, now, now.Add(-age))); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chtimes(filepath.Join(root, archiveTempDir), now, now.Add(-2*staleTempAge)); err != nil {
		t.Fatal(err)
	}
	if err := write(s); err != nil {
		t.Fatal(err)
	}
	if left, err := s.readNames(archiveTempDir + "/"); err != nil || !slices.Equal(left, []string{"active"}) {
		t.Errorf("got the temporary files %q, %v, want only the active one", left, err)
	}
}
