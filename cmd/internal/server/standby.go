package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/cluster/backup"
	"github.com/pontoon-registry/pontoon/cluster/standby"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/meta"
)

// errReplaced is the cause with which a standby stops after a member has taken its listeners.
var errReplaced = errors.New("the standby has become a cluster member")

// standbyNode is the component that a standby has instead of a Raft node.
type standbyNode struct {
	*standby.Standby
	listeners handover
	// becomeMember closes promoted, after which a member replaces the standby.
	becomeMember func()
	promoted     <-chan struct{}
	ownCluster   standby.OwnCluster
	// alone is true if the node is not configured for a cluster.
	alone bool
	log   *slog.Logger
}

// serveStandby runs r as a standby until ctx is canceled. After a failover on any node, it calls runMember, and keeps serving
// until that member takes the listeners.
func serveStandby(ctx context.Context, r *registry, runMember func(*handover) error) error {
	serving, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	if err := r.build(serving, onStandby); err != nil {
		return errors.Join(err, r.standby.closeListeners())
	}
	s := r.standby
	if running, _ := s.ownCluster.IsRunning(ctx); running { // watchOwnCluster reports errors.
		if err := errors.Join(r.close(), s.closeListeners(), s.prepareMember()); err != nil {
			return err
		}
		return runMember(nil)
	}
	s.listeners.stop = func() { stop(errReplaced) }
	var server errgroup.Group
	server.Go(func() error {
		defer stop(nil)
		return r.run(serving)
	})
	var err error
	select {
	case <-serving.Done():
	case <-s.promoted:
		err = errors.Join(r.adminSocket.stop(context.WithoutCancel(ctx)), r.adminSocket.remove(), s.prepareMember())
		if err == nil && serving.Err() == nil {
			err = runMember(&s.listeners)
		}
	}
	stop(errReplaced)
	return errors.Join(err, server.Wait(), s.closeListeners())
}

func (s *standbyNode) closeListeners() error {
	if s == nil {
		return nil
	}
	return s.listeners.close()
}

// follow is the job that follows the replica.
func (s *standbyNode) follow(ctx context.Context) error {
	s.Run(ctx)
	return nil
}

// openStandby opens the state that follows the replica. It opens the admin socket before it empties the standby's directory,
// because that fails if another process runs here.
func (r *registry) openStandby(ctx context.Context) error {
	archive := &decryptingArchive{Archive: r.stores.First.Archive, config: r.cfg.BackupEncryption}
	if err := archive.readKeys(); err != nil {
		return err
	}
	if err := r.adminSocket.listen(ctx, r.cfg.Cluster.DataDir, r.process.Simulation, r.log); err != nil {
		return err
	}
	c := r.standbyConfig()
	c.Archive = archive
	c.Losses = r.failoverLosses
	c.AwaitedRevocation = func(ctx context.Context, cluster string, v *meta.View) (int64, error) {
		heads, err := outdated.ReadProgress(ctx, cluster, r.stores.First.Archive)
		if err != nil {
			return 0, err
		}
		return heads.AwaitedRevocation(v)
	}
	state, err := standby.Open(c)
	if err != nil {
		return err
	}
	promoted := make(chan struct{})
	r.standby = &standbyNode{
		Standby: state, promoted: promoted, becomeMember: sync.OnceFunc(func() { close(promoted) }),
		ownCluster: standby.OwnCluster{Join: r.cfg.Cluster.Join, HasPrimaryStore: r.stores.HasPrimaryStore},
		alone:      r.cfg.Cluster.Alone(), log: r.log,
	}
	r.ledger = r.process.tracing.Ledger(state)
	return nil
}

// failoverLosses implements standby.Config.Losses, with the checks of a restore.
func (r *registry) failoverLosses(ctx context.Context, v *meta.View) (warnings []string, revocation int64, err error) {
	clock, _, _ := v.Timelines() // The next call returns the error.
	system, err := v.System()
	if err != nil {
		return nil, 0, err
	}
	warnings = append(slices.Sorted(maps.Values(r.differencesFrom(v))), outdated.RevocationWarnings(system)...)
	heads, err := outdated.ReadProgress(ctx, system.GetClusterId(), r.stores.First.Archive)
	end := backup.Position{Incarnation: system.GetIncarnation(), Index: v.Index(), WallTime: v.WallTime()}
	if lost := heads.DescribeLaterChanges("the replica's log", end); lost != "" {
		warnings = append(warnings, lost)
	}
	known, possible := heads.MissingRevocation(system, end, clock.GetRevokedWallTime())
	return warnings, max(known, possible), err
}

// standbyConfig returns the configuration of package standby, without the archive.
func (r *registry) standbyConfig() standby.Config {
	s := r.stores.First
	checkMounted := func() error {
		if err := s.CheckMounted(context.Background()); err != nil {
			return fmt.Errorf("%w: mount the replica there, or correct storage.filesystem.rootdirectory", err)
		}
		return nil
	}
	return standby.Config{
		Location: s.Location, StoreName: storage.Name, Prepare: checkMounted, SecretIDs: r.secrets.trust.SecretIDs(),
		Layers: s.Blobs, Objects: s.Objects,
		DataDir: r.cfg.Cluster.DataDir, Node: r.cfg.Cluster.NodeName, MaxAge: r.cfg.Standby.MaxAge, Log: r.log,
		NoLogin: !r.cfg.Auth.Login(), IgnoreRevocations: r.cfg.Standby.IgnoreRevocations,
	}
}

// watchOwnCluster makes the standby a member once the other nodes of its site have formed a cluster.
func (s *standbyNode) watchOwnCluster(ctx context.Context) error {
	if !s.alone && s.ownCluster.Wait(ctx, s.Replaced()) {
		s.becomeMember()
	}
	return nil
}

// prepareMember removes the files of a failover that this node has begun and another node has finished.
func (s *standbyNode) prepareMember() error {
	s.log.Info("starting as a node of the cluster that the failover has created")
	return s.DiscardFailover()
}

// resumeFailover finishes a failover that was interrupted after it had filled the data directory.
func (r *registry) resumeFailover(ctx context.Context) error {
	return standby.Resume(ctx, r.standbyConfig())
}
