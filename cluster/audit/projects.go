package audit

import (
	"context"
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file keeps a table of the projects that have had repositories, so that requests need not search the log for them (AUDIT-9).
// The table follows the events in the state. The log is searched only for events that the state has lost: by trimming, by a
// restore, or with a reverted data directory.

const (
	projectsFile = "projects.json"
	// projectsTimeout limits the wait for a table that is being built, which is checked every projectsPoll.
	projectsTimeout, projectsPoll = 20 * time.Second, 20 * time.Millisecond
	// One view reads at most eventPages pages of eventsPerPage events.
	eventsPerPage, eventPages = 1000, 20
)

// projectTable is the content of projectsFile.
type projectTable struct {
	Cluster string
	Cursor  meta.EventCursor
	// Used holds the time of the last accepted repository.* action in each project.
	Used map[string]time.Time
	// Complete is the time until which Used lacks nothing.
	Complete time.Time
	// Gaps counts the losses of events. Searched is its value before the last search of the log, and Filled before the last search
	// that could read all files.
	Gaps, Searched, Filled int
}

func (p *projectTable) add(repository string, at time.Time) {
	if project, _, nested := strings.Cut(repository, "/"); nested && at.After(p.Used[project]) {
		p.Used[project] = at
	}
}

// follow adds the next events, and reports whether more remain.
func (p *projectTable) follow(v *meta.View) (more bool, err error) {
	system, err := v.System()
	if err != nil || system.GetClusterId() == "" {
		return false, err
	}
	if p.Cluster != system.GetClusterId() {
		*p = projectTable{Cluster: system.GetClusterId(), Used: map[string]time.Time{}, Gaps: p.Gaps}
		if system.GetRestored() != nil {
			p.Gaps++
		}
	}
	gap, err := job.SkipTrimmed(v, &p.Cursor)
	if err != nil {
		return false, err
	}
	if gap != nil {
		p.Gaps++
	}
	return job.ReadEvents(v, &p.Cursor, eventsPerPage, eventPages, func(e meta.EventItem) bool {
		at := time.Unix(0, e.GetWallTime())
		if strings.HasPrefix(meta.ActionName(e.GetAction()), "repository.") {
			p.add(e.GetRepository(), at)
		}
		if p.Filled == p.Gaps {
			p.Complete = at
		}
		return true
	})
}

// projectHistory guards a projectTable and stores it.
type projectHistory struct {
	path string
	// wake asks followProjects for a round.
	wake chan struct{}

	mu    sync.Mutex // guards table
	table projectTable
}

// openProjectHistory starts with an empty table if the file is missing or damaged.
func openProjectHistory(dir string) *projectHistory {
	h := &projectHistory{path: filepath.Join(dir, projectsFile), wake: make(chan struct{}, 1)}
	content, err := os.ReadFile(h.path)
	if err != nil || json.Unmarshal(content, &h.table) != nil || h.table.Used == nil {
		h.table = projectTable{Used: map[string]time.Time{}}
	}
	return h
}

func (h *projectHistory) locked(use func(*projectTable)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	use(&h.table)
}

// expire removes the projects whose records have expired. It measures from the last event, unless this node's clock is earlier.
func (h *projectHistory) expire(keep time.Duration) {
	h.locked(func(p *projectTable) {
		maps.DeleteFunc(p.Used, func(_ string, at time.Time) bool { return min(time.Since(at), p.Complete.Sub(at)) >= keep+day })
	})
}

// save ignores errors: the next start continues from an earlier file, and the journals report a failing disk.
func (h *projectHistory) save() {
	var content []byte
	h.locked(func(p *projectTable) { content, _ = json.Marshal(p) })
	_ = disk.WriteFile(h.path, content)
}

// HadRepositories reports whether a repository of a project was created, changed or deleted since a time, and within the retention
// period of the audit log. It reads no audit files. While Run builds its table, it waits, and then returns KIND_UNAVAILABLE.
func (t *Trail) HadRepositories(ctx context.Context, project string, since time.Time) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, projectsTimeout)
	defer cancel()
	for {
		var used, more, searched bool
		err := t.cfg.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
			_, keep, err := v.Followers().AuditRetention()
			if err != nil {
				return err
			}
			t.projects.locked(func(p *projectTable) {
				more, err = p.follow(v)
				at := p.Used[project]
				used = !at.Before(since) && time.Since(at) < time.Duration(keep)+day // segments are deleted a day late
				searched = p.Searched == p.Gaps
			})
			return err
		})
		if err != nil || used || (searched && !more) {
			return used, err
		}
		pace.Signal(t.projects.wake)
		if !pace.Sleep(ctx, projectsPoll) {
			return false, meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_NODE,
				"this node is still collecting the names of former projects from the audit log: try again in a minute")
		}
	}
}

// followProjects keeps the table up to date until ctx is done. A search that could not read all files is repeated.
func (t *Trail) followProjects(ctx context.Context) {
	defer t.projects.save()
	backoff, saved := job.Backoff{Initial: time.Minute, Max: day}, time.Time{}
	var delay time.Duration
	var retry time.Time
	for ctx.Err() == nil {
		var more, searchDue bool
		_ = t.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) { // HadRepositories returns the error
			t.projects.locked(func(p *projectTable) {
				more, err = p.follow(v)
				searchDue = p.Searched != p.Gaps || (p.Filled != p.Gaps && time.Now().After(retry))
			})
			return err
		})
		if more {
			continue
		}
		if searchDue {
			t.searchProjects(ctx)
			delay = backoff.Next(delay)
			retry = time.Now().Add(delay)
		}
		if searchDue || time.Since(saved) >= expireInterval {
			t.projects.save()
			saved = time.Now()
		}
		select {
		case <-ctx.Done():
		case <-t.projects.wake:
		case <-time.After(pace.Next(sweepInterval)):
		}
	}
}

// searchProjects fills the gaps of the table from the log. Every node records the same changes, so the table is usable even if some
// nodes do not respond.
func (t *Trail) searchProjects(ctx context.Context) {
	q, gaps, whole := &adminv1.SearchAuditRequest{Action: "repository", Outcome: accepted}, 0, true
	t.projects.locked(func(p *projectTable) {
		gaps = p.Gaps
		q.Since = timestamppb.New(p.Complete.Add(-day)) // the clocks of leaders differ
	})
	err := t.Search(ctx, q, func(res *adminv1.SearchAuditResponse) error {
		whole = whole && len(res.GetMissing()) == 0
		t.projects.locked(func(p *projectTable) {
			for _, r := range res.GetRecords() {
				p.add(r.GetRepository(), r.GetTimestamp().AsTime())
			}
		})
		return nil
	})
	if err != nil { // the node stops, or serves too many searches
		pace.Sleep(ctx, syncInterval)
		return
	}
	t.projects.locked(func(p *projectTable) {
		p.Searched = gaps
		if whole {
			p.Filled = gaps
		}
	})
}
