package server

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/verification"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// scrapeTimeout limits each query that a metrics scrape makes of the node.
const scrapeTimeout = 2 * time.Second

// storesHealthyFor is how long scrapes rely on the result that all nodes reach enough regional stores.
const storesHealthyFor = time.Minute

// projectPageSize is how many projects a scrape reads in one view.
const projectPageSize = 1000

// registerMetrics registers the node-wide metrics that are computed at each scrape. Features register their own metrics.
func (r *registry) registerMetrics(context.Context) error {
	m := r.metrics
	return errors.Join(
		m.WatchProjects(func() iter.Seq2[string, int64] { return projectSizes(r.localState()) }),
		m.WatchLog(r.log),
		r.process.tracing.RegisterMetrics(m),
		m.WatchAccess(r.localState(), r.auth.FailedInARow),
		m.WatchStore(func() metrics.StoreStats {
			return metrics.StoreStats{
				Refusing: r.stores.Primary().RejectsRequests(),
				Other:    r.isMember() && r.storage.Identity.Problem() != "",
			}
		}),
	)
}

// registerMemberMetrics registers the metrics of Raft and of the leader's work, which a standby lacks.
func (r *registry) registerMemberMetrics(context.Context) error {
	m := r.metrics
	return errors.Join(
		m.WatchNode(r.nodeStats),
		m.WatchElections(func() iter.Seq2[string, uint64] { return electionsWon(r.node) }),
		m.WatchTasks(func() map[string]bool { return jobs.DueTasks(r.cfg, r.node, time.Now()) }),
		m.WatchLifecycle(r.node),
	)
}

// electionsWon yields how often this node has become the leader, by cause.
func electionsWon(node *cluster.Node) iter.Seq2[string, uint64] {
	return func(yield func(string, uint64) bool) {
		for cause, n := range node.ElectionsWon() {
			if !yield(string(cause), n) {
				return
			}
		}
	}
}

func (r *registry) nodeStats() metrics.NodeStats {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	s := r.node.Status(ctx)
	stats := metrics.NodeStats{
		Leader:            s.LeaderID == s.NodeID,
		LeaderKnown:       s.LeaderID != "",
		Term:              s.Term,
		Applied:           s.Applied,
		Committed:         s.Committed,
		Last:              s.LastLog,
		QueueBytes:        s.QueueBytes,
		Panics:            s.Panics,
		LeaderSilence:     r.node.Silence(),
		Voters:            countVoters(s),
		FailureTolerance:  r.failureTolerance(context.WithoutCancel(ctx), s), // BrokenLinks has a longer timeout.
		PublicCertificate: r.listener.server.CertificateExpiry(),
	}
	if t := r.node.Trust(); t != nil {
		if expires, err := t.Expires(); err == nil { // on error, the metric is omitted
			stats.ClusterCertificate = expires
		}
	}
	return withDiskStats(stats, r.node.Space())
}

// failureTolerance returns the tolerance of s, lowered for voters that cannot reach each other or the store, as in `pontoon status`.
func (r *registry) failureTolerance(ctx context.Context, s cluster.Status) int {
	if s.FailureTolerance <= 0 {
		return s.FailureTolerance
	}
	status := &adminv1.GetStatusResponse{
		Cluster: &adminv1.ClusterStatus{FailureTolerance: int32(s.FailureTolerance)},
		Members: membersToProto(s.Members),
	}
	queryCtx, cancel := context.WithTimeout(ctx, scrapeTimeout)
	defer cancel()
	regions, _ := r.storage.ReadRegions(queryCtx) // Health checks report an unreadable state.
	status.Regions = regions.ListRegionsResponse
	// Collecting the jobs of all nodes is too expensive for each scrape of a healthy cluster. Only they show which regional stores
	// a node reaches, however.
	healthyAt := r.status.storesHealthyAt.Load()
	due := regions.Added && (healthyAt == nil || time.Since(*healthyAt) >= storesHealthyFor)
	if due || slices.ContainsFunc(s.Members, cluster.Member.LacksStore) {
		status.Jobs = r.status.jobs.Collect(queryCtx, status.GetMembers())
	}
	tolerance := verification.ApplyMembers(status, r.status.jobs.BrokenLinks(ctx, status.GetMembers()))
	if due && tolerance == s.FailureTolerance {
		r.status.storesHealthyAt.Store(new(time.Now()))
	}
	return int(status.GetCluster().GetFailureTolerance())
}

// projectSizes yields the stored bytes of each project. It reads the local state, because a scrape must not wait for a
// quorum.
func projectSizes(state meta.Ledger) iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
		defer cancel()
		for after, more := "", true; more; {
			var rows []meta.Standing
			err := state.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
				rows, more, err = v.Quotas().List(after, projectPageSize)
				return err
			})
			if err != nil || len(rows) == 0 {
				return
			}
			for _, row := range rows {
				if row.Project != meta.EachProject && !yield(row.Project, row.Stored) {
					return
				}
			}
			after = rows[len(rows)-1].Project
		}
	}
}

// withDiskStats returns f with the disk statistics of s.
func withDiskStats(f metrics.NodeStats, s cluster.SpaceFigures) metrics.NodeStats {
	f.DiskSize, f.DiskFree, f.DiskWanted, f.Ballast, f.DiskLevel = s.Size, s.Free, s.MinFree, s.Ballast, int(s.Level)
	return f
}
