package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/robfig/cron/v3"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// pollInterval is how often the backup records are checked.
	pollInterval = time.Second
	// A failed step is retried after retryInitial. The delay doubles up to retryMax.
	retryInitial, retryMax = 5 * time.Second, 10 * time.Minute
	// abandonAfter is the age, in cluster time, at which an open backup is retired.
	abandonAfter = 24 * time.Hour
	// minClusterVersion is the first command version that supports backups (META-7).
	minClusterVersion = 3
	// PlaceArchive is the location of a backup in the archive.
	PlaceArchive = "backup"
	// PlaceFile is the location of a backup that was saved to a file.
	PlaceFile = "file"
)

// Keeper takes a cluster's backups and applies their retention policy. Run is meant for the leader; the other methods
// work on any node. Run derives all its work from the metadata and the archive, so a new leader continues where the
// previous one stopped:
//
//	open ──► view ──► chunks ──► manifest ──► read back ──► complete ──► (retention) retire ──► delete objects ──► forget
//
// Any step may be interrupted. A backup that is still open is restarted from a new view.
type Keeper struct {
	cfg      Config
	schedule cron.Schedule

	// missing contains the complete backups that the last sweep did not find in the archive. Only maintain uses it.
	missing map[string]bool

	// logResumed is set when the log is archived again after a failure. The other steps then retry at once.
	logResumed atomic.Bool

	// mu guards the fields below.
	mu sync.Mutex
	// logFrom is the index from which the archived log is gapless up to its head. The log can be replayed only on a full
	// snapshot at or above that index.
	logFrom  uint64
	archived Archived
	// failures holds the last result of each step.
	failures map[string]error
}

// New validates cfg and returns a Keeper. It starts no goroutines.
func New(cfg Config) (*Keeper, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg = cfg.withDefaults()
	schedule, err := ParseSchedule(cfg.Schedule)
	if err != nil {
		return nil, err
	}
	return &Keeper{cfg: cfg, schedule: schedule, failures: map[string]error{}}, nil
}

// Run takes and expires backups and archives the log until ctx is canceled, which must happen when this node loses
// leadership.
func (k *Keeper) Run(ctx context.Context) error {
	defer k.cfg.Metrics.BackupIdle()
	k.setLogFrom(0)
	defer k.setArchived(Archived{})
	defer k.clearFailures()
	k.missing = nil
	var g errgroup.Group
	g.Go(func() error { k.maintain(ctx); return nil })
	if k.cfg.Archive != nil && k.cfg.Log != nil {
		g.Go(func() error { (&shipper{k: k}).run(health.Part(ctx, "log")); return nil })
	}
	return g.Wait()
}

func (k *Keeper) setLogFrom(index uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.logFrom = index
}

func (k *Keeper) minSnapshotIndex() uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.logFrom
}

// maintain alternates between taking snapshots and retention. Each of the two backs off separately after a failure.
func (k *Keeper) maintain(ctx context.Context) {
	full, retain := &retryState{}, &retryState{}
	lastSweep, latestAtSweep := time.Time{}, ""
	sweepDue := func(s *backupState) bool {
		return k.cfg.Archive != nil && (time.Since(lastSweep) > sweepInterval || latestAtSweep != s.latestID())
	}
	var previous struct {
		count  int
		paused bool
	}
	retainCtx := health.Part(ctx, "retention")
	for pace.Wait(ctx, pollInterval) {
		failing := full.next > 0 || retain.next > 0
		if s, err := k.readState(ctx, meta.Read{Recent: true}); err == nil && !failing && k.isIdle(s) && !sweepDue(s) {
			k.reportSchedule(ctx, s)
			continue
		}
		s, err := k.readState(ctx, meta.Read{})
		if err != nil || s.version < minClusterVersion {
			health.Schedule(ctx, time.Time{}, time.Time{})
			continue // Loss of quorum is reported elsewhere, and older clusters have no backups.
		}
		// A requested snapshot, as after `pontoon gc take-ownership`, suggests that the cause of a failure is fixed.
		if k.logResumed.Swap(false) || len(s.rows) > previous.count || s.paused != previous.paused {
			full.until, retain.until = time.Time{}, time.Time{}
		}
		previous.count, previous.paused = len(s.rows), s.paused
		if full.ready() {
			health.Progress(ctx)
			full.record(ctx, k, StepFull, "backup failed; retrying. Until it succeeds, a restore uses the last verified backup",
				k.fullStep(ctx, s))
		}
		if retain.ready() {
			health.Progress(retainCtx)
			changed, err := k.retainStep(retainCtx, s)
			if err == nil && !changed && sweepDue(s) {
				err = k.sweep(retainCtx)
				if err == nil {
					lastSweep, latestAtSweep = time.Now(), s.latestID()
				}
			}
			if err == nil && changed {
				lastSweep = time.Time{} // Sweep soon, to remove the segments that only the retired snapshot needed.
			}
			retain.record(retainCtx, k, StepRetain,
				"failed to delete old backups; they still use space, and the layers that they protect stay in the store", err)
			if s.paused { // A restored or recovered cluster is not expected to own the store yet.
				health.Done(retainCtx, nil, time.Time{})
			}
		}
	}
}

