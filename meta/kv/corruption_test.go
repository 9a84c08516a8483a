package kv

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// The test empties, truncates or removes each file of a store in turn. Open may succeed, but any error must satisfy
// IsDamage. An I/O error must not.
func TestADamagedStoreIsToldFromOneThatFailed(t *testing.T) {
	whole := filepath.Join(t.TempDir(), "whole")
	s, err := Open(whole, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(s.Set([]byte("k"), []byte("v")), s.Sync(), s.Close()); err != nil {
		t.Fatal(err)
	}
	if s, err = Open(whole, Options{}); err != nil { // which moves the log to a table
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if tables, _ := filepath.Glob(filepath.Join(whole, "*.sst")); len(tables) == 0 {
		t.Fatal("it has no table")
	}
	files, err := os.ReadDir(whole)
	if err != nil {
		t.Fatal(err)
	}
	refused := 0
	for _, f := range files {
		for op, harm := range map[string]func(path string) error{
			"emptied": func(path string) error { return os.Truncate(path, 0) },
			"cut":     func(path string) error { return os.Truncate(path, 7) },
			"zeros":   func(path string) error { return os.WriteFile(path, make([]byte, 64), 0o600) },
			"removed": os.Remove,
		} {
			dir := filepath.Join(t.TempDir(), "copy")
			if err := errors.Join(os.CopyFS(dir, os.DirFS(whole)), harm(filepath.Join(dir, f.Name()))); err != nil {
				t.Fatal(err)
			}
			s, err := Open(dir, Options{})
			if err == nil {
				if err := s.Close(); err != nil {
					t.Error(err)
				}
				continue
			}
			refused++
			if !IsDamage(err) {
				t.Errorf("%s %s is no damage: %v", f.Name(), op, err)
			}
		}
	}
	if refused == 0 {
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
