package jira

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxTasks limits the tickets that one comparison changes. The next comparison finds the others.
const maxTasks = 2 * meta.MaxTicketsPerHour

// resolvingSuffix is appended to a ticket's site before the comment that the vulnerability is gone. If the ticket is then not
// deleted, the issue may or may not have that comment.
const resolvingSuffix = "#resolving"

// pass is one comparison of the scan results with the tickets.
type pass struct {
	*Job
	rejections
	tasks []task
	// budget is the number of issues that may still be created. clock is the cluster time at the start.
	budget int
	clock  time.Duration
	// active is false if the cluster must not contact Jira (JIRA-4).
	active bool
	// reverted is the result of meta.Tickets.Reverted.
	reverted *metav1.Stamp
	// waiting counts the vulnerabilities without an issue key, and unconfirmed those of them whose creation was attempted.
	waiting, unconfirmed int
	// taken holds the labels that are not derived from the current name of their repository.
	taken map[string]bool
	// dropped is the error of the last comment that was dropped.
	dropped error
}

// rejections holds the creations that Jira has rejected during this leader's term.
type rejections struct {
	// rejected holds their labels, until the ticket changes again. rejectedAt holds the cluster times of those in the last hour.
	rejected   map[string]bool
	rejectedAt []time.Duration
}

// action is the change that a ticket needs.
type action int

const (
	// actionOpen finds or creates the issue.
	actionOpen action = iota
	// actionResolve reports that the vulnerability is gone.
	actionResolve
	// actionRelink finds the issue under a new Config.URL.
	actionRelink
	// actionCorrect adds a comment if the issue wrongly says that the vulnerability is gone.
	actionCorrect
	// actionForget deletes the ticket without a comment.
	actionForget
	// actionMove stores the ticket under the new name of its repository.
	actionMove
)

// task is a ticket that needs a change.
type task struct {
	action action
	ticket *metav1.Ticket
	// exposure is nil if the vulnerability needs no issue. deleted is true if the repository is gone.
	exposure *meta.Exposure
	deleted  bool
	// attempted is true if the ticket is stored without a key. recent is true if it was stored less than indexDelay ago. retry is
	// true if Jira has rejected the attempt.
	attempted, recent, retry bool
	// mayBeResolved is true if the issue may say that the vulnerability is gone.
	mayBeResolved bool
	// aliases are the former names of a new ticket's repository.
	aliases []*metav1.Alias
}

// priority is highest for the tasks that finish an existing ticket, followed by new issues by severity, and then by retries.
func (t task) priority() metav1.Severity {
	switch {
	case t.retry:
		return -1
	case t.action != actionOpen, t.recent:
		return metav1.Severity_SEVERITY_CRITICAL + 1
	}
	return t.exposure.Severity
}

func byPriority(a, b task) int {
	if a.retry && b.retry {
		return cmp.Compare(a.ticket.GetUpdated().GetIndex(), b.ticket.GetUpdated().GetIndex())
	}
	return cmp.Compare(b.priority(), a.priority())
}

// checkActive sets p.active and p.reverted.
func (p *pass) checkActive(v *meta.View) error {
	if v.Stale() {
		return errors.New("the cluster has no quorum")
	}
	paused, pauseErr := v.Paused()
	reverted, err := v.Tickets().Reverted()
	system, systemErr := v.System()
	// A restored state lacks the last tickets, so the search must be able to find their issues (JIRA-1).
	indexed := time.Since(time.Unix(0, system.GetRestored().GetRestoredWallTime())) >= indexDelay
	p.active, p.reverted = v.Tickets().Supported() == nil && !paused && indexed, reverted
	return cmp.Or(pauseErr, systemErr, err)
}

