package gc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/time/rate"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/cluster/schedule"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// ledgerTime bounds one view or proposal, storeTime one call of the store.
	ledgerTime = 30 * time.Second
	storeTime  = 2 * time.Minute
	// backoffMost is the longest wait after passes that failed in a row.
	backoffMost = 30 * time.Second
)

// sizes bound what one step does; tests make them small.
type sizes struct {
	// page is how many keys are listed, judged and deleted at a time: S3's bound on a batch.
	page int
	// visit bounds the rows that one view of a marking phase looks at; find those that one command takes, and forget the
	// keys that one forgets: pushes wait while it is applied.
	visit, find, forget int
	// glance is how many of those rows are looked at without a rest, and rests how many times as long the rest is; 0: there is none.
	// With longer rests the mark of a million blobs would take more than ten seconds.
	glance, rests int
	// record is how often a phase that changes nothing records how far it is: so much is done again after a crash.
	record time.Duration
}

// Collector collects garbage. Safe for concurrent use, but Run may run only once at a time on a node.
type Collector struct {
	cfg      Config
	schedule *schedule.Schedule
	sizes    sizes
	// deletes is the budget of keys that are deleted.
	deletes *rate.Limiter
	// adopted: the store of cfg is an adopted one; see in.
	adopted bool
}

// New answers a Collector; it starts nothing.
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
		cfg: cfg, schedule: schedule,
		sizes:   sizes{page: 1000, visit: 25_000, find: 10, forget: 100, glance: 500, rests: 3, record: time.Second},
		deletes: rate.NewLimiter(rate.Limit(cfg.DeletesPerSecond), cfg.DeletesPerSecond),
	}, nil
}

// batch is how many keys are deleted in one call, or blobs condemned by one command: no more than the budget has in a second.
func (c *Collector) batch() int { return min(c.sizes.page, c.cfg.DeletesPerSecond) }

// Run is the leader's duty: it goes on with the cycle that runs, begins those that are asked for or due, and ends with
// ctx. What fails is tried again, less and less often.
func (c *Collector) Run(ctx context.Context) error {
	defer c.cfg.Watcher.Running(metav1.CyclePhase_CYCLE_PHASE_UNSPECIFIED)
	wait := c.cfg.Poll
	for {
		err := c.pass(ctx)
		switch {
		case ctx.Err() != nil:
			return nil
		case meta.KindOf(err) == metav1.Kind_KIND_CONFLICT:
			// Another collector was first, such as that of a leader who does not know yet that it is none.
			c.cfg.Log.Info("garbage collection: another node advanced the cycle; reloading it", "error", err)
			wait = c.cfg.Poll
		case err != nil:
			wait = job.Backoff{Initial: c.cfg.Poll, Max: backoffMost}.Next(wait)
			c.cfg.Log.Warn("garbage collection was interrupted; it will resume where it stopped", "after", wait, "error", err)
		default:
			wait = c.cfg.Poll
		}
		if !pace.Wait(ctx, wait) {
			return nil
		}
	}
}

// pass looks once, and works on a cycle to its end if there is one.
func (c *Collector) pass(ctx context.Context) error {
	if c.idle(ctx) {
		return nil
	}
	s, err := c.situation(ctx)
	if err != nil {
		return err
	}
	if s.version < neededVersion {
		return nil // some member still runs an older release
	}
	if s.linking {
		if err := c.link(ctx); err != nil {
			return err
		}
	}
	if s.collection.GetRunning() == nil {
		trigger := c.due(s)
		if trigger == metav1.CycleTrigger_CYCLE_TRIGGER_UNSPECIFIED {
			return nil
		}
		if s, err = c.begin(ctx, trigger); err != nil {
			return err
		}
	}
	run := s.collection.GetRunning()
	if run == nil {
		return nil // it ended meanwhile: another collector was quick
	}
	defer c.cfg.Watcher.Running(metav1.CyclePhase_CYCLE_PHASE_UNSPECIFIED)
	return (&turn{Collector: c, row: run, troubled: run.GetTrouble() != ""}).run(ctx)
}

// idle says whether there was nothing to do a moment ago, which costs the cluster no question.
func (c *Collector) idle(ctx context.Context) bool {
	s, err := c.situationAs(ctx, meta.Read{Recent: true})
	return err == nil && !s.linking && s.collection.GetRunning() == nil && c.due(s) == metav1.CycleTrigger_CYCLE_TRIGGER_UNSPECIFIED
}

func (c *Collector) begin(ctx context.Context, trigger metav1.CycleTrigger) (situation, error) {
	_, err := c.propose(ctx, &metav1.Command{Kind: &metav1.Command_BeginCycle{BeginCycle: &metav1.BeginCycle{
		Trigger: trigger, Untagged: c.cfg.Untagged,
	}}})
	if err != nil {
		return situation{}, fmt.Errorf("begin a cycle: %w", err)
	}
	return c.situation(ctx)
}

func (c *Collector) situation(ctx context.Context) (situation, error) {
	return c.situationAs(ctx, meta.Read{})
}

func (c *Collector) situationAs(ctx context.Context, read meta.Read) (s situation, err error) {
	err = c.viewAs(ctx, read, func(v *meta.View) error {
		s, err = look(v)
		return err
	})
	if err != nil {
		return s, fmt.Errorf("read the cycle: %w", err)
	}
	return s, nil
}

// view reads the ledger; the state contains all that was acknowledged before the call (CLUSTER-2, GC-7). A node that may answer
// reads from old state (cluster.reads.stale) must not do so here.
func (c *Collector) view(ctx context.Context, fn func(*meta.View) error) error {
	return c.viewAs(ctx, meta.Read{}, fn)
}

func (c *Collector) viewAs(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	ctx, cancel := context.WithTimeout(ctx, ledgerTime)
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
	ctx, cancel := context.WithTimeout(ctx, ledgerTime)
	defer cancel()
	return job.Propose(ctx, c.cfg.Ledger, "system:gc", command)
}

// passing says whether a proposal that failed says nothing about what was proposed: the ledger was not to be had, or
// somebody else was first. Any other refusal would come again.
func passing(err error) bool {
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_UNSPECIFIED, metav1.Kind_KIND_UNAVAILABLE, metav1.Kind_KIND_OUTCOME_UNKNOWN, metav1.Kind_KIND_CONFLICT:
		return true
	}
	return false
}

// asked makes one call of the store or the mark, with a deadline.
func (c *Collector) asked(ctx context.Context, what string, call func(context.Context) error) error {
	limited, cancel := context.WithTimeoutCause(ctx, storeTime, errHangs)
	defer cancel()
	err := call(limited)
	if err != nil && ctx.Err() == nil && limited.Err() != nil {
		return fmt.Errorf("%s: no response within %v: %w: %w", what, storeTime, errHangs, err)
	}
	return err
}

// errHangs is why a call of the store was given up.
var errHangs = errors.New("the store is not responding")
