package checks

import (
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cluster/scrub"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func (k *Checks) scrubStats() metrics.ScrubStats {
	s := k.scrubSummary(context.Background())
	out := metrics.ScrubStats{Damaged: s.Damaged, Paused: s.Problem != ""}
	if s.Enabled {
		out.Interval = k.cfg.Scrub.Interval
	}
	if !s.OldestCheck.IsZero() {
		out.OldestCheck = max(0, time.Since(s.OldestCheck))
	}
	return out
}

// RunScrub is the leader job of the scrub.
func (k *Checks) RunScrub(ctx context.Context, a storage.Roles) error {
	primary, second := a.Primary, a.Replica
	c := scrub.Config{
		Ledger: k.pause, Schedule: k.ScrubSchedule(), BytesPerSecond: k.cfg.Scrub.Bandwidth,
		Primary: primary.Blobs, PrimaryName: storage.Name, Imported: k.storage.Imported.Source,
		Attempts: k.storage.Batch.Begin, Admit: k.storage.AdmitScrub, Probe: k.storage.ProbeLayerStore, MayBeLost: k.storage.MayBeLost,
		Regions: k.copies, Log: k.log,
	}
	if second != nil {
		probe := func(ctx context.Context) error {
			_, err := second.ReadReplicaMarker(ctx)
			return err
		}
		c.Replica = &scrub.Replica{
			Blobs:       second.Blobs,
			Verify:      k.cfg.Scrub.Replica,
			Probe:       probe,
			Repair:      k.storage.Replicas[a.Primary].Repair,
			PrimaryKeys: primary.Keys,
		}
	}
	return scrub.New(c).Run(ctx)
}

// ScrubSchedule returns the configured schedule.
func (k *Checks) ScrubSchedule() scrub.Schedule {
	c := k.cfg.Scrub
	return scrub.Schedule{On: c.Enabled == "true", Off: c.Enabled == "false", Interval: c.Interval}
}

// scrubSummary returns the state of the scrub according to this node.
func (k *Checks) scrubSummary(ctx context.Context) (s scrub.Summary) {
	_ = k.pause.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) { // Health checks report an unreadable state.
		s, err = k.ScrubSchedule().Summary(v)
		return err
	})
	return s
}

// AddScrubStatus adds the scrub's fields to the store's part of the GetStatus response. version is the cluster version, or 0
// if the node is not in a cluster.
func (k *Checks) AddScrubStatus(ctx context.Context, to *adminv1.StoreStatus, version uint32) {
	s := k.scrubSummary(ctx)
	to.ScrubOffByDefault = version > 0 && !s.Enabled && k.cfg.Scrub.Enabled == "auto"
	to.DamagedLayers = int64(s.Damaged)
}
