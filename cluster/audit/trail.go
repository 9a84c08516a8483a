package audit

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/follow"
	"github.com/pontoon-registry/pontoon/cluster/journal"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
)

// The streams, in the order in which they are deleted when space runs out.
const pulls, requests, changes = "pulls", "requests", "changes"

var streams = []string{pulls, requests, changes}

const (
	// syncInterval is how often the journals are synced and the sinks are fed. sweepInterval is how often segments are
	// deleted and shipped.
	syncInterval, sweepInterval = time.Second, 10 * time.Second
	// shutdownTimeout limits each of the final steps: following events, sending to sinks and shipping.
	shutdownTimeout = 3 * time.Second
	// shipDelay is how long a node runs before it ships. A node that was started from a cloned disk is detected within
	// that time.
	shipDelay = 30 * time.Second
	// hangTimeout is how long a sync may take before the disk is reported as hanging.
	hangTimeout = 20 * time.Second
	// maxDefaultSize limits the default of Config.MaxSize.
	maxDefaultSize = 10 << 30
)

// Config configures the audit log of a node. Dir, NodeID, Ledger, Rotate, Redact and Log are required.
type Config struct {
	// Dir is the parent directory. The files are in a subdirectory named NodeID.
	Dir, NodeID string
	Ledger      meta.Ledger
	Format      Format
	// NodeName names this node in results until the state lists it. Otherwise one loss would be reported with two texts.
	NodeName string
	// AdminActions are the actions that the admin API records for its calls. A search for an unknown action is rejected. The
	// default is the actions of the first releases.
	AdminActions []string
	// Pulls selects the pulls to record: "none", "manifests", or "all", which includes blobs.
	Pulls string
	// Rotate is the age at which a segment is sealed, and can then be shipped.
	Rotate time.Duration
	// MaxSize limits the sealed segments, in bytes. The default is a tenth of the file system, and at most 10 GiB.
	MaxSize int64
	// Redact removes secrets from a text that a client supplied.
	Redact func(string) string
	// Sinks also receive each line. Each name must be a single word, because it is used in a file name.
	Sinks map[string]Sink
	// Archive is the backup storage, or nil without backups. Owns must return nil before files of former nodes are
	// deleted from it.
	Archive blobs.Archive
	Owns    func(context.Context) error
	// IsGuest, if not nil, reports whether Archive must stay unchanged, because this node may be a copy of a running node.
	IsGuest func(context.Context) bool
	// Inherited is the archive in the layer store, or nil if that is Archive. After a failover, it has the old cluster's records.
	// It is only read.
	Inherited blobs.Archive
	// Replicate, if not nil, copies the archive's objects with a prefix to the replica now.
	Replicate func(ctx context.Context, prefix string) error
	// Ending is closed when the node starts to shut down. A node that does so before its first round of shipping ships
	// nothing: it may be a clone of another node, and would corrupt that node's copies.
	Ending <-chan struct{}
	// Dial connects to another node's TrailService. It is nil on a node without a cluster listener.
	Dial func(node string) (grpc.ClientConnInterface, error)
	Log  *slog.Logger
}

// Trail is the audit log of this node. It also reads the logs of the other nodes. It is safe for concurrent use.
type Trail struct {
	cfg      Config
	journals journals
	follower *follow.Follower
	queue    *queue
	shipper  *shipper
	senders  []*sender
	indexes  *indexCache
	projects *projectHistory
	// listing is the last complete listing of the archive by a search, or nil.
	listing atomic.Pointer[archiveListing]
	// lastSearch is the time of the last search from the newest record, in Unix seconds.
	lastSearch atomic.Int64
	// changesMu is held while a line is appended to the changes stream, because each line carries the cursor.
	changesMu sync.Mutex
	// readers is a semaphore for searches and verifications. cpu is held by the one that is computing.
	readers, cpu chan struct{}
	// syncStarted is the start time of the running syncAndSeal call, or nil.
	syncStarted atomic.Pointer[time.Time]
	// previous is nil unless the previous run stopped cleanly, and no gap since then has been recorded.
	previous atomic.Pointer[previousRun]

	written, dropped, size atomic.Uint64

	mu sync.Mutex // guards problems
	// problems holds the current error of each task.
	problems map[string]error
}

