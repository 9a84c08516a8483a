package cluster

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// storage holds a node's persistent data: its identity, state and Raft log.
type storage struct {
	dir    *directory
	stores *state.Stores
	state  *meta.State
	logs   *raftlog.Store
	// outgoing holds the checkpoints that are sent as snapshots.
	outgoing *state.Checkpoints
}

// openStorage opens the state and the log, and repairs or rejects inconsistencies between them. fail is called when the
// log fails. fatal is kv.Options.Fatal for every state store.
func (s *storage) openStorage(cfg *Config, log *slog.Logger, watch *disk.Watch, fail, fatal func(error)) (err error) {
	if s.stores, err = state.Open(cfg.DataDir, stateOptions(cfg, log, watch, fatal)); err != nil {
		return err
	}
	if s.state, err = meta.Open(s.stores.Now()); err != nil {
		return fmt.Errorf("open state: %w", err)
	}
	if s.logs, err = raftlog.Open(raftlog.Config{Dir: filepath.Join(cfg.DataDir, "raft"), Fail: fail, Begin: watch.Begin,
		Disk: cfg.LogDisk, Grain: cfg.LogBytes / 64, Tail: s.mayUseLogTail}); err != nil {
		return err
	}
	if err := raftlog.Mend(s.logs, s.state.Witness(), s.applied()); err != nil {
		return fmt.Errorf("start node %s: %w", s.dir.currentIdentity().NodeID, err)
	}
	s.outgoing = state.NewCheckpoints(cfg.DataDir, s.state, s.logs.Holds, func(archive io.Reader) io.Reader {
		return cfg.Stream("give", archive)
	}, fatal)
	if err := repairBootstrap(s.logs, s.dir.currentIdentity()); err != nil {
		return err
	}
	return checkCluster(cfg, s.dir, s.state)
}

// logTailVersion is the lowest command version at which every release that can run the cluster reads the log's tail file.
const logTailVersion = 7

// mayUseLogTail reports whether releases that cannot read the tail file can no longer start on this directory.
func (s *storage) mayUseLogTail() bool {
	v := s.state.View()
	defer v.Close()
	system, err := v.System()
	return err == nil && system.GetVersion() >= logTailVersion
}

// repairBootstrap undoes a bootstrap that a crash interrupted. Raft writes the term before the first entry, and then
// refuses to bootstrap again. Resetting the term is safe, because the node was in no cluster and has never voted.
func repairBootstrap(logs *raftlog.Store, ident identity) error {
	last, err := logs.LastIndex()
	if err != nil || last > 0 || ident.Founding == nil || ident.ClusterID != "" {
		return err
	}
	return logs.SetUint64([]byte(raftlog.TermKey), 0)
}

// checkCluster rejects a directory whose state and identity belong to different clusters, or to a cluster other than
// Config.ClusterID.
func checkCluster(cfg *Config, dir *directory, state *meta.State) error {
	system, err := systemOf(state)
	if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return fmt.Errorf("read cluster: %w", err)
	}
	ident := dir.currentIdentity()
	if stateClusterID := system.GetClusterId(); stateClusterID != "" {
		if ident.ClusterID != "" && ident.ClusterID != stateClusterID {
			return fmt.Errorf("the state belongs to cluster %s but node.json to %s: the data directory mixes files of two nodes",
				stateClusterID, ident.ClusterID)
		}
		if ident, err = dir.updateIdentity(func(i *identity) bool {
			// Recover raises the incarnation in node.json first. The state follows through the log.
			i.ClusterID, i.Incarnation = stateClusterID, max(i.Incarnation, memberIncarnation(system))
			return true
		}); err != nil {
			return err
		}
		if err := checkVersion(system.GetVersion(), cfg.minVersion, cfg.maxVersion); err != nil {
			return err
		}
	}
	if cfg.ClusterID != "" && ident.ClusterID != "" && cfg.ClusterID != ident.ClusterID {
		return otherClusterError(cfg.ClusterID, ident.ClusterID)
	}
	return nil
}

// applied returns the state's applied index.
func (s *storage) applied() uint64 {
	index, _ := s.state.Applied()
	return index
}

// logSummary describes the end of a Raft log and its latest configuration, which may be uncommitted.
type logSummary struct {
	lastIndex, configIndex uint64
	configuration          raft.Configuration
}

// summarizeLog reads the log after the state's snapshot point (its witness). Raft must not be running.
func (s *storage) summarizeLog() (logSummary, error) {
	last, err := s.logs.LastIndex()
	if err != nil {
		return logSummary{}, fmt.Errorf("read the end of the log: %w", err)
	}
	return s.summarizeLogThrough(last)
}

// summarizeLogThrough is like summarizeLog, but ignores the entries after last.
func (s *storage) summarizeLogThrough(last uint64) (logSummary, error) {
	w := s.state.Witness()
	for i := last; i > w.GetIndex(); i-- {
		var entry raft.Log
		if err := s.logs.GetLog(i, &entry); err != nil {
			return logSummary{}, fmt.Errorf("read entry %d: %w", i, err)
		}
		if entry.Type == raft.LogConfiguration {
			return logSummary{last, i, raft.DecodeConfiguration(entry.Data)}, nil
		}
	}
	if len(w.GetConfiguration()) == 0 {
		return logSummary{lastIndex: last}, nil
	}
	return logSummary{last, w.GetConfigurationIndex(), raft.DecodeConfiguration(w.GetConfiguration())}, nil
}

// viewCloseTimeout is how long closeStorage waits for open views, all of which are short-lived.
const viewCloseTimeout = 2 * time.Second

// closeStorage closes the parts that are open. Raft must be stopped.
func (s *storage) closeStorage() error {
	var errs []error
	if s.logs != nil {
		errs = append(errs, s.logs.Close())
	}
	if s.state != nil {
		errs = append(errs, s.state.Close())
		select { // an abandoned dial may still be reading the address book
		case <-s.state.Unviewed():
		case <-time.After(viewCloseTimeout):
		}
	}
	if s.outgoing != nil {
		errs = append(errs, s.outgoing.Sweep(0))
	}
	if s.stores != nil {
		errs = append(errs, s.stores.Close())
	}
	if s.dir != nil {
		errs = append(errs, s.dir.Close())
	}
	return errors.Join(errs...)
}
