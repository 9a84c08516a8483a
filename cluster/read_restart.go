package cluster

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
)

const (
	// confirmationFile holds a savedConfirmation.
	confirmationFile = "confirmed.json"
	// The confirmation is saved savesPerLimit times within the shorter fallback limit, and at least once in maxSaveInterval.
	// A restart shortens the fallback by at most that interval.
	savesPerLimit   = 10
	maxSaveInterval = time.Minute
)

// savedConfirmation states that the state at Index contains every write that was acknowledged before Time.
type savedConfirmation struct {
	NodeID      string    `json:"node_id"`
	Incarnation uint64    `json:"incarnation"`
	Index       uint64    `json:"index"`
	Time        time.Time `json:"time"`
}

// confirmationSaver keeps the last confirmation on disk, so that reads can fall back after a restart without a quorum.
type confirmationSaver struct {
	cfg    *Config
	log    *slog.Logger
	dir    *directory
	space  *disk.Space
	reader *stateReader
}

func (s *confirmationSaver) path() string { return filepath.Join(s.dir.path, confirmationFile) }

// restore passes the confirmation of an earlier process to the reader. It ignores a missing or damaged file, a state that was
// replaced or rolled back, and a clock that has gone back. The node then needs a quorum.
func (s *confirmationSaver) restore() {
	var saved savedConfirmation
	if disk.ReadJSON(s.path(), &saved) != nil {
		return
	}
	ident, age := s.dir.currentIdentity(), s.cfg.Now().Sub(saved.Time)
	sameState := saved.NodeID == ident.NodeID && saved.Incarnation == ident.Incarnation && saved.Index <= s.reader.applied()
	if sameState && age >= 0 {
		s.reader.restored = time.Now().Add(-age)
	}
}

// run saves the confirmation periodically, and once more when the node is cut off. A node without peers needs none.
func (s *confirmationSaver) run(ctx context.Context) error {
	if s.cfg.Listen == "" {
		return nil
	}
	var attempted time.Time
	var saved int64
	for s.cfg.waitInterval(ctx, freshnessInterval) {
		var err error
		latest := s.reader.fresh.nanos.Load()
		due := time.Since(attempted) >= s.interval() || s.reader.isCutOff()
		switch {
		case s.reader.checkNotDiverged() != nil: // a restarted node could not detect this without a quorum
			err = os.Remove(s.path())
		case latest != saved && due && s.space.Low() == nil:
			attempted, saved = time.Now(), latest
			err = s.save()
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			s.log.Warn("failed to update the file that lets this node serve pulls after a restart without a quorum", "error", err)
		}
	}
	return nil
}

func (s *confirmationSaver) interval() time.Duration {
	interval := maxSaveInterval
	for _, limit := range []time.Duration{s.cfg.ReadsOffline, s.cfg.ReadsStale} {
		if limit > 0 {
			interval = min(interval, limit/savesPerLimit)
		}
	}
	return interval
}

// save syncs the state first, because a restarted node replays its log only when a leader reports the commit index.
func (s *confirmationSaver) save() error {
	if s.cfg.ReadsOffline == 0 && s.cfg.ReadsStale == 0 {
		return nil
	}
	now := s.cfg.Now()
	age, _ := s.reader.fresh.age() // read before the view, which therefore covers this confirmation
	view := s.reader.state.View()
	defer view.Close()
	if err := view.Sync(); err != nil {
		return err
	}
	ident := s.dir.currentIdentity()
	defer s.dir.watch.Begin("save the time of the last confirmation")()
	return disk.WriteJSON(s.path(), savedConfirmation{ident.NodeID, ident.Incarnation, view.Index(), now.Add(-age)})
}
