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
)

// The streams, in the order in which they give way when space is short.
const pulls, requests, changes = "pulls", "requests", "changes"

var streams = []string{pulls, requests, changes}

const (
	// syncEvery is how often requests are made durable, tendEvery how often size and shipping are looked after.
	syncEvery, tendEvery = time.Second, 10 * time.Second
	// endTime bounds each of the last steps: following, sending, shipping.
	endTime = 3 * time.Second
	// shipAfter is how long a node runs before it ships. One that was started from a copy of a disk is found out sooner.
	shipAfter = 30 * time.Second
	// hangTime is after how long the disk counts as hanging.
	hangTime = 20 * time.Second
	// sizeMost bounds the default of Config.MaxSize.
	sizeMost = 10 << 30
)

// Config describes the trail of a node. Dir, NodeID, Ledger, Rotate, Redact and Log are required.
type Config struct {
	// Dir gets a folder named NodeID.
	Dir, NodeID string
	Ledger      meta.Ledger
	Format      Format
	// Pulls are those that are recorded: none, manifests, or all, with blobs.
	Pulls string
	// Rotate is after how long a file is sealed, and so shipped.
	Rotate time.Duration
	// MaxSize bounds the sealed files, in bytes. Default: a tenth of the file system, at most 10 GiB.
	MaxSize int64
	// Redact takes secrets out of a text that a client chose.
	Redact func(string) string
	// Sinks get each line too. Their names are words.
	Sinks map[string]Sink
	// Archive is nil without backups. Owns is asked before the files of former nodes are deleted there.
	Archive blobs.Archive
	Owns    func(context.Context) error
	// Ending is closed when the node gives up. One that does so at its start ships nothing: it may be a copy of another, and
	// would spoil that trail.
	Ending <-chan struct{}
	// Dial reaches another node's TrailService; nil for a node without a network.
	Dial func(node string) (grpc.ClientConnInterface, error)
	Log  *slog.Logger
}

// Trail is the audit trail of this node, and the way to those of the others. Safe for concurrent use.
type Trail struct {
	cfg      Config
	folder   folder
	follower *follow.Follower
	queue    *queue
	shipper  *shipper
	senders  []*sender
	// changing is held while a line goes into the stream of changes: each has the cursor.
	changing sync.Mutex
	// readers has a token for each search and verification, core one for that which works.
	readers, core chan struct{}
	// settling is when the settle began that is under way.
	settling atomic.Pointer[time.Time]

	written, dropped, size atomic.Uint64

	mu sync.Mutex // guards problems
	// problems are by the part that has them.
	problems map[string]error
}

// Open finds where the trail stands. Nothing is written before Run, and nothing is to be closed.
func Open(c Config) (_ *Trail, err error) {
	dir := filepath.Join(c.Dir, c.NodeID)
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return nil, err
	}
	if c.MaxSize == 0 {
		total, err := disk.Total(dir)
		if c.MaxSize = sizeMost; err == nil && total > 0 {
			c.MaxSize = min(total/10, sizeMost)
		}
	}
	t := &Trail{cfg: c, queue: newQueue(), readers: make(chan struct{}, maxReadings), core: make(chan struct{}, 1), problems: map[string]error{}}
	if t.folder, err = openFolder(dir, t.clock); err != nil {
		return nil, err
	}
	t.shipper = &shipper{cfg: &t.cfg, folder: t.folder, floors: map[string]uint64{}}
	t.follower = follow.New(follow.Config{Name: "audit", Node: c.NodeID, Ledger: c.Ledger, Cursor: t.cursor, Handle: t.follow, Log: c.Log})
	for name, sink := range c.Sinks {
		t.senders = append(t.senders, newSender(name, sink, dir, t.folder))
	}
	if last := decode(t.folder[requests].Last()); last != nil && last.GetAction() != actionStop {
		t.Record(t.note(actionGap, "the node did not shut down cleanly: its last pulls and denials may be missing"))
	} else {
		t.folder[pulls].Reached(floorOf(last), last.GetTimestamp().AsTime())
	}
	t.Record(t.note(actionStart, "audit.pulls is %s, audit.maxsize %d MiB, copies go to %v", c.Pulls, c.MaxSize>>20, c.copies()))
	return t, nil
}

func (c Config) copies() []string {
	names := slices.Sorted(maps.Keys(c.Sinks))
	if c.Archive != nil {
		names = append(names, "backups")
	}
	return names
}

