package jira

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxTasks limits the tickets that one comparison changes. The next comparison finds the others.
const maxTasks = 2 * meta.MaxTicketsPerHour

// pass is one comparison of the scan results with the tickets.
type pass struct {
	*Job
	tasks []task
	// budget is the number of issues that may still be created.
	budget int
	// waiting counts the vulnerabilities without an issue key, and unconfirmed those of them whose creation was attempted.
	waiting, unconfirmed int
}

// task is a ticket that needs a change.
type task struct {
	ticket *metav1.Ticket
	// exposure is nil if the vulnerability is gone. deleted is true if the repository is gone too.
	exposure *meta.Exposure
	deleted  bool
	// attempted is true if the ticket is stored without a key. recent is true if it was stored less than indexDelay ago.
	attempted, recent bool
	// forget is true if the configuration no longer covers the ticket, which is then deleted without a comment.
	forget bool
}

// priority is highest for the tasks that finish an existing ticket, followed by new issues by severity.
func (t task) priority() metav1.Severity {
	if t.exposure == nil || t.recent {
		return metav1.Severity_SEVERITY_CRITICAL + 1
	}
	return t.exposure.Severity
}

// plan finds the tasks. It finds none while the cluster must not contact Jira (JIRA-4). rest throttles it.
func (p *pass) plan(ctx context.Context, rest func() error) error {
	more := false
	err := p.cfg.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		if v.Stale() {
			return errors.New("the cluster has no quorum")
		}
		// The restored state lacks the last tickets of its source, so the search must be able to find their issues (JIRA-1).
		system, systemErr := v.System()
		restored := system.GetRestored()
		more = v.Tickets().Supported() == nil && !restored.GetPaused() && time.Since(time.Unix(0, restored.GetRestoredWallTime())) >= indexDelay
		attempts, err := v.Tickets().Attempts()
		p.budget = p.cfg.PerHour - attempts
		return cmp.Or(systemErr, err)
	})
	for repository := ""; more && err == nil; {
		// One view covers a whole repository. Otherwise a tag that moves between two vulnerable images could be missed in both.
		err = p.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			repository, err = v.Tickets().NextRepository(repository)
			if more = repository != ""; !more || err != nil {
				return err
			}
			return cmp.Or(p.planRepository(v, repository, rest), rest())
		})
		if len(p.tasks) > 2*maxTasks || !more {
			slices.SortStableFunc(p.tasks, func(a, b task) int { return cmp.Compare(b.priority(), a.priority()) })
			p.tasks = slices.Delete(p.tasks, min(len(p.tasks), maxTasks), len(p.tasks))
		}
	}
	return err
}

func (p *pass) planRepository(v *meta.View, repository string, rest func() error) error {
	tickets, err := v.Tickets().In(repository)
	covered := len(p.cfg.Repositories) == 0 || policy.Covers(p.cfg.Repositories, repository)
	exposures, complete := map[string]*meta.Exposure(nil), false
	if err == nil && covered {
		exposures, complete, err = v.Tickets().Exposures(repository, p.cfg.Severity, time.Now().UnixNano(), rest)
	}
	if err != nil {
		return err
	}
	_, lookupErr := v.Repository(repository)
	for _, ticket := range tickets {
		t := task{
			ticket: ticket, exposure: exposures[ticket.GetVulnerability()], deleted: meta.KindOf(lookupErr) == metav1.Kind_KIND_UNKNOWN,
			attempted: ticket.GetKey() == "", recent: time.Duration(v.ClusterTime()-ticket.GetUpdated().GetClusterTime()) < indexDelay,
		}
		delete(exposures, ticket.GetVulnerability())
		switch {
		case !covered || ticket.GetSite() != p.cfg.URL:
			if !t.recent { // the next leader may still have the previous configuration
				p.tasks = append(p.tasks, task{ticket: ticket, forget: true})
			}
		case t.exposure != nil && t.attempted:
			p.tasks, p.waiting, p.unconfirmed = append(p.tasks, t), p.waiting+1, p.unconfirmed+1
		case t.exposure == nil && complete && !t.recent: // a ticket is kept until the search can find its issue (JIRA-1)
			p.tasks = append(p.tasks, t)
		}
	}
	for id, e := range exposures {
		p.tasks = append(p.tasks, task{ticket: &metav1.Ticket{Repository: repository, Vulnerability: id, Site: p.cfg.URL}, exposure: e})
	}
	p.waiting += len(exposures)
	return nil
}
