package storage

import (
	"cmp"
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/verification"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// openRegionStatus adds the regional stores to the health report and the metrics.
func (m *Member) openRegionStatus() error {
	if m.Regions == nil {
		return nil
	}
	addLeaderJob(m.node, "region-copies", func(ctx context.Context) error {
		health.Watch(ctx, func(ctx context.Context) error {
			report, err := m.ReadRegions(ctx)
			return cmp.Or(err, report.Err())
		})
		health.Done(ctx, nil, time.Time{})
		<-ctx.Done()
		return nil
	})
	return m.metrics.WatchRegions(func() metrics.RegionStats {
		ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
		defer cancel()
		report, _ := m.ReadRegions(ctx) // The gauges are absent without it.
		stats := m.Regions.Stats()
		return metrics.RegionStats{Status: report.ListRegionsResponse, CopiedBytes: stats.CopiedBytes, RemoteReads: stats.RemoteReads}
	})
}

// ReadRegions reports on the regional stores from the local state and the last probes. It sends no request.
func (m *Member) ReadRegions(ctx context.Context) (verification.Regions, error) {
	errs, configured := map[string]error{}, map[string]verification.ConfiguredStore{}
	if m.Regions != nil {
		for _, s := range m.Regions.Stores(ctx) {
			errs[s.Region] = cmp.Or(s.Err, s.WriteErr)
		}
	}
	for _, c := range m.cfg.Regions {
		live, hasMembers := regionPeers{m.node}.Nodes(c.Name)
		down := hasMembers && len(live) == 0 && c.Name != m.cfg.Cluster.Region
		configured[c.Name] = verification.ConfiguredStore{Location: c.Storage.Place(), Err: errs[c.Name], NodesDown: down}
	}
	return readLocal(ctx, m.node, func(v *meta.View) (verification.Regions, error) {
		return verification.ReadRegions(v, configured, time.Now())
	})
}
