package server

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/cluster/standby"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/meta/health"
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
	// join is cluster.join. alone is true if the node is not configured for a cluster.
	join   []string
	alone  bool
	stores *storage.Set
	log    *slog.Logger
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
	if running, _ := s.ownClusterRuns(ctx); running { // watchOwnCluster reports errors.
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
	state, err := standby.Open(c)
	if err != nil {
		return err
	}
	promoted := make(chan struct{})
	r.standby = &standbyNode{
		Standby: state, promoted: promoted, becomeMember: sync.OnceFunc(func() { close(promoted) }),
		join: r.cfg.Cluster.Join, alone: r.cfg.Cluster.Alone(), stores: r.stores, log: r.log,
	}
	r.ledger = r.process.tracing.Ledger(state)
	return nil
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
		NoLogin: !r.cfg.Auth.Login(),
	}
}

// openReplicatedLayers makes the registry API read-only, and gives it the layers in the replica.
func (r *registry) openReplicatedLayers(context.Context) error {
	layers := r.process.tracing.Store(r.standby.Layers(r.stores.First.Blobs))
	c := &r.ociConfig
	c.Store, c.Adopted = layers, replicatedImports{layers, r.standby}
	c.Standby, c.ReadOnly = true, standby.ErrReadOnly
	c.Warnings = []string{"this is a read-only standby site, which may lack the latest changes"}
	c.Elsewhere = func(_ context.Context, key string, _ int64) error { return r.standby.reportMissing(storage.Name, key) }
	return nil
}

// standbyHealth adapts a standby to api.Node.
type standbyHealth struct{ *standby.Standby }

// Started implements api.Node. A restart would not help a standby that waits for the replica.
func (standbyHealth) Started() bool { return true }

// DebugState implements api.Node.
func (h standbyHealth) DebugState() any { return h.Status() }

// reportMissing records a layer that a pull could not read, and returns the reason why it is not marked as lost.
func (s *standbyNode) reportMissing(store, key string) error {
	s.ReportUnserved(store, key)
	return errors.New("the layer may not have been copied to the replica yet")
}

// replicatedImports gives a standby the replica's copies of the layers that were imported in place. It implements oci.Adopted.
type replicatedImports struct {
	replica blobs.Source
	node    *standbyNode
}

// Source implements oci.Adopted.
func (s replicatedImports) Source(string) (blobs.Source, error) {
	return standby.Imported{Source: s.replica}, nil
}

// MayBeLost implements oci.Adopted.
func (s replicatedImports) MayBeLost(_ context.Context, store, key string, _ int64) error {
	return s.node.reportMissing(store, key)
}

// standbyKeyAdvice is the advice for backups that a standby cannot decrypt.
const standbyKeyAdvice = "copy backup.encryption.identityfile from the primary site, and restart this node if that setting is new. " +
	"If the file is lost, append the offline key to this node's file, add a key from `pontoon backup keygen FILE` to " +
	"backup.encryption.recipients, and restart this node"

// decryptingArchive decrypts the replica's backups. It reads the identity file again if a key is missing, as after a rotation.
type decryptingArchive struct {
	blobs.Archive
	config config.BackupEncryptionConfig
	keys   atomic.Pointer[crypt.Keys]
}

func (a *decryptingArchive) readKeys() error {
	keys, err := a.config.Keys()
	if err != nil {
		return err
	}
	keys.Advice = standbyKeyAdvice
	a.keys.Store(&keys)
	return nil
}

// Get implements blobs.Archive.
func (a *decryptingArchive) Get(ctx context.Context, name string) ([]byte, error) {
	stored, err := a.Archive.Get(ctx, name)
	if err != nil {
		return nil, err
	}
	plain, err := a.keys.Load().Decrypt(name, stored)
	if !errors.Is(err, crypt.ErrNoKey) {
		return plain, err
	}
	if readErr := a.readKeys(); readErr != nil {
		return nil, health.Advise(fmt.Errorf("%w (%s)", err, readErr.Error()), standbyKeyAdvice)
	}
	plain, err = a.keys.Load().Decrypt(name, stored)
	return plain, health.Advise(err, standbyKeyAdvice)
}

const (
	// joinCheckInterval is how often a standby checks whether the nodes in cluster.join are cluster members.
	joinCheckInterval = 10 * time.Second
	// joinDialTimeout limits a connection to one of these nodes.
	joinDialTimeout = 2 * time.Second
)

// watchOwnCluster makes the standby a member once the other nodes of its site have formed a cluster.
func (s *standbyNode) watchOwnCluster(ctx context.Context) error {
	if s.alone {
		return nil
	}
	tick := time.NewTicker(joinCheckInterval)
	defer tick.Stop()
	for {
		running, err := s.ownClusterRuns(ctx)
		health.Done(ctx, err, time.Now().Add(joinCheckInterval))
		if !running {
			select {
			case <-ctx.Done():
				return nil
			case <-tick.C:
				continue
			case <-s.Replaced():
			}
		}
		s.becomeMember()
		return nil
	}
}

// ownClusterRuns reports whether the node replaces a member, although standby.enabled is set. That is the case if cluster.join
// lists a running member, and the node has the stores of a cluster in its configuration.
func (s *standbyNode) ownClusterRuns(ctx context.Context) (bool, error) {
	member := findListener(ctx, s.join)
	if member == "" {
		return false, nil
	}
	found, err := s.stores.HasPrimaryStore(ctx)
	if found || err != nil {
		return found, err
	}
	return false, health.Advise(fmt.Errorf("cluster.join lists %s, which is not a standby node", member),
		"on a standby, list only standby nodes in cluster.join. "+
			"To join that node's cluster instead, copy its storage and replica sections. "+
			"Then restart this node")
}

// findListener returns one of the gossip addresses that accepts connections, or "". Standby nodes do not open that port.
func findListener(ctx context.Context, addresses []string) string {
	ctx, cancel := context.WithTimeout(ctx, joinDialTimeout)
	defer cancel()
	var found atomic.Pointer[string]
	found.Store(new(""))
	var dials sync.WaitGroup
	for _, address := range addresses {
		dials.Go(func() {
			conn, err := outbound.Dial(ctx, "tcp", address)
			if err != nil {
				return
			}
			_ = conn.Close() // Nothing was written.
			found.Store(&address)
			cancel()
		})
	}
	dials.Wait()
	return *found.Load()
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
