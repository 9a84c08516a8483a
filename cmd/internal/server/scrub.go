package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cluster/scrub"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openScrub registers the scrub's leader job and metrics. It also lets `gc take-ownership` restock a new store.
func (r *registry) openScrub(context.Context) error {
	r.gc.hasReplica = r.hasReplica()
	if r.backup.archive != nil {
		r.gc.backups = r.backup
	}
	regions := r.openCopyChecker()
	addLeaderJob(r.node, "scrub", r.roles.restarting(func(ctx context.Context, a roleAssignment) error {
		return r.runScrub(ctx, a, regions)
	}))
	return r.metrics.WatchScrub(func() metrics.ScrubStats {
		s := r.scrubSummary(context.Background())
		out := metrics.ScrubStats{Damaged: s.Damaged, Paused: s.Problem != ""}
		if s.Enabled {
			out.Interval = r.cfg.Scrub.Interval
		}
		if !s.OldestCheck.IsZero() {
			out.OldestCheck = max(0, time.Since(s.OldestCheck))
		}
		return out
	})
}

func (r *registry) runScrub(ctx context.Context, a roleAssignment, regions scrub.Regions) error {
	primary, second := r.roles.stores[a.primary], r.roles.stores[1-a.primary]
	c := scrub.Config{
		Ledger: r.ledger, Schedule: r.scrubSchedule(), BytesPerSecond: r.cfg.Scrub.Bandwidth,
		Primary: primary.blobs, PrimaryName: primary.name, Imported: r.legacyStores.Source, Attempts: r.batch.Begin,
		Admit: r.admitScrub, Probe: r.probeLayerStore, MayBeLost: r.checkMayBeLost, Regions: regions, Log: r.log,
	}
	if second != nil {
		c.Replica = &scrub.Replica{
			Blobs:       second.blobs,
			Verify:      r.cfg.Scrub.Replica,
			Probe:       second.probeAsReplica,
			Repair:      r.replicas[a.primary].Repair,
			PrimaryKeys: primary.keys,
		}
	}
	return scrub.New(c).Run(ctx)
}

func (r *registry) scrubSchedule() scrub.Schedule {
	c := r.cfg.Scrub
	return scrub.Schedule{On: c.Enabled == "true", Off: c.Enabled == "false", Interval: c.Interval}
}

// scrubSummary returns the state of the scrub according to this node.
func (r *registry) scrubSummary(ctx context.Context) (s scrub.Summary) {
	_ = r.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) { // Health checks report an unreadable state.
		s, err = r.scrubSchedule().Summary(v)
		return err
	})
	return s
}

// addScrubStatus adds the scrub's fields to the store's part of the GetStatus response. version is the cluster version, or 0
// if the node is not in a cluster.
func (r *registry) addScrubStatus(ctx context.Context, to *adminv1.StoreStatus, version uint32) {
	s := r.scrubSummary(ctx)
	to.ScrubOffByDefault = version > 0 && !s.Enabled && r.cfg.Scrub.Enabled == "auto"
	to.DamagedLayers = int64(s.Damaged)
}

// admitScrub returns an error while this node's store is not the cluster's. Unlike the error for clients, it has the details.
func (r *registry) admitScrub(ctx context.Context) error {
	if all := r.regionalStores(ctx); len(all) > 0 { // The scrub continues while any region's store is usable.
		return all[0].Err
	}
	if err := r.storeIdentity.Right(); err != nil {
		return err
	}
	return r.storeIdentity.Admit(ctx)
}

// probeLayerStore returns an error if the store of a layer is unavailable or is the wrong one.
func (r *registry) probeLayerStore(ctx context.Context, store, key string, size int64) error {
	if store != r.store.name {
		return r.legacyStores.MayBeLost(ctx, store, key, size)
	}
	if len(r.regionalStores(ctx)) > 0 {
		return r.admitScrub(ctx)
	}
	if err := r.storeIdentity.Look(ctx); err != nil {
		return err
	}
	if err := r.admitScrub(ctx); err != nil {
		return err
	}
	if r.store.objects == nil || errors.Is(r.gc.mark.Prove(ctx), owner.ErrNotOwner) {
		return nil // The store cannot hold a marker. Its damaged layers are reported, but never marked as lost.
	}
	if err := r.gc.checkCanMarkLost(ctx); err != nil {
		return fmt.Errorf("%w: see `pontoon gc take-ownership --help`", err)
	}
	return nil
}

// probeAsReplica returns an error if the replica is unavailable or has no ownership marker.
func (s *store) probeAsReplica(ctx context.Context) error {
	_, err := s.readReplicaMarker(ctx)
	return err
}

func (s *store) readReplicaMarker(ctx context.Context) (replica.Marker, error) {
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	if prepare := s.forReplica().Prepare; prepare != nil {
		if err := prepare(false); err != nil {
			return replica.Marker{}, err
		}
	}
	marker, _, err := replica.ReadMarker(ctx, s.objects)
	return marker, err
}

// restock starts to replace what a store has lost, after this cluster has taken ownership. It requests a full backup, because
// the earlier ones may be gone. With refill, it also requests a pass of the scrub, which copies the missing layers from the replica.
func (g *garbageCollection) restock(ctx context.Context, by *metav1.Envelope, refill bool) error {
	if refill {
		request := &metav1.Command{Envelope: proto.CloneOf(by), Kind: &metav1.Command_RequestScrub{RequestScrub: &metav1.RequestScrub{}}}
		if _, err := g.ledger.Propose(ctx, request); err != nil {
			return fmt.Errorf("took ownership, but could not start the refill: run `pontoon gc take-ownership --new-store` again: %w", err)
		}
	}
	if g.backups == nil {
		return nil
	}
	if _, err := g.backups.Request(ctx, by, false); err != nil {
		return fmt.Errorf("took ownership, but could not request a backup: run `pontoon backup save`: %w", err)
	}
	return nil
}

// canRefill reports whether missing layers can be copied from a replica.
func (g *garbageCollection) canRefill(ctx context.Context) (ok bool, err error) {
	err = g.ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		row, err := v.Replica()
		ok = row != nil && g.hasReplica
		return err
	})
	return ok, err
}
