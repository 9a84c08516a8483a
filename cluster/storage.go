package cluster

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/raftlog"
	"github.com/pontoon-registry/pontoon/cluster/state"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// storage is what a node has on its disk: who it is, the state, and Raft's log, which go together.
type storage struct {
	dir    *directory
	stores *state.Stores
	state  *meta.State
	logs   *raftlog.Store
	// outgoing are the checkpoints that are sent.
	outgoing *state.Checkpoints
}

// openStorage opens state and log in the directory, and mends or refuses the seam between them. Fail is told when the log
// fails; fatal is kv.Options.Fatal of every store.
func (s *storage) openStorage(cfg *Config, log *slog.Logger, watch *disk.Watch, fail, fatal func(error)) (err error) {
	if s.stores, err = state.Open(cfg.DataDir, stateOptions(cfg, log, watch, fatal)); err != nil {
		return err
	}
	if s.state, err = meta.Open(s.stores.Now()); err != nil {
		return fmt.Errorf("open state: %w", err)
	}
	if s.logs, err = raftlog.Open(raftlog.Config{Dir: filepath.Join(cfg.DataDir, "raft"), Fail: fail, Begin: watch.Begin,
		Disk: cfg.LogDisk, Grain: cfg.LogBytes / 64, Tail: s.pastOlderReleases}); err != nil {
		return err
	}
	if err := raftlog.Mend(s.logs, s.state.Witness(), s.applied()); err != nil {
		return fmt.Errorf("start node %s: %w", s.dir.who().NodeID, err)
	}
	s.outgoing = state.NewCheckpoints(cfg.DataDir, s.state, s.logs.Holds, func(archive io.Reader) io.Reader {
		return cfg.Stream("give", archive)
	}, fatal)
	if err := mendBootstrap(s.logs, s.dir.who()); err != nil {
		return err
	}
	return checkCluster(cfg, s.dir, s.state)
}

// versionOfTail is the first command version all of whose releases read the tail of the log.
const versionOfTail = 7

// pastOlderReleases says that no release which knows nothing of the log's tail can be started on this directory any more.
func (s *storage) pastOlderReleases() bool {
	v := s.state.View()
	defer v.Close()
	system, err := v.System()
	return err == nil && system.GetVersion() >= versionOfTail
}

// mendBootstrap takes back the first half of a bootstrap that a crash cut in two:
// Raft writes the term before the entry, and would refuse for ever to begin
// again. The node was in no cluster, so it has voted for nobody.
func mendBootstrap(logs *raftlog.Store, who identity) error {
	last, err := logs.LastIndex()
	if err != nil || last > 0 || who.Founding == nil || who.ClusterID != "" {
		return err
	}
	return logs.SetUint64([]byte(raftlog.TermKey), 0)
}

// checkCluster refuses a directory whose halves belong to different clusters, or that is not the pinned one.
func checkCluster(cfg *Config, dir *directory, state *meta.State) error {
	system, err := systemOf(state)
	if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return fmt.Errorf("read cluster: %w", err)
	}
	who := dir.who()
	if in := system.GetClusterId(); in != "" {
		if who.ClusterID != "" && who.ClusterID != in {
			return fmt.Errorf("the state belongs to cluster %s but node.json to %s: the data directory mixes files of two nodes", in, who.ClusterID)
		}
		if who, err = dir.change(func(i *identity) bool {
			// Recover raises the directory's first: the state hears of it by the log.
			i.ClusterID, i.Incarnation = in, max(i.Incarnation, system.GetIncarnation())
			return true
		}); err != nil {
			return err
		}
		if err := understands(system.GetVersion(), cfg.oldest, cfg.newest); err != nil {
			return err
		}
	}
	if cfg.ClusterID != "" && who.ClusterID != "" && cfg.ClusterID != who.ClusterID {
		return otherCluster(cfg.ClusterID, who.ClusterID)
	}
	return nil
}

// applied is the index that the state has reached.
func (s *storage) applied() uint64 {
	index, _ := s.state.Applied()
	return index
}

// viewPatience is for how long closeStorage waits for who still looks at the state: each look is short.
const viewPatience = 2 * time.Second

// closeStorage closes what is open of it. Raft must be down.
func (s *storage) closeStorage() error {
	var errs []error
	if s.logs != nil {
		errs = append(errs, s.logs.Close())
	}
	if s.state != nil {
		errs = append(errs, s.state.Close())
		select { // a dial that is given up reads the address book, and nobody waits for it
		case <-s.state.Unviewed():
		case <-time.After(viewPatience):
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
