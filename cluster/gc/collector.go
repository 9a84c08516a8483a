package gc

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/schedule"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// ledgerTimeout limits one view or proposal, and storeTimeout limits one call to the store.
	ledgerTimeout = 30 * time.Second
	storeTimeout  = 2 * time.Minute
	// maxBackoff is the longest wait after consecutive failures.
	maxBackoff = 30 * time.Second
)

// stepLimits limits the work of one step. Tests use small values.
type stepLimits struct {
	// page is the number of keys that are listed, checked and deleted at a time. The default is the batch limit of S3.
	page int
	// rowsPerView limits the rows that one view of the untagged or mark phase reads. rowsPerCommand limits the manifests
	// or blobs in one command, and keysPerForget the keys in one ForgetKeys command, because pushes wait while a command
	// is applied.
	rowsPerView, rowsPerCommand, keysPerForget int
	// rowsPerBurst is the number of rows that a scan reads without pausing. pauseFactor is the length of the pause as a
	// multiple of the burst's duration; 0 disables pauses. With longer pauses, marking a million blobs would take more
	// than ten seconds.
	rowsPerBurst, pauseFactor int
	// checkpointInterval is how often a phase that changes nothing saves its cursor, and so how much work a crash
	// repeats.
	checkpointInterval time.Duration
}

// Collector collects garbage. It is safe for concurrent use, but only one call of Run may be active on a node.
type Collector struct {
	cfg      Config
	schedule *schedule.Schedule
	limits   stepLimits
	// deleteLimiter enforces Config.DeletesPerSecond.
	deleteLimiter *rate.Limiter
	// imported is true if cfg.Store is an imported store. See forImportedStore.
	imported bool
	// region is the zero value unless cfg.Store is a regional store. See perStore. regionApplied is the last result of region.Applied.
	region        Region
	regionApplied uint64
	// failedCycle is the ID of the last cycle in which this node had trouble other than not owning the store.
	failedCycle *atomic.Uint64
}

// New validates cfg and returns a Collector. It starts no goroutines.
func New(cfg Config) (*Collector, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	schedule, err := parseSchedule(cfg.Schedule)
	if err != nil {
		return nil, err
	}
	return &Collector{
		cfg: cfg, schedule: schedule, failedCycle: new(atomic.Uint64),
		limits: stepLimits{
			page:               1000,
			rowsPerView:        25_000,
			rowsPerCommand:     10,
			keysPerForget:      100,
			rowsPerBurst:       500,
			pauseFactor:        3,
			checkpointInterval: time.Second,
		},
		deleteLimiter: rate.NewLimiter(rate.Limit(cfg.DeletesPerSecond), cfg.DeletesPerSecond),
	}, nil
}

// batchSize returns the maximum number of keys in one delete, or of blobs in one command. It never exceeds one second of
// the rate limit.
func (c *Collector) batchSize() int { return min(c.limits.page, c.cfg.DeletesPerSecond) }

// Run resumes the running cycle and starts cycles that are requested or scheduled, until ctx is canceled. It is meant to
// run on the leader. Failures are retried with backoff.
func (c *Collector) Run(ctx context.Context) error {
	defer c.cfg.Watcher.Running(metav1.CyclePhase_CYCLE_PHASE_UNSPECIFIED)
	health.Watch(health.Part(ctx, "last cycle"), c.lastTrouble)
	wait := c.cfg.Poll
	for {
		err := c.runOnce(ctx)
		c.reportHealth(ctx, err)
		switch {
		case ctx.Err() != nil:
			return nil
		case meta.KindOf(err) == metav1.Kind_KIND_CONFLICT:
			// Another collector advanced the cycle first, for example on a deposed leader that is still running.
			c.cfg.Log.Info("garbage collection: another node advanced the cycle; reloading it", "error", err)
			wait = c.cfg.Poll
		case err != nil:
			wait = job.Backoff{Initial: c.cfg.Poll, Max: maxBackoff}.Next(wait)
			c.cfg.Log.Warn("garbage collection was interrupted; it will resume where it stopped", "after", wait, "error", err)
		default:
			wait = c.cfg.Poll
		}
		if !pace.Wait(ctx, wait) {
			return nil
		}
	}
}