// Open opens the node's journals. Nothing is written before Run, and a Trail does not need to be closed.
func Open(c Config) (_ *Trail, err error) {
	dir := filepath.Join(c.Dir, c.NodeID)
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	if c.MaxSize == 0 {
		total, err := disk.Total(dir)
		c.MaxSize = maxDefaultSize
		if err == nil && total > 0 {
			c.MaxSize = min(total/10, maxDefaultSize)
		}
	}
	t := &Trail{
		cfg:      c,
		queue:    newQueue(),
		indexes:  &indexCache{dir: filepath.Join(dir, indexFolder), entries: map[indexKey]cachedIndex{}},
		projects: openProjectHistory(dir),
		readers:  make(chan struct{}, maxReadings),
		cpu:      make(chan struct{}, 1),
		problems: map[string]error{},
	}
	if t.journals, err = openJournals(dir, t.clock); err != nil {
		return nil, err
	}
	t.shipper = &shipper{cfg: &t.cfg, journals: t.journals, expiredThrough: map[string]uint64{}, round: make(chan struct{}, 1)}
	t.follower = follow.New(follow.Config{
		Name:   "audit",
		Node:   c.NodeID,
		Ledger: c.Ledger,
		Cursor: t.cursor,
		Handle: t.writeChanges,
		Log:    c.Log,
	})
	for name, sink := range c.Sinks {
		t.senders = append(t.senders, newSender(name, sink, dir, t.journals))
	}
	last := decode(t.journals[requests].Last())
	at := last.GetTimestamp().AsTime()
	if last.GetAction() == actionStop {
		t.journals[pulls].Reached(notedPosition(last), at)
		t.previous.Store(&previousRun{stopped: at, opened: time.Now(), ends: t.journals.ends()})
	} else if last != nil {
		at = slices.MaxFunc([]time.Time{at, timeOf(t.journals[pulls].Last())}, time.Time.Compare)
		t.Record(t.newGap(at.Add(-syncInterval), "the node did not shut down cleanly: its last pulls and denials may be missing"))
	}
	t.Record(t.newNote(actionStart, "audit.pulls is %s, audit.maxsize %d MiB, copies go to %v",
		c.Pulls, c.MaxSize>>20, c.copyDestinations()))
	return t, nil
}

func (c Config) copyDestinations() []string {
	names := slices.Sorted(maps.Keys(c.Sinks))
	if c.Archive != nil {
		names = append(names, "backups")
	}
	return names
}

// clock returns the cluster time that this node last applied.
func (t *Trail) clock() (now time.Duration) {
	// On an error, only the wall clock is used.
	_ = t.cfg.Ledger.View(context.Background(), meta.Read{Local: true}, func(v *meta.View) error {
		now = time.Duration(v.ClusterTime())
		return nil
	})
	return now
}

// sendTask is the prefix of the tasks that send records to a receiver.
const sendTask = "send to "

// Run writes the audit log until ctx is done. It then writes, seals and ships the remaining records, so the ledger must
// stay open until Run returns. Call it only once.
func (t *Trail) Run(ctx context.Context) error {
	var tasks sync.WaitGroup
	every := func(d time.Duration, task string, do func(context.Context) error) {
		tasks.Go(func() {
			ctx := health.Part(ctx, task)
			health.Schedule(ctx, time.Time{}, time.Now().Add(d))
			for pace.Wait(ctx, d) {
				err := do(ctx)
				if ctx.Err() != nil {
					return
				}
				t.report(task, err)
				var succeeded time.Time // checkJob reports the error, with the text of Check
				if err == nil {
					succeeded = time.Now()
				}
				health.Schedule(ctx, succeeded, time.Now().Add(d))
			}
		})
	}
	health.Schedule(ctx, time.Time{}, time.Time{})
	health.Watch(ctx, t.checkJob)
	tasks.Go(func() { _ = t.follower.Run(health.Part(ctx, "write changes")) }) // it logs errors and retries
	tasks.Go(func() { t.drain(ctx) })
	tasks.Go(func() { t.checkArchiveAhead(ctx) })
	tasks.Go(func() { t.followProjects(ctx) })
	tasks.Go(func() { t.renewListings(health.Part(ctx, "list the backups")) })
	tasks.Go(func() {
		t.indexes.load(ctx)
		every(sweepInterval, "index", t.indexSegments)
	})
	every(syncInterval, "rotate", func(ctx context.Context) error {
		t.checkOutdated(ctx)
		return t.syncAndSeal(t.cfg.Rotate)
	})
	every(sweepInterval, "remove old files", (&sweeper{Trail: t}).sweep)
	tasks.Go(func() {
		if pace.Sleep(ctx, shipDelay) {
			if t.previous.Load() != nil && t.cfg.Archive != nil { // the archive must not end with the previous stop (AUDIT-7)
				t.report("rotate", t.journals[requests].Seal(0))
			}
			every(min(sweepInterval, t.cfg.Rotate), "ship to the backups", t.shipper.ship)
		}
	})
	for _, s := range t.senders {
		every(syncInterval, sendTask+s.name, s.send)
	}
	tasks.Wait()

	last := func(task string, do func(context.Context) error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
		defer cancel()
		t.report(task, do(ctx))
	}
	last("write changes", t.follower.CatchUp)
	t.recordCheckpoint(context.WithoutCancel(ctx), actionStop, "the node stops")
	t.report("rotate", t.syncAndSeal(0))
	for _, s := range t.senders {
		tasks.Go(func() { last(sendTask+s.name, s.send); s.close() })
	}
	last("ship to the backups", t.shipper.shipAndReplicate)
	tasks.Wait()
	return nil
}

