package jira

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// indexDelay is how long Jira may take to process a request and update its search index (JIRA-1).
	indexDelay = 10 * time.Minute
	// taskTimeout limits all requests and proposals for one ticket. It is far below indexDelay, so a deposed leader cannot
	// create an issue after its successor has stopped searching for it.
	taskTimeout = time.Minute
	// maxFailures is the number of error responses that ends a comparison. Rejected creations and comments do not count.
	maxFailures = 3
)

// errReturnRejected means that an issue still says that its vulnerability is gone. Each comparison retries the comment.
var errReturnRejected = errors.New("cannot report that the vulnerability has returned: reopen the issue, or allow comments")

// Config configures a Job. All fields except DataCenter, User, Fields and Repositories are required.
type Config struct {
	Ledger    meta.Ledger
	Log       *slog.Logger
	Transport http.RoundTripper
	// URL is the base URL of Jira, without a trailing slash. DataCenter selects version 2 of the REST API instead of version 3.
	URL        string
	DataCenter bool
	// Token returns the password of User, or a bearer token if User is empty. It is called for each request.
	User  string
	Token func() (string, error)
	// Project, IssueType, Label and Fields describe new issues. Label is also the prefix of each issue's unique label.
	Project, IssueType, Label string
	Fields                    map[string]json.RawMessage
	// Severity is the lowest severity that gets an issue. Repositories are patterns; none means all repositories.
	Severity     metav1.Severity
	Repositories []string
	// PerHour limits the attempts to create an issue that Jira does not reject. Interval is the time between two comparisons.
	PerHour  int
	Interval time.Duration
}

// Stats holds the statistics that are exported as metrics.
type Stats = struct {
	// Failing is true if the last comparison failed or left an issue unconfirmed. Waiting counts the vulnerabilities that it
	// left without an issue. Both are zero except on the leader.
	Failing bool
	Waiting int
	// Created, Comments and Failures count this node's issues, its comments, and its failed comparisons and dropped comments.
	Created, Comments, Failures uint64
}

// Job keeps Jira up to date with the scan results.
type Job struct {
	cfg    Config
	client client

	mu    sync.Mutex // guards stats
	stats Stats
}

// New returns a Job. It starts no goroutines.
func New(c Config) *Job { return &Job{cfg: c, client: client{c}} }

// Stats returns the current statistics.
func (j *Job) Stats() Stats {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.stats
}

func (j *Job) record(update func(*Stats)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	update(&j.stats)
}

// Lead is the leader job. It runs until ctx is done. Calls must not overlap.
func (j *Job) Lead(ctx context.Context) error {
	defer j.record(func(s *Stats) { s.Failing, s.Waiting = false, 0 })
	rejected := rejections{rejected: map[string]bool{}}
	var problem error
	for {
		p, delay := &pass{Job: j, rejections: rejected}, j.cfg.Interval
		health.Progress(ctx)
		err := p.run(ctx)
		if ctx.Err() != nil {
			return nil
		}
		rejected = p.rejections
		j.record(func(s *Stats) { s.Failing, s.Waiting = err != nil || p.unconfirmed > 0, p.waiting })
		if failure := new(statusError); errors.As(err, &failure) {
			delay = max(delay, failure.retryAfter)
		}
		if err != nil {
			j.record(func(s *Stats) { s.Failures++ })
		}
		if err != nil && (problem == nil || err.Error() != problem.Error()) {
			j.cfg.Log.Warn("cannot update Jira; retrying", "error", err)
		}
		if err != nil || p.unconfirmed == 0 { // a failed creation remains the problem while it waits for its retry
			problem = err
		}
		if err == nil && !p.active {
			health.Schedule(ctx, time.Time{}, time.Time{})
		} else {
			health.Done(ctx, cmp.Or(problem, p.dropped), time.Now().Add(delay))
		}
		if !pace.Sleep(ctx, delay) {
			return nil
		}
	}
}

// run makes one comparison and performs its tasks. An error response can concern only one issue,
// for example if a firewall rejects its text, so the other tasks are still tried.
func (p *pass) run(ctx context.Context) (first error) {
	rest := pace.Rest(ctx)
	err := p.plan(ctx, func() error {
		health.Progress(ctx)
		return rest()
	})
	if err != nil {
		return fmt.Errorf("read the scan results: %w", err)
	}
	failures := 0
	for _, t := range p.tasks {
		health.Progress(ctx)
		rejected := len(p.rejectedAt)
		err := p.perform(ctx, t)
		if err == nil {
			continue
		}
		err = fmt.Errorf("%s in %s: %w", t.ticket.GetVulnerability(), t.ticket.GetRepository(), err)
		if failure := new(statusError); !errors.As(err, &failure) || failure.isThrottled() {
			return err
		}
		first = cmp.Or(first, err)
		if len(p.rejectedAt) == rejected && !errors.Is(err, errReturnRejected) {
			failures++
		}
		if failures == maxFailures {
			break
		}
	}
	return first
}

// mustWait reports whether a task is left to a later comparison. Retries have their own hourly limit.
func (p *pass) mustWait(t task) bool {
	if t.retry {
		return t.recent || p.budget <= 0 || len(p.rejectedAt) >= 2*p.cfg.PerHour
	}
	return t.action == actionOpen && !t.attempted && p.budget <= 0
}