// runOnce checks whether a cycle is running or due and, if so, runs it to its end.
func (c *Collector) runOnce(ctx context.Context) error {
	if c.isIdle(ctx) {
		return nil
	}
	s, err := c.readState(ctx)
	if err != nil {
		return err
	}
	if s.version < minClusterVersion {
		return nil // A member still runs an older release.
	}
	if s.linking {
		if err := c.link(ctx); err != nil {
			return err
		}
	}
	if s.collection.GetRunning() == nil {
		trigger := c.dueTrigger(s)
		if trigger == metav1.CycleTrigger_CYCLE_TRIGGER_UNSPECIFIED {
			return nil
		}
		if s, err = c.beginCycle(ctx, trigger); err != nil {
			return err
		}
	}
	run := s.collection.GetRunning()
	if run == nil {
		return nil // Another collector has already finished the cycle.
	}
	defer c.cfg.Watcher.Running(metav1.CyclePhase_CYCLE_PHASE_UNSPECIFIED)
	return (&cycleRun{Collector: c, row: run, troubled: run.GetTrouble() != ""}).run(ctx)
}

// isIdle reports whether recent state shows no work. Unlike a linearizable read, it does not contact other nodes.
func (c *Collector) isIdle(ctx context.Context) bool {
	s, err := c.readStateWith(ctx, meta.Read{Recent: true})
	return err == nil && !s.linking && s.collection.GetRunning() == nil && c.dueTrigger(s) == metav1.CycleTrigger_CYCLE_TRIGGER_UNSPECIFIED
}

func (c *Collector) beginCycle(ctx context.Context, trigger metav1.CycleTrigger) (gcState, error) {
	_, err := c.propose(ctx, &metav1.Command{Kind: &metav1.Command_BeginCycle{BeginCycle: &metav1.BeginCycle{
		Trigger: trigger, Untagged: c.cfg.Untagged,
	}}})
	if err != nil {
		return gcState{}, fmt.Errorf("begin a cycle: %w", err)
	}
	return c.readState(ctx)
}

func (c *Collector) readState(ctx context.Context) (gcState, error) {
	return c.readStateWith(ctx, meta.Read{})
}

func (c *Collector) readStateWith(ctx context.Context, read meta.Read) (s gcState, err error) {
	err = c.viewAs(ctx, read, func(v *meta.View) error {
		s, err = stateFromView(v)
		return err
	})
	if err != nil {
		return s, fmt.Errorf("read the cycle: %w", err)
	}
	return s, nil
}

// view calls fn with a linearizable view, which includes every write acknowledged before the call (CLUSTER-2). Orphan
// detection depends on that (GC-7), so stale views are rejected even if cluster.reads.stale allows them.
func (c *Collector) view(ctx context.Context, fn func(*meta.View) error) error {
	health.Progress(ctx)
	return c.viewAs(ctx, meta.Read{}, fn)
}

func (c *Collector) viewAs(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	return c.cfg.Ledger.View(ctx, read, func(v *meta.View) error {
		v.SkipHotRows()
		if v.Stale() {
			return errStale()
		}
		return fn(v)
	})
}

func (c *Collector) propose(ctx context.Context, command *metav1.Command) (*metav1.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, ledgerTimeout)
	defer cancel()
	health.Progress(ctx)
	return job.Propose(ctx, c.cfg.Ledger, "system:gc", command)
}

// isTransient reports whether a proposal failed for a reason unrelated to its content: the cluster was unavailable, or
// another proposal came first. Any other error would recur on a retry.
func isTransient(err error) bool {
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_UNSPECIFIED, metav1.Kind_KIND_UNAVAILABLE, metav1.Kind_KIND_OUTCOME_UNKNOWN, metav1.Kind_KIND_CONFLICT:
		return true
	}
	return false
}

// callStore makes one call to the store or the ownership marker, limited by storeTimeout.
func (c *Collector) callStore(ctx context.Context, action string, call func(context.Context) error) error {
	limited, cancel := context.WithTimeoutCause(ctx, storeTimeout, errStoreTimeout)
	defer cancel()
	health.Progress(ctx)
	err := call(limited)
	if err != nil && ctx.Err() == nil && limited.Err() != nil {
		return fmt.Errorf("%s: no response within %v: %w: %w", action, storeTimeout, errStoreTimeout, err)
	}
	return err
}

// errStoreTimeout is the cause when a call to the store times out.
var errStoreTimeout = errors.New("the store is not responding")