// plan finds the tasks. It finds none unless p.active. rest throttles it.
func (p *pass) plan(ctx context.Context, rest func() error) error {
	err := p.cfg.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		p.clock = time.Duration(v.ClusterTime())
		p.rejectedAt = slices.DeleteFunc(p.rejectedAt, func(at time.Duration) bool { return p.clock-at >= time.Hour })
		attempts, err := v.Tickets().Attempts()
		if attempts < meta.MaxTicketsPerHour { // more are not counted
			p.budget = p.cfg.PerHour - attempts + len(p.rejectedAt)
		}
		return cmp.Or(err, p.checkActive(v), p.findTakenLabels(v))
	})
	more := p.active
	for repository := ""; more && err == nil; {
		// One view covers a whole repository. Otherwise a tag that moves between two vulnerable images could be missed in both.
		err = p.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) (err error) {
			repository, err = v.Tickets().NextRepository(repository)
			more = repository != ""
			if !more || err != nil {
				return err
			}
			return cmp.Or(p.planRepository(v, repository, rest), rest())
		})
		if len(p.tasks) > 2*maxTasks || !more {
			slices.SortStableFunc(p.tasks, byPriority)
			p.tasks = slices.Delete(p.tasks, min(len(p.tasks), maxTasks), len(p.tasks))
		}
	}
	return err
}

func (p *pass) planRepository(v *meta.View, repository string, rest func() error) error {
	if renamed, err := p.planMoves(v, repository); renamed || err != nil {
		return err
	}
	tickets, err := v.Tickets().In(repository)
	covered := len(p.cfg.Repositories) == 0 || policy.Covers(p.cfg.Repositories, repository)
	var exposures map[string]*meta.Exposure
	if err == nil && covered {
		exposures, _, err = v.Tickets().Exposures(repository, p.cfg.Severity, time.Now().UnixNano(), rest)
	}
	if err != nil {
		return err
	}
	var unexposed []string
	for _, ticket := range tickets {
		if exposures[ticket.GetVulnerability()] == nil {
			unexposed = append(unexposed, ticket.GetVulnerability())
		}
	}
	gone, err := v.Tickets().Gone(repository, unexposed, rest)
	if err != nil {
		return err
	}
	_, lookupErr := v.Repository(repository)
	deleted := meta.KindOf(lookupErr) == metav1.Kind_KIND_UNKNOWN
	for _, ticket := range tickets {
		id := ticket.GetVulnerability()
		p.planTicket(task{ticket: ticket, exposure: exposures[id], deleted: deleted}, covered, gone[id])
		delete(exposures, id)
	}
	aliases, err := v.AliasesOf(repository)
	for id, e := range exposures {
		p.tasks = append(p.tasks, task{ticket: p.newTicket(repository, id), exposure: e, aliases: aliases})
	}
	p.waiting += len(exposures)
	return err
}

// planTicket adds the task that a stored ticket needs, if any. A ticket is kept until its vulnerability is gone, so that no change
// of the configuration causes a comment.
func (p *pass) planTicket(t task, covered, gone bool) {
	updated := t.ticket.GetUpdated()
	site, resolving := strings.CutSuffix(t.ticket.GetSite(), resolvingSuffix)
	t.attempted = t.ticket.GetKey() == ""
	t.recent = !resolving && p.clock-time.Duration(updated.GetClusterTime()) < indexDelay
	// The lost history cannot have resolved a ticket that was still recent at its end.
	outdated := updated.GetIndex() < p.reverted.GetIndex() && time.Duration(p.reverted.GetWallTime()-updated.GetWallTime()) >= indexDelay
	t.mayBeResolved = resolving || outdated
	switch {
	case p.sharesIssue(t.ticket): // the next comparison creates its own
		t.action = actionForget
	case gone && t.recent: // a ticket is kept until the search can find its issue (JIRA-1)
		return
	case gone && covered && site == p.cfg.URL:
		t.action = actionResolve
	case gone:
		t.action = actionForget
	case site != p.cfg.URL && covered:
		t.action = actionRelink
	case t.exposure == nil:
		return
	case t.attempted:
		t.retry = p.rejected[p.label(t.ticket)]
		p.waiting, p.unconfirmed = p.waiting+1, p.unconfirmed+1
	case t.mayBeResolved:
		t.action = actionCorrect
	default:
		return
	}
	p.tasks = append(p.tasks, t)
}
