package verification

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	// pollInterval is how often the job looks for work in memory. The ticks coincide with those of the other leader jobs.
	pollInterval = time.Second
	// probeInterval is the time between two probes, and reopenInterval the time after which an unavailable site is tried again.
	probeInterval, reopenInterval = 30 * time.Second, 5 * time.Second
	// probeTimeout limits a probe.
	probeTimeout = 20 * time.Second
	// pendingTimeout is how long a requested verification waits for a site that is still being filled.
	pendingTimeout = 20 * time.Second
)

var errPaused = errors.New("the cluster is paused")

// Job is the verification job of one term of leadership.
type Job struct {
	cfg        Config
	publicKeys []string
	inventory  inventory

	// mu guards the fields below and the state of the checks. Run changes the checks, and so reads them without the lock.
	mu     sync.Mutex
	checks []*check
	// requested is the time of the last request by an operator.
	requested time.Time
}

// check is the verification of the backups, the layers or the settings of a site.
type check struct {
	// name identifies the check in messages and in the stored results.
	name, advice string
	// id and resource are those of the JobProblem for a failure.
	id, resource string
	site         *Site
	// verify starts repairs if it fails. probe returns errChanged if a verification is necessary.
	verify, probe func(context.Context, *attempt) error
	checkState
}

type checkState struct {
	result result
	// blocked is why the site could not be opened, and unreachable is why the last probe had no result.
	blocked, unreachable error
	// next is when the check runs again. probed is the log index from which layers are new to the next probe.
	next   time.Time
	probed uint64
	// answered is the last request that the check has finished, and found is the problem that it has found then.
	answered time.Time
	found    string
	// placement is the result of Site.Inspect at the time inspected.
	placement Placement
	inspected time.Time
}

// attempt is one run of a check. It changes a copy of the check's state.
type attempt struct {
	checkState
	facts
	site    *Site
	through uint64
}

// errChanged means that a probe has missed verified data.
var errChanged = errors.New("verified data has vanished")

// New returns a Job. It starts no goroutines.
func New(cfg Config) *Job {
	j := &Job{cfg: cfg, publicKeys: publicKeys(cfg.Keys)}
	j.inventory.cfg = &j.cfg
	j.addChecks(cfg.Primary, "the latest backup", cmp.Or(cfg.PrimaryName, "the primary store"), "the bucket settings")
	j.addChecks(cfg.Replica, "the replica's backup", "the replica's layers", "the replica's bucket settings")
	for _, s := range cfg.Regions {
		j.addChecks(s, "the backup in region "+s.Region, "the layers in region "+s.Region, "the bucket settings in region "+s.Region)
	}
	return j
}

// addChecks adds the checks of a site under the given names.
func (j *Job) addChecks(s *Site, backups, layers, settings string) {
	if s == nil {
		return
	}
	store, archive := jobs.Store, jobs.Backups
	if s == j.cfg.Replica {
		store, archive = jobs.Replica, jobs.Replica
	} else if s.Region != "" {
		store, archive = jobs.Region+s.Region, jobs.Region+s.Region
	}
	initial := checkState{blocked: ErrPending}
	if s.Archive != nil {
		j.checks = append(j.checks, &check{backups, backupAdvice, "", archive, s, j.verifyBackup, j.probeBackup, initial})
	}
	if s.Source != nil {
		j.checks = append(j.checks, &check{layers, layerAdvice, "", store, s, j.verifyLayers, j.probeLayers, initial})
	}
	if s.Inspect != nil {
		j.checks = append(j.checks, &check{settings, settingsAdvice, jobs.BucketSettings, store, s, verifySettings, probeSettings, initial})
	}
}

// Run runs the checks that are due until ctx is canceled, which must happen when this node loses leadership, or until
// the stores change.
func (j *Job) Run(ctx context.Context) error {
	if err := j.load(ctx); err != nil {
		return err
	}
	health.Watch(ctx, j.problems)
	for {
		if err := j.step(ctx); err != nil && ctx.Err() == nil {
			return err
		}
		j.reportSchedule(ctx)
		if !pace.Wait(ctx, pollInterval) || j.cfg.storesChanged(ctx) {
			return nil
		}
	}
}

func (j *Job) step(ctx context.Context) error {
	if err := j.inventory.update(ctx); err != nil {
		return fmt.Errorf("look for lost layers: %w", err)
	}
	j.mu.Lock()
	requested := j.requested
	j.mu.Unlock()
	unsaved := false
	for _, c := range j.checks {
		// Without a schedule, the result of a request is still kept current until it is too old.
		active := j.cfg.Scheduled || !j.isTooOld(c.result)
		due := active && !time.Now().Before(c.next)
		if !due && !c.answered.Before(requested) {
			continue
		}
		f, err := j.cfg.readFacts(ctx)
		if err != nil {
			return err
		}
		before := c.result.Began
		j.run(ctx, c, f, requested)
		if !c.result.Began.Equal(before) && f.system.GetVersion() >= meta.ScrubVersion {
			unsaved = true
		}
	}
	if !unsaved {
		return nil
	}
	if err := j.save(ctx); err != nil && ctx.Err() == nil {
		j.cfg.Logger.WarnContext(ctx, "failed to store the result of the verification; the next leader repeats it", "error", err)
	}
	return nil
}

