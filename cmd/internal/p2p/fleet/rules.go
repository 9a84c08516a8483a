package fleet

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// ruleWindow is how long after a push a rule tries to start its preheat. A signature or scan often follows the push.
	ruleWindow = 15 * time.Minute
	// The delay before another attempt is a quarter of the time since the push, within these limits.
	minRuleDelay, maxRuleDelay = time.Second, time.Minute
	// ruleTimeout limits one attempt, including its downloads.
	ruleTimeout = 6 * time.Hour
	// maxQueuedPushes limits the pushes that wait for a preheat, and maxRulePreheats those that are being preheated.
	maxQueuedPushes, maxRulePreheats = 256, 8
	// eventPage limits the events that are read at once.
	eventPage = 1000
)

// Rule preheats the hosts that match the selector Hosts whenever a matching tag is set.
type Rule struct {
	Repositories, Tags []string
	Hosts              string
}

// push is a tag that matches at least one rule.
type push struct {
	repository, tag string
	// selectors holds the selectors of the matching rules.
	selectors []string
	// pushed is the time of the event, and due that of the next attempt.
	pushed, due time.Time
}

// ruleRunner is the state of RunRules. Only its main goroutine changes it.
type ruleRunner struct {
	*Fleet
	// cursor is the last event that was read. It is nil before the first read.
	cursor *meta.EventCursor
	queue  []push
}

// RunRules applies the rules to the events of the metadata store until ctx is done. It is a leader job.
//
// It stores no cursor. A new leader starts with the events of the last ruleWindow, which also resumes the preheats that were
// interrupted. Repeating a finished preheat downloads nothing.
func (f *Fleet) RunRules(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	defer group.Wait()
	defer cancel()
	r := ruleRunner{Fleet: f}
	// retries gets one value from each attempt: its push if it must be repeated, and otherwise nil.
	retries, running := make(chan *push, maxRulePreheats), 0
	for f.sleep(ctx, fillInterval) == nil {
		if err := f.cfg.Ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { return r.readEvents(ctx, v) }); err != nil {
			return fmt.Errorf("read events: %w", err)
		}
		health.Done(ctx, nil, time.Now().Add(fillInterval))
		for ; len(retries) > 0; running-- {
			if p := <-retries; p != nil && !slices.ContainsFunc(r.queue, p.hasSameTag) {
				r.enqueue(ctx, *p)
			}
		}
		r.queue = slices.DeleteFunc(r.queue, func(p push) bool {
			if running == maxRulePreheats || time.Now().Before(p.due) {
				return false
			}
			running++
			group.Go(func() { retries <- f.attempt(ctx, p) })
			return true
		})
	}
	return nil
}

func (p push) hasSameTag(other push) bool {
	return p.repository == other.repository && p.tag == other.tag
}

