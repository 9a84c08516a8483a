package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/crypt"
	"github.com/pontoon-registry/pontoon/cluster/standby"
	"github.com/pontoon-registry/pontoon/cmd/config"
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
	if running, _ := r.ownClusterRuns(ctx); running { // watchOwnCluster reports errors.
		if err := errors.Join(r.close(), s.closeListeners(), r.prepareMember()); err != nil {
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
		err = errors.Join(r.closeAdminSocket(context.WithoutCancel(ctx)), r.closeAdminListener(), r.prepareMember())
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
	archive := &decryptingArchive{Archive: r.store.archive, config: r.cfg.BackupEncryption}
	if err := archive.readKeys(); err != nil {
		return err
	}
	if err := r.openAdminListener(ctx); err != nil {
		return err
	}
	// A replica's layers are also read behind delete markers, and nothing may be written to it (STANDBY-3).
	r.store.bucket.SetReplica(true)
	r.store.health.probe = func(context.Context) error { return nil }
	c := r.standbyConfig()
	c.Archive = archive
	state, err := standby.Open(c)
	if err != nil {
		return err
	}
	promoted := make(chan struct{})
	r.standby = &standbyNode{Standby: state, promoted: promoted, becomeMember: sync.OnceFunc(func() { close(promoted) })}
	r.ledger = r.process.tracing.Ledger(state)
	return nil
}

// standbyConfig returns the configuration of package standby, without the archive.
func (r *registry) standbyConfig() standby.Config {
	return standby.Config{
		Location: r.store.location, StoreName: r.store.name, Prepare: r.checkReplicaMounted, SecretIDs: r.trust.SecretIDs(),
		Layers: r.store.blobs, Objects: r.store.objects,
		DataDir: r.cfg.Cluster.DataDir, Node: r.cfg.Cluster.NodeName, MaxAge: r.cfg.Standby.MaxAge, Log: r.log,
		NoLogin: !r.cfg.Auth.Login(),
	}
}

// checkReplicaMounted switches to the directory that is now at the store's path, and returns an error if there is none.
func (r *registry) checkReplicaMounted() error {
	if r.store.reopenDir == nil {
		return nil
	}
	if _, err := r.store.reopenDir(); err != nil {
		return fmt.Errorf("%w: mount the replica there, or correct storage.filesystem.rootdirectory", err)
	}
	return nil
}

// openReplicatedLayers makes the registry API read-only, and gives it the layers in the replica.
func (r *registry) openReplicatedLayers(context.Context) error {
	layers := r.process.tracing.Store(r.standby.Layers(r.store.blobs))
	c := &r.ociConfig
	c.Store, c.Adopted = layers, replicatedImports{layers, r.standby}
	c.Standby, c.ReadOnly = true, standby.ErrReadOnly
	c.Warnings = []string{"this is a read-only standby site, which may lack the latest changes"}
	c.Elsewhere = func(_ context.Context, key string, _ int64) error { return r.standby.reportMissing(r.store.name, key) }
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
