package server

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/meta"
)

// scrapeTime bounds what one scrape asks of the node.
const scrapeTime = 2 * time.Second

// projectPageSize is how many projects a scrape reads in one view.
const projectPageSize = 1000

// registerMetrics registers.
func (r *registry) registerMetrics(context.Context) error {
	m := r.metrics
	return errors.Join(
		m.WatchNode(r.figures),
		m.WatchElections(r.won),
		m.WatchProjects(r.projects),
		m.WatchTasks(func() map[string]bool { return DueTasks(r.cfg, r.node, time.Now()) }),
		m.WatchLog(r.log),
		m.WatchAccess(r.node, r.auth.FailedInARow),
		m.WatchLifecycle(r.node),
		m.WatchStore(func() api.StoreFigures {
			return api.StoreFigures{Refusing: r.store.health.problem() != "", Other: r.same.Problem() != ""}
		}),
	)
}

// won yields how often this node came to lead, for each cause.
func (r *registry) won() iter.Seq2[string, uint64] {
	return func(yield func(string, uint64) bool) {
		for cause, n := range r.node.ElectionsWon() {
			if !yield(string(cause), n) {
				return
			}
		}
	}
}

func (r *registry) figures() api.NodeFigures {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTime)
	defer cancel()
	s := r.node.Status(ctx)
	f := api.NodeFigures{
		Leader: s.LeaderID == s.NodeID, LeaderKnown: s.LeaderID != "", Term: s.Term, Applied: s.Applied, Committed: s.Committed, Last: s.LastLog,
		QueueBytes: s.QueueBytes, Panics: s.Panics, LeaderSilence: r.node.Silence(),
		Voters: voters(s), FailureTolerance: s.FailureTolerance, PublicCertificate: r.server.CertificateExpiry(),
	}
	if t := r.node.Trust(); t != nil {
		if expires, err := t.Expires(); err == nil { // absent from the scrape otherwise
			f.ClusterCertificate = expires
		}
	}
	return diskFigures(f, r.node.Space())
}

// projects yields the bytes of each project, in pages, from this node's own state: a scrape must not wait for a quorum.
func (r *registry) projects() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		ctx, cancel := context.WithTimeout(context.Background(), scrapeTime)
		defer cancel()
		for after, more := "", true; more; {
			var rows []meta.Standing
			err := r.node.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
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

// diskFigures adds where the disk stands.
func diskFigures(f api.NodeFigures, s cluster.SpaceFigures) api.NodeFigures {
	f.DiskSize, f.DiskFree, f.DiskWanted, f.Ballast, f.DiskLevel = s.Size, s.Free, s.MinFree, s.Ballast, int(s.Level)
	return f
}
