package site

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// Skipped implements server.Simulation.
func (n *serverNetwork) Skipped() time.Duration { return n.skipped }

// Skip advances the wall clock and the cluster time of the running sites without the CPU time of idle servers. It stops the sites,
// calls whileStopped, and starts them at the given time.
func (w *World) Skip(ctx context.Context, until time.Time, whileStopped func()) error {
	sites := w.Running()
	for _, s := range sites {
		if err := s.Stop(); err != nil {
			return err
		}
	}
	whileStopped()
	if err := w.DateFiles(); err != nil {
		return err
	}
	w.servers.skipped = time.Until(until)
	defer func() { w.servers.skipped = 0 }()
	time.Sleep(w.servers.skipped)
	for _, s := range sites {
		if err := s.Start(ctx); err != nil {
			return err
		}
	}
	return nil
}

// DateFiles sets the modification time of new files to the simulated time, so that they age. The kernel gives them the real time,
// which is later during the first simulated year.
func (w *World) DateFiles() error {
	return filepath.Walk(w.dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.ModTime().After(time.Now()) {
			err = os.Chtimes(path, time.Time{}, time.Now())
		}
		if errors.Is(err, fs.ErrNotExist) { // A running server has deleted it.
			return nil
		}
		return err
	})
}