// clock is the cluster's, as far as this node knows.
func (t *Trail) clock() (now time.Duration) {
	_ = t.cfg.Ledger.View(context.Background(), meta.Read{Local: true}, func(v *meta.View) error { // without it the wall clock decides
		now = time.Duration(v.ClusterTime())
		return nil
	})
	return now
}

// Run writes until ctx ends; then it writes the rest, and seals and ships it. The ledger must last as long. Call it once.
func (t *Trail) Run(ctx context.Context) error {
	var parts sync.WaitGroup
	every := func(d time.Duration, part string, do func(context.Context) error) {
		parts.Go(func() {
			for pace.Wait(ctx, d) {
				if err := do(ctx); ctx.Err() == nil {
					t.report(part, err)
				}
			}
		})
	}
	parts.Go(func() { _ = t.follower.Run(ctx) }) // it logs what fails, and tries again
	parts.Go(func() { t.drain(ctx) })
	every(syncEvery, "rotate", func(context.Context) error { return t.settle(t.cfg.Rotate) })
	every(tendEvery, "remove old files", (&sweeper{Trail: t}).sweep)
	parts.Go(func() {
		if pace.Sleep(ctx, shipAfter) {
			every(min(tendEvery, t.cfg.Rotate), "ship to the backups", t.shipper.ship)
		}
	})
	for _, s := range t.senders {
		every(syncEvery, "send to "+s.name, s.send)
	}
	parts.Wait()

	last := func(part string, do func(context.Context) error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endTime)
		defer cancel()
		t.report(part, do(ctx))
	}
	last("write changes", t.follower.CatchUp)
	t.queue.sumUp(0)
	t.flush()
	if t.problem("write "+pulls) == nil { // else the next start tells of a gap
		stop := t.note(actionStop, "the node stops")
		stop.Subject = fmt.Sprintf(floorFormat, pulls, t.folder[pulls].End())
		t.Record(stop)
	}
	t.report("rotate", t.settle(0))
	for _, s := range t.senders {
		parts.Go(func() { last("send to "+s.name, s.send); s.close() })
	}
	last("ship to the backups", t.shipper.ship)
	parts.Wait()
	return nil
}

// settle makes all durable, and seals what is so old.
func (t *Trail) settle(age time.Duration) (err error) {
	t.settling.Store(new(time.Now()))
	defer t.settling.Store(nil)
	if errors.Is(t.problem("write"), fs.ErrNotExist) {
		// Not the folders above: they may be a mount that is gone. The next write says whether it helped.
		_ = os.Mkdir(filepath.Join(t.cfg.Dir, t.cfg.NodeID), 0o750)
	}
	t.queue.sumUp(damperWindow)
	t.flush()
	for _, j := range t.folder {
		err = errors.Join(err, j.Seal(age), j.Sync())
	}
	return err
}

// report logs when a part begins and ceases to fail.
func (t *Trail) report(part string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch failing := t.problems[part] != nil; {
	case err != nil && !failing:
		t.cfg.Log.Warn("audit logging failed; the node continues to serve requests", "cannot", part, "error", err)
	case err == nil && failing:
		t.cfg.Log.Info("audit logging recovered", "can", part)
	}
	t.problems[part] = err
}

// Check answers the first thing that fails at present.
func (t *Trail) Check(context.Context) error { return cmp.Or(t.hangs(), t.problem("")) }

func (t *Trail) hangs() error {
	if began := t.settling.Load(); began != nil && time.Since(*began) > hangTime {
		return fmt.Errorf("the audit log has waited for its disk for %v", time.Since(*began).Round(time.Second))
	}
	return nil
}

// problem answers the first of the parts whose name begins so.
func (t *Trail) problem(prefix string) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, part := range slices.Sorted(maps.Keys(t.problems)) {
		if err := t.problems[part]; err != nil && strings.HasPrefix(part, prefix) {
			return fmt.Errorf("the audit log cannot %s: %w", part, err)
		}
	}
	return nil
}

// Figures counts the records that were written and lost since the start, and the bytes of the sealed files. Check says what fails.
func (t *Trail) Figures() (written, lost, size uint64, failing bool) {
	return t.written.Load(), t.queue.lost.Load() + t.dropped.Load(), t.size.Load(), t.Check(context.Background()) != nil
}

func (t *Trail) append(stream string, entries ...journal.Entry) (int, error) {
	n, err := t.folder[stream].Append(entries...)
	t.written.Add(uint64(n))
	t.report("write "+stream, err)
	return n, err
}

func (f Format) entry(r *Record) journal.Entry {
	return journal.Entry{Time: r.GetTimestamp().AsTime(), Object: f.Encode(r)}
}