// run probes or verifies a check, and publishes its new state.
func (j *Job) run(ctx context.Context, c *check, f facts, requested time.Time) {
	health.Progress(ctx)
	a := &attempt{checkState: c.checkState, facts: f, site: c.site}
	onRequest := a.answered.Before(requested)
	a.unreachable = nil
	a.through, a.blocked = open(ctx, c.site, f)
	if a.blocked == nil {
		j.probeOrVerify(ctx, c, a, onRequest)
	}
	pending := errors.Is(a.blocked, ErrPending)
	switch {
	case pending:
		a.next = time.Now()
	case a.blocked != nil, a.unreachable != nil:
		a.next = time.Now().Add(reopenInterval)
	case a.result.Problem != "":
		a.next = a.result.Retry
	default:
		a.next = time.Now().Add(min(probeInterval, j.cfg.Interval))
	}
	waiting := pending && time.Since(requested) < pendingTimeout
	if onRequest && !waiting {
		a.answered, a.found = requested, a.result.Problem
	}
	if ctx.Err() != nil {
		return // The cancellation is no result.
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	c.checkState = a.checkState
}

func open(ctx context.Context, s *Site, f facts) (through uint64, err error) {
	if f.paused {
		return 0, errPaused
	}
	if f.latest == nil && s.Archive != nil {
		return 0, fmt.Errorf("%w: waiting for the first backup", ErrPending)
	}
	return s.Open(ctx)
}

func (j *Job) probeOrVerify(ctx context.Context, c *check, a *attempt, onRequest bool) {
	r := &a.result
	if setup := j.setup(c.site, a.facts); r.Setup != setup {
		*r = result{Setup: setup, DamageFound: r.DamageFound}
	}
	failed := r.Problem != ""
	due := !time.Now().Before(r.due(j.cfg.Interval))
	switch {
	case onRequest:
		r.Copied, r.Escalated, r.FailingSince = false, false, time.Time{}
	case due && (j.cfg.Scheduled || failed):
	case failed, r.Began.IsZero():
		return
	default:
		probeCtx, cancel := context.WithTimeout(ctx, probeTimeout)
		err := c.probe(probeCtx, a)
		cancel()
		if !errors.Is(err, errChanged) {
			a.unreachable = err
			return
		}
		j.withdraw(c, err)
	}
	r.Began = time.Now()
	err := c.verify(ctx, a)
	if errors.Is(err, ErrPending) {
		a.result, a.blocked = c.result, err
		return
	}
	r.finish(err)
	if err != nil && !failed && ctx.Err() == nil {
		j.cfg.Logger.WarnContext(ctx, "verification failed; repairing and retrying", "check", c.name, "error", err)
	}
}

// withdraw stops relying on a check while it is verified again.
func (j *Job) withdraw(c *check, reason error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	c.blocked = reason
}

func (j *Job) isTooOld(r result) bool {
	return time.Since(r.Began) > 2*max(j.cfg.Interval, time.Minute)
}

// reportSchedule reports the times of the check that was verified longest ago.
func (j *Job) reportSchedule(ctx context.Context) {
	var oldest, next time.Time
	for _, c := range j.checks {
		passed := c.blocked == nil && c.result.Problem == ""
		if !passed {
			health.Schedule(ctx, time.Time{}, time.Now().Add(max(pollInterval, time.Until(c.next))))
			return
		}
		if oldest.IsZero() || c.result.Began.Before(oldest) {
			oldest = c.result.Began
		}
	}
	if j.cfg.Scheduled && !oldest.IsZero() {
		next = oldest.Add(j.cfg.Interval)
	}
	health.Schedule(ctx, oldest, next)
}

// problems returns the failures of the checks that can run.
func (j *Job) problems(context.Context) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	var all []error
	for _, c := range j.checks {
		if c.blocked == nil {
			all = append(all, health.Identify(health.Advise(c.failure(), c.advice), c.id, c.resource))
		}
	}
	return errors.Join(all...)
}

// failure returns the error of the last verification or probe.
func (c *check) failure() error {
	switch {
	case c.result.Problem != "":
		return fmt.Errorf("%s: %s", c.name, c.result.Problem)
	case c.unreachable != nil:
		return fmt.Errorf("%s: %w", c.name, c.unreachable)
	}
	return nil
}
