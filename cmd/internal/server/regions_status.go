package server

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/verification"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openRegionStatus adds the regional stores to the health report and the metrics.
func (r *registry) openRegionStatus(context.Context) error {
	if r.regions == nil {
		return nil
	}
	addLeaderJob(r.node, "region-copies", func(ctx context.Context) error {
		health.Watch(ctx, func(ctx context.Context) error {
			report, err := r.readRegions(ctx)
			return cmp.Or(err, report.Err())
		})
		health.Done(ctx, nil, time.Time{})
		<-ctx.Done()
		return nil
	})
	return r.metrics.WatchRegions(func() metrics.RegionStats {
		ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
		defer cancel()
		status, _ := r.RegionStatus(ctx) // The gauges are absent without it.
		stats := r.regions.Stats()
		return metrics.RegionStats{Status: status, CopiedBytes: stats.CopiedBytes, RemoteReads: stats.RemoteReads}
	})
}

// readRegions reports on the regional stores from the local state and the last probes. It sends no request.
func (r *registry) readRegions(ctx context.Context) (report verification.Regions, err error) {
	errs, configured := map[string]error{}, map[string]verification.ConfiguredStore{}
	if r.regions != nil {
		for _, s := range r.regions.Stores(ctx) {
			errs[s.Region] = cmp.Or(s.Err, s.WriteErr)
		}
	}
	for _, c := range r.cfg.Regions {
		live, hasMembers := regionPeers{r.node}.Nodes(c.Name)
		down := hasMembers && len(live) == 0 && c.Name != r.cfg.Cluster.Region
		configured[c.Name] = verification.ConfiguredStore{Location: c.Storage.Place(), Err: errs[c.Name], NodesDown: down}
	}
	err = r.node.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
		report, err = verification.ReadRegions(v, configured, time.Now())
		return err
	})
	return report, err
}

// regionAdvice returns owner.Cluster.RegionAdvice.
func (r *registry) regionAdvice() string {
	if len(r.cfg.Regions) <= 1 {
		return ""
	}
	var names []string
	for _, c := range r.cfg.Regions {
		names = append(names, c.Name)
	}
	return " If this is the store of a new region, run `pontoon region add " + strings.Join(names, " ") + "`."
}

// primaryName returns the name of this node's store in messages, which can be read in any region.
func (r *registry) primaryName() string {
	if len(r.cfg.Regions) == 0 {
		return "the primary store"
	}
	return "the store of region " + r.cfg.Cluster.Region
}

// RegionStatus implements admin.Regions.
func (r *registry) RegionStatus(ctx context.Context) (*adminv1.ListRegionsResponse, error) {
	report, err := r.readRegions(ctx)
	return report.ListRegionsResponse, err
}

// PrepareRegion implements admin.Regions.
func (r *registry) PrepareRegion(ctx context.Context, region string) (*metav1.Command, error) {
	if r.regions == nil {
		return nil, meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_STORE, "this node has no regions setting")
	}
	command, err := r.regions.Prepare(ctx, region)
	if _, classified := errors.AsType[*meta.Error](err); err == nil || classified {
		return command, err
	}
	// The operator can fix these errors, and the admin API would report them as internal.
	return nil, meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_STORE, "%v; see `pontoon doctor`", err)
}

// NodesLackingRegions implements admin.Regions.
func (r *registry) NodesLackingRegions(ctx context.Context, regions []string) []string {
	return r.doctor.NodesLackingRegions(ctx, membersToProto(r.node.Status(ctx).Members), regions)
}