// readEvents queues the pushes among the new events. Promotions, replication and imports write the same event.
func (r *ruleRunner) readEvents(ctx context.Context, v *meta.View) error {
	if r.cursor == nil {
		start, err := cursorAt(v, time.Now().Add(-ruleWindow))
		if err != nil {
			return err
		}
		r.cursor = &start
	}
	for ctx.Err() == nil {
		events, more, err := v.Events(*r.cursor, eventPage)
		for _, e := range events {
			*r.cursor = e.EventCursor
			if e.GetAction() != metav1.Action_ACTION_PUT_TAG || meta.SubjectOfTag(e.GetTag()) != "" {
				continue
			}
			p := push{repository: e.GetRepository(), tag: e.GetTag(), pushed: time.Unix(0, e.GetWallTime())}
			for _, rule := range r.cfg.Rules {
				if policy.Covers(rule.Repositories, p.repository) && policy.MatchesTag(rule.Tags, p.tag) {
					p.selectors = append(p.selectors, rule.Hosts)
				}
			}
			if len(p.selectors) > 0 {
				r.enqueue(ctx, p)
			}
		}
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// cursorAt returns a position from which the events after a time follow.
func cursorAt(v *meta.View, t time.Time) (_ meta.EventCursor, err error) {
	after := func(index int) meta.EventCursor { return meta.EventCursor{Index: uint64(index), N: 1<<32 - 1} }
	index := sort.Search(int(v.Index()), func(i int) bool {
		events, _, readErr := v.Events(after(i), 1)
		err = cmp.Or(err, readErr)
		return len(events) == 0 || events[0].GetWallTime() >= t.UnixNano()
	})
	return after(index), err
}

// enqueue adds a push in place of an earlier push of its tag. If the queue is full, it drops the oldest entry.
func (r *ruleRunner) enqueue(ctx context.Context, p push) {
	r.queue = append(slices.DeleteFunc(r.queue, p.hasSameTag), p)
	if len(r.queue) > maxQueuedPushes {
		r.cfg.Log.WarnContext(ctx, "a rule did not preheat an image, because too many are waiting",
			"repository", r.queue[0].repository, "tag", r.queue[0].tag)
		r.failed.Add(1)
		reportResult(ctx, r.queue[0], errors.New("too many images are waiting"))
		r.queue = slices.Delete(r.queue, 0, 1)
	}
}

// attempt preheats the current image of a tag. It returns the push if the preheat could not start and must be tried again.
func (f *Fleet) attempt(leading context.Context, tag push) *push {
	ctx, cancel := context.WithTimeout(leading, ruleTimeout)
	defer cancel()
	caller := policy.Identity{Name: "system:preheat", Method: "system"}
	p := f.newPreheat(caller, &adminv1.PreheatRequest{Repository: tag.repository, Tag: tag.tag})
	err := p.prepare(ctx, tag.selectors...)
	tagDeleted := meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN && len(p.groups) > 0 && p.digest == ""
	if leading.Err() != nil || tagDeleted {
		return nil
	}
	if age := time.Since(tag.pushed); err != nil && age < ruleWindow {
		tag.due = time.Now().Add(min(max(age/4, minRuleDelay), maxRuleDelay))
		return &tag
	}
	record := &auditv1.Record{
		Action:     "image.preheat",
		Outcome:    "accepted",
		User:       caller.Name,
		Method:     caller.Method,
		Repository: tag.repository,
		Tags:       []string{tag.tag},
		Digest:     p.digest,
		Subject:    "agents.rules hosts: " + strings.Join(tag.selectors, " or "),
	}
	if err != nil {
		record.Outcome = "failed"
	}
	if rejection, ok := errors.AsType[*meta.Error](err); ok && rejection.Kind != metav1.Kind_KIND_UNAVAILABLE {
		record.Outcome, record.Reason = "refused", rejection.Message
	}
	f.cfg.Audit(record)
	if err == nil {
		err = p.run(ctx, func(*adminv1.PreheatResponse) error { return nil })
	}
	if leading.Err() == nil {
		p.count(err)
		p.logResult(ctx, err)
		if sum := p.progress(); err == nil && sum.GetFailedHosts() > 0 {
			err = fmt.Errorf("%d of %d hosts failed", sum.GetFailedHosts(), sum.GetTotalHosts())
		}
		if record.GetOutcome() != "refused" { // A policy that denies the image works as intended.
			reportResult(leading, tag, err)
		}
	}
	return nil
}

// reportResult makes a failed preheat the job's problem for ruleWindow, or until the next result. It is not repeated, so
// nothing else would end the problem.
func reportResult(ctx context.Context, tag push, err error) {
	ended := time.Now()
	health.Watch(ctx, func(context.Context) error {
		if err == nil || time.Since(ended) > ruleWindow {
			return nil
		}
		return fmt.Errorf("a rule could not preheat %s:%s: %w", tag.repository, tag.tag, err)
	})
}

func (p *preheat) logResult(ctx context.Context, err error) {
	log, sum := p.cfg.Log.With("repository", p.req.GetRepository(), "tag", p.req.GetTag()), p.progress()
	switch i := slices.IndexFunc(p.hosts, func(h *adminv1.PreheatHost) bool { return h.GetState() == StateFailed }); {
	case err != nil:
		log.WarnContext(ctx, "a rule could not preheat an image", "error", err)
	case i >= 0:
		log.WarnContext(ctx, "a rule could not preheat an image on all hosts", "hosts", sum.GetTotalHosts(), "failed", sum.GetFailedHosts(),
			"host", p.hosts[i].GetName(), "error", p.hosts[i].GetError())
	default:
		log.InfoContext(ctx, "a rule preheated an image", "digest", p.digest, "hosts", sum.GetTotalHosts())
	}
}