// isIdle reports whether there is no work: no backup is due, open, retired or expired.
func (k *Keeper) isIdle(s *backupState) bool {
	for _, b := range s.rows {
		if b.GetState() != metav1.BackupState_BACKUP_STATE_COMPLETE {
			return false
		}
	}
	return len(k.expiredBackups(s)) == 0 && !k.hasForeignBackups() && (k.cfg.Archive == nil || k.dueReason(s, k.cfg.Now()) == "")
}

// retryState is the backoff of a step that has failed.
type retryState struct {
	until time.Time
	next  time.Duration
}

func (r *retryState) ready() bool { return !time.Now().Before(r.until) }

// record updates the backoff with the result of a step. It counts a failure and logs it with message.
func (r *retryState) record(ctx context.Context, k *Keeper, step, message string, err error) {
	defer func() { k.report(ctx, step, err, r.until) }()
	if err == nil {
		*r = retryState{}
		return
	}
	if ctx.Err() != nil || isQuorumError(err) {
		return // Leadership or quorum was lost, which is not a failure of backups.
	}
	r.next = job.Backoff{Initial: retryInitial, Max: retryMax}.Next(r.next)
	r.until = time.Now().Add(r.next)
	if errors.Is(err, job.ErrPostponed) {
		err = nil // It is reported as a success, and retried.
		return
	}
	k.cfg.Metrics.BackupFailed(step)
	k.cfg.Logger.Error(message, "step", step, "again", r.next, "error", err)
}

// isQuorumError reports whether err is caused by the cluster being unavailable. Backups resume when the cluster does.
func isQuorumError(err error) bool {
	kind := meta.KindOf(err)
	return kind == metav1.Kind_KIND_UNAVAILABLE || kind == metav1.Kind_KIND_OUTCOME_UNKNOWN || errors.Is(err, errStale)
}

// backupState is the backup records and the cluster's identity, as seen by one view.
type backupState struct {
	clusterID   string
	incarnation uint64
	version     uint32
	clock       int64
	paused      bool
	rows        []meta.BackupItem
}

// readState reads the backup records and updates the verification metric. It rejects a stale view.
func (k *Keeper) readState(ctx context.Context, read meta.Read) (*backupState, error) {
	s := &backupState{}
	err := k.viewAs(ctx, read, func(v *meta.View) error {
		system, err := v.System()
		if err != nil {
			return err
		}
		s.clusterID, s.incarnation = k.archiveID(system), system.GetIncarnation()
		s.version, s.clock = system.GetVersion(), v.ClusterTime()
		s.paused, _ = v.Paused() // The next call returns the error.
		s.paused = s.paused || s.clusterID != system.GetClusterId()
		s.rows, err = v.Backups()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("check backups: %w", err)
	}
	k.reportVerified(s)
	return s, nil
}

// errStale is returned for a view that was served without a quorum, which the configuration may allow for other reads.
var errStale = errors.New("the state may be stale: no quorum")

func (k *Keeper) view(ctx context.Context, fn func(*meta.View) error) error {
	return k.viewAs(ctx, meta.Read{}, fn)
}

func (k *Keeper) viewAs(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	return k.cfg.Ledger.View(ctx, read, func(v *meta.View) error {
		if v.Stale() {
			return errStale
		}
		return fn(v)
	})
}

func (k *Keeper) reportVerified(s *backupState) {
	var at time.Time
	if last := s.latest(); last != nil {
		at = time.Unix(0, last.GetCompleted().GetWallTime())
	}
	k.cfg.Metrics.BackupVerified(at)
}

// latest returns the complete snapshot in the archive with the highest index, or nil if there is none.
func (s *backupState) latest() (last *meta.BackupItem) {
	for i, b := range s.rows {
		archived := b.GetPlace() == PlaceArchive && b.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE
		if archived && (last == nil || b.GetIndex() > last.GetIndex()) {
			last = &s.rows[i]
		}
	}
	return last
}

func (s *backupState) latestID() string {
	if last := s.latest(); last != nil {
		return last.ID
	}
	return ""
}

// propose commits a command as the system actor for backups.
func (k *Keeper) propose(ctx context.Context, c *metav1.Command) error {
	return k.proposeAs(ctx, job.Envelope("system:backup", ""), c)
}

func (k *Keeper) proposeAs(ctx context.Context, env *metav1.Envelope, c *metav1.Command) error {
	c.Envelope = proto.CloneOf(env)
	_, err := k.cfg.Ledger.Propose(ctx, c)
	return err
}