func (p *pass) perform(ctx context.Context, t task) error {
	if p.mustWait(t) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, taskTimeout)
	defer cancel()
	var current string
	err := p.cfg.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error { // a comparison can take minutes
		current = v.Access().Resolve(t.ticket.GetRepository())
		return p.checkActive(v)
	})
	if err != nil || !p.active {
		return err
	}
	if current != t.ticket.GetRepository() || t.action == actionMove {
		return p.move(ctx, t.ticket, current)
	}
	if t.action == actionForget {
		return p.put(ctx, &metav1.PutTicket{Ticket: t.ticket, Delete: true})
	}
	if t.ticket.GetKey() == "" || t.action == actionRelink {
		if err := p.findIssue(ctx, t); err != nil {
			return err
		}
	}
	switch {
	case t.action == actionResolve:
		return p.resolve(ctx, t)
	case t.ticket.GetKey() != "":
		return p.link(ctx, t)
	case t.recent:
		return nil
	case t.action == actionRelink: // the site is a different one, so the next comparison creates an issue
		return p.put(ctx, &metav1.PutTicket{Ticket: t.ticket, Delete: true})
	case p.budget <= 0:
		return nil
	}
	return p.create(ctx, t)
}

func (p *pass) create(ctx context.Context, t task) (err error) {
	if err := p.put(ctx, &metav1.PutTicket{Ticket: t.ticket}); err != nil {
		return err
	}
	p.budget--
	summary, lines := describe(t.ticket.GetRepository(), t.exposure)
	t.ticket.Key, err = p.client.create(ctx, p.label(t.ticket), summary, lines)
	if failure := new(statusError); errors.As(err, &failure) && failure.isPermanent() {
		p.rejected[p.label(t.ticket)], p.rejectedAt = true, append(p.rejectedAt, p.clock)
	}
	if err != nil {
		return err
	}
	p.record(func(s *Stats) { s.Created++ })
	p.cfg.Log.Info("created a Jira issue",
		"issue", t.ticket.GetKey(), "repository", t.ticket.GetRepository(), "vulnerability", t.exposure.ID)
	return p.storeKey(ctx, t)
}

// link stores the key of an existing issue. It first adds a comment if the issue says that the vulnerability is gone.
func (p *pass) link(ctx context.Context, t task) error {
	t.ticket.Site = p.cfg.URL
	if t.exposure == nil {
		if t.mayBeResolved {
			t.ticket.Site += resolvingSuffix
		}
		return p.storeKey(ctx, t)
	}
	resolved, err := p.isResolved(ctx, t)
	if resolved {
		_, lines := describe(t.ticket.GetRepository(), t.exposure)
		err = p.comment(ctx, t, append([]string{textAgain}, lines...))
	}
	if err != nil {
		return err
	}
	return p.storeKey(ctx, t)
}

// isResolved reports whether an issue says that the vulnerability is gone. It assumes so if the issue has no stored ticket, or if
// its comments cannot be read.
func (p *pass) isResolved(ctx context.Context, t task) (bool, error) {
	if !t.mayBeResolved {
		return t.ticket.GetUpdated() == nil, nil
	}
	resolved, err := p.client.saysGone(ctx, t.ticket.GetKey())
	if failure := new(statusError); errors.As(err, &failure) && failure.isPermanent() {
		return true, nil
	}
	return resolved, err
}

func (p *pass) storeKey(ctx context.Context, t task) error {
	if t.action == actionOpen {
		p.waiting--
	}
	if t.action == actionOpen && t.attempted {
		p.unconfirmed--
	}
	return p.put(ctx, &metav1.PutTicket{Ticket: t.ticket})
}

// resolve reports that a vulnerability is gone, and deletes the ticket. If the vulnerability is reported again, the
// search finds the issue.
func (p *pass) resolve(ctx context.Context, t task) (err error) {
	exists := t.ticket.GetKey() != ""
	if exists && t.ticket.GetSite() == p.cfg.URL {
		t.ticket.Site += resolvingSuffix
		err = p.put(ctx, &metav1.PutTicket{Ticket: t.ticket})
	}
	if exists && err == nil {
		err = p.comment(ctx, t, []string{describeGone(t)})
	}
	if err != nil {
		return err
	}
	return p.put(ctx, &metav1.PutTicket{Ticket: t.ticket, Delete: true})
}

// comment adds a comment to an issue. It drops the comment if the issue was deleted, or if a read-only issue rejects the comment
// that the vulnerability is gone.
func (p *pass) comment(ctx context.Context, t task, lines []string) error {
	err := p.client.comment(ctx, t.ticket.GetKey(), lines)
	if failure := new(statusError); errors.As(err, &failure) && failure.rejectsRequest() {
		if t.action != actionResolve && failure.status != http.StatusNotFound {
			return fmt.Errorf("%w: %w", errReturnRejected, err)
		}
		p.cfg.Log.Warn("dropped a comment that Jira rejected", "issue", t.ticket.GetKey(), "error", err)
		p.record(func(s *Stats) { s.Failures++ })
		p.dropped = health.Advise(fmt.Errorf("dropped a comment: %w", err), "unless the issue was deleted, allow jira.user to add comments")
		return nil
	}
	if err == nil {
		p.record(func(s *Stats) { s.Comments++ })
	}
	return err
}

// put proposes a change, and updates the ticket's revision for the next change.
func (p *pass) put(ctx context.Context, c *metav1.PutTicket) error {
	result, err := job.Propose(ctx, p.cfg.Ledger, "system:jira", &metav1.Command{Kind: &metav1.Command_PutTicket{PutTicket: c}})
	if err != nil {
		return fmt.Errorf("store the ticket: %w", err)
	}
	delete(p.rejected, p.label(c.GetTicket()))
	c.Ticket.Updated = &metav1.Stamp{Index: result.GetIndex()}
	return nil
}