// syncAndSeal writes and syncs all records, and seals the segments that are at least age old.
func (t *Trail) syncAndSeal(age time.Duration) (err error) {
	t.syncStarted.Store(new(time.Now()))
	defer t.syncStarted.Store(nil)
	if errors.Is(t.problem("write"), fs.ErrNotExist) {
		// Do not create the parent directories, which may be a missing mount. The next write shows whether this helped.
		_ = os.Mkdir(filepath.Join(t.cfg.Dir, t.cfg.NodeID), 0o750)
	}
	t.queue.closeWindow(rateWindow)
	t.flush()
	for _, j := range t.journals {
		err = errors.Join(err, j.Seal(age), j.Sync())
	}
	return err
}

// report records the result of a task, and logs when it starts or stops failing.
func (t *Trail) report(task string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch failing := t.problems[task] != nil; {
	case err != nil && !failing:
		t.cfg.Log.Warn("audit logging failed; the node continues to serve requests", "cannot", task, "error", err)
	case err == nil && failing:
		t.cfg.Log.Info("audit logging recovered", "can", task)
	}
	t.problems[task] = err
}

// Check returns the first current problem of the audit log, or nil.
func (t *Trail) Check(context.Context) error { return cmp.Or(t.checkDiskHang(), t.problem("")) }

func (t *Trail) checkDiskHang() error {
	if began := t.syncStarted.Load(); began != nil && time.Since(*began) > hangTimeout {
		return fmt.Errorf("the audit log has waited for its disk for %v", time.Since(*began).Round(time.Second))
	}
	return nil
}

// problem returns the error of the first failing task whose name starts with prefix.
func (t *Trail) problem(prefix string) error { return cmp.Or(t.allProblems(prefix)...) }

func (t *Trail) allProblems(prefix string) (all []error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, task := range slices.Sorted(maps.Keys(t.problems)) {
		if err := t.problems[task]; err != nil && strings.HasPrefix(task, prefix) {
			if strings.HasPrefix(task, sendTask) {
				err = health.Identify(err, "audit-receiver", "audit")
			}
			all = append(all, fmt.Errorf("the audit log cannot %s: %w", task, err))
		}
	}
	return all
}

// checkJob is like Check, but returns all problems.
func (t *Trail) checkJob(context.Context) error {
	return errors.Join(append(t.allProblems(""), t.checkDiskHang())...)
}

// Figures returns the numbers of records written and lost since the start, the size of the sealed segments in bytes, and
// whether Check reports a problem.
func (t *Trail) Figures() (written, lost, size uint64, failing bool) {
	return t.written.Load(), t.queue.lost.Load() + t.dropped.Load(), t.size.Load(), t.Check(context.Background()) != nil
}

func (t *Trail) append(stream string, entries ...journal.Entry) (int, error) {
	n, err := t.journals[stream].Append(entries...)
	t.written.Add(uint64(n))
	t.report("write "+stream, err)
	return n, err
}

func (f Format) entry(r *Record) journal.Entry {
	return journal.Entry{Time: r.GetTimestamp().AsTime(), Object: f.Encode(r)}
}
