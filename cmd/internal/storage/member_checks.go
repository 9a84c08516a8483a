package storage

import (
	"context"
	"errors"
	"fmt"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/owner"
)

// checkStore fails the start if the store is unusable. A cluster member still starts if the store does not respond or
// rejects its requests, because manifests, tags and HEAD requests do not need the store. If a member's bucket is missing,
// the store identity check keeps it unready.
func (m *Member) checkStore(ctx context.Context) error {
	err := m.Stores.Primary().check(ctx)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("open storage.%s: %w", m.cfg.Storage.Driver, err)
	reason := m.Stores.Primary().explain(err)
	if m.node.ClusterID() == "" || (reason == "" && !errors.Is(err, blobs.ErrUnavailable)) {
		return err
	}
	if reason != "" {
		m.log.Warn("the store rejects this node's requests; starting anyway: "+
			"manifests and tags are served, and layers once the problem is fixed",
			"store", m.Stores.Primary().Location, "why", reason)
		return nil
	}
	m.log.Warn("the store is not responding; starting anyway: manifests and tags are served, and layers once it responds", "error", err)
	return nil
}

// probeStore checks that a push could write to the store. It fails without a probe if this is not the cluster's store.
func (m *Member) probeStore(ctx context.Context, s *Store) error {
	if s != m.Stores.Primary() {
		return nil // The jobs of the replica and the regions report their own errors.
	}
	if err := m.Identity.AdmitWrite(ctx); err != nil {
		return err
	}
	system, err := m.node.System()
	if err != nil {
		return err
	}
	return m.Stores.Primary().probeWrite(ctx, system.GetEpoch())
}

// probeUpload checks that the primary bucket accepts a layer of more than one part.
func (m *Member) probeUpload(ctx context.Context, s *Store) error {
	if s != m.Stores.Primary() || s.bucket == nil || m.cfg.ReadOnly() != nil {
		return nil
	}
	system, err := m.node.System()
	if err != nil {
		return err
	}
	return s.writeTestLayer(ctx, system.GetEpoch(), s.Blobs.Boundary(0)+1)
}

// AdmitScrub returns an error while this node's store is not the cluster's. Unlike the error for clients, it has the details.
func (m *Member) AdmitScrub(ctx context.Context) error {
	if all := m.RegionalStores(ctx); len(all) > 0 { // The scrub continues while any region's store is usable.
		return all[0].Err
	}
	if err := m.Identity.Right(); err != nil {
		return err
	}
	return m.Identity.Admit(ctx)
}

// ProbeLayerStore returns an error if the store of a layer is unavailable or is the wrong one.
func (m *Member) ProbeLayerStore(ctx context.Context, store, key string, size int64) error {
	if store != Name {
		return m.Imported.MayBeLost(ctx, store, key, size)
	}
	if len(m.RegionalStores(ctx)) > 0 {
		return m.AdmitScrub(ctx)
	}
	if err := m.Identity.Look(ctx); err != nil {
		return err
	}
	if err := m.AdmitScrub(ctx); err != nil {
		return err
	}
	if errors.Is(m.Owner.mark.Prove(ctx), owner.ErrNotOwner) {
		return nil // The store cannot hold a marker. Its damaged layers are reported, but never marked as lost.
	}
	if err := m.Owner.checkCanMarkLost(ctx); err != nil {
		return fmt.Errorf("%w: see `pontoon gc take-ownership --help`", err)
	}
	return nil
}

// MayBeLost returns an error if an object that this node finds missing or damaged must not be marked as lost (BLOB-7).
func (m *Member) MayBeLost(ctx context.Context, store, key string, size int64) error {
	if store != Name {
		return m.Imported.MayBeLost(ctx, store, key, size)
	}
	if err := m.Owner.checkCanMarkLost(ctx); err != nil {
		return err
	}
	return m.checkNotElsewhere(ctx, key, size)
}

// IsPrimaryGone reports whether the primary store is known to be deleted, emptied or not mounted.
func (m *Member) IsPrimaryGone() bool {
	return m.Identity.Alone() || m.Stores.Primary().health.isMissing()
}
