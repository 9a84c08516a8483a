package kv

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// The test empties, truncates or removes each file of a store in turn. Open may succeed, but any error must satisfy
// IsDamage. An I/O error must not.
func TestCorruptionIsDistinguishedFromIOErrors(t *testing.T) {
	intact := filepath.Join(t.TempDir(), "whole")
	s, err := Open(intact, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(s.Set([]byte("k"), []byte("v")), s.Sync(), s.Close()); err != nil {
		t.Fatal(err)
	}
	if s, err = Open(intact, Options{}); err != nil { // Reopening flushes the log to a table.
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if tables, _ := filepath.Glob(filepath.Join(intact, "*.sst")); len(tables) == 0 {
		t.Fatal("it has no table")
	}
	files, err := os.ReadDir(intact)
	if err != nil {
		t.Fatal(err)
	}
	rejected := 0
	for _, f := range files {
		for op, corrupt := range map[string]func(path string) error{
			"emptied": func(path string) error { return os.Truncate(path, 0) },
			"cut":     func(path string) error { return os.Truncate(path, 7) },
			"zeros":   func(path string) error { return os.WriteFile(path, make([]byte, 64), 0o600) },
			"removed": os.Remove,
		} {
			dir := filepath.Join(t.TempDir(), "copy")
			if err := errors.Join(os.CopyFS(dir, os.DirFS(intact)), corrupt(filepath.Join(dir, f.Name()))); err != nil {
				t.Fatal(err)
			}
			s, err := Open(dir, Options{})
			if err == nil {
				if err := s.Close(); err != nil {
					t.Error(err)
				}
				continue
			}
			rejected++
			if !IsDamage(err) {
				t.Errorf("%s %s is no damage: %v", f.Name(), op, err)
			}
		}
	}
	if rejected == 0 {
		t.Error("nothing was refused: it shows nothing")
	}
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(file, Options{}); err == nil || IsDamage(err) {
		t.Errorf("a file in the place of the folder: %v", err)
	}
}
