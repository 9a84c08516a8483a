// Package scrub implements the leader job that reads every layer, verifies its digest, and repairs it or marks it as lost.
//
// A pass goes through the layers in the order of their digests, in [meta.ScrubSlices] slices. A scheduled pass checks one
// slice after each equal part of the interval. A requested pass does not wait between slices.
//
// # Guarantees
//
//   - SCRUB-1: a pass checks every layer that exists during the whole pass, at a limited rate. A new leader repeats at most
//     one batch, or the part of a large layer since its last checkpoint.
//   - SCRUB-2: a layer is marked as lost only if two reads find it missing or with the same wrong digest, its store is the
//     right one, and the replica, if there is one, responds and has no intact copy (BLOB-7).
//   - SCRUB-3: a pass pauses while the primary store is unavailable or is the wrong one. A layer that fails on its own is
//     reported, and does not stop the pass. So are the layers of an unavailable imported store, for which only a scheduled
//     pass waits, for a limited time.
//   - SCRUB-4: nothing is written to a store that was imported in place. Its layers are repaired in the primary store.
//   - SCRUB-5: between slices, the job sends no request to a store or to another node.
//   - SCRUB-6: with a store in each region, every recorded copy is checked. A damaged copy is replaced from another region, and
//     the layer is lost only with its last copy. An unavailable store is skipped, and its copies wait for the next pass.
//     A dropped copy is read once more, and is recorded again if another job has repaired it, unless its store is being removed.
//   - SCRUB-7: an unreadable copy is replaced if another copy is intact. Otherwise it is reported. The next push replaces a layer
//     only if all its stores responded, and none delivered it.
//
// # Non-guarantees
//
//   - Backups, the archived audit log and layer caches are not checked.
//   - A resumed read does not notice new damage before its checkpoint. The next pass does.
//   - An unavailable replica does not pause the pass unless a layer needs a repair. Its copies are then not checked.
package scrub

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/paced"
	"github.com/pontoon-registry/pontoon/cluster/internal/job"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Config configures a Job. All fields except Replica and Regions are required.
type Config struct {
	Ledger   meta.Ledger
	Schedule Schedule
	// BytesPerSecond limits the rate at which layers are read. 0 means no limit.
	BytesPerSecond int64
	// Primary is the cluster's own store, and PrimaryName is its name in the metadata. Imported returns a store that was
	// imported in place.
	Primary     blobs.Source
	PrimaryName string
	Imported    func(name string) (blobs.Source, error)
	// Admit returns an error while this node's primary store is known not to be the cluster's. It sends no request.
	Admit func(context.Context) error
	// Attempts names new storage keys. It may be nil.
	Attempts blobs.Attempts
	// Probe is called after a layer has failed. It returns an error if the layer's store is unavailable or the wrong one.
	// MayBeLost returns an error if an object that this node finds missing or damaged must not be marked as lost.
	Probe, MayBeLost func(ctx context.Context, store, key string, size int64) error
	// Replica is nil if this node has no replica configured.
	Replica *Replica
	// Regions is nil if this node has no regional stores configured.
	Regions Regions
	Log     *slog.Logger
}

// Replica is the scrub's access to the replica.
type Replica struct {
	Blobs blobs.Source
	// Verify is true if the copies are checked too.
	Verify bool
	// Probe returns an error if the replica is unavailable or has no ownership marker.
	Probe func(context.Context) error
	// Repair writes a layer to its key in the primary store. It returns replica.ErrNoCopy if there is no intact copy.
	Repair func(context.Context, paced.Layer) error
	// PrimaryKeys receives the repaired layers of imported stores.
	PrimaryKeys blobs.KeyWriter
}

// Schedule configures the scheduled passes.
type Schedule struct {
	// On and Off override the cluster's default, which is off only if the cluster was upgraded.
	On, Off bool
	// Interval is the time over which a pass is spread.
	Interval time.Duration
}

// Enabled reports whether scheduled passes advance in a cluster with the given state, which may be nil.
func (s Schedule) Enabled(row *metav1.Scrub) bool { return s.On || (!s.Off && row.GetOnByDefault()) }

// Job is the scrub's leader job.
type Job struct {
	outages outages
	cfg     Config
	// reader and starts limit the bytes and the layers per second.
	reader *paced.Reader
	starts *throttle
	// batchBytes limits a batch of several layers. It is also the least distance between the checkpoints of a larger layer.
	batchBytes int64
	// warnedPass is the last pass for which a skipped region was logged.
	warnedPass atomic.Uint64
}

const (
	// pollInterval is how often the local state is checked for work.
	pollInterval = time.Second
	// callTimeout limits one view, proposal or probe.
	callTimeout = 10 * time.Second
	// reportAfter is how long batches must have failed before the error is logged, and stored for operators.
	reportAfter = 3 * time.Second
	// actor proposes the job's commands.
	actor = "system:scrub"
)

// retryDelay is the delay after a failed batch.
var retryDelay = job.Backoff{Initial: time.Second, Max: 15 * time.Second}

// New returns a Job. It starts no goroutines.
func New(c Config) *Job {
	return &Job{cfg: c, reader: paced.NewReader(c.BytesPerSecond), starts: newThrottle(), batchBytes: batchBytes}
}

// Run checks the layers that are due until ctx is canceled, which must happen when this node loses leadership. It returns nil.
func (j *Job) Run(ctx context.Context) error {
	// singly is the number of layers that still get a batch of their own after a failure. Otherwise every retry would read the other
	// layers of the batch again, and record their findings again, for as long as one layer pauses the pass.
	singly := 0
	health.Watch(ctx, j.problem)
	for pace.Wait(ctx, pollInterval) {
		for progressed, delay := time.Now(), time.Duration(0); pace.Sleep(ctx, delay); {
			limit := batchLayers
			if singly > 0 {
				limit = 1
			}
			layers, worked, err := j.step(ctx, progressed, limit)
			if !worked {
				j.reportSchedule(ctx)
				break
			}
			if err == nil {
				progressed, delay, singly = time.Now(), 0, max(singly-1, 0)
			} else {
				j.cfg.Log.DebugContext(ctx, "a batch of the scrub failed; retrying", "error", err)
				delay, singly = retryDelay.Next(delay), max(singly, layers)
			}
		}
	}
	return nil
}

// step checks and records the next batch of at most limit layers, if one is due, and returns its number of layers. progressed is
// when the last batch succeeded, or work became due.
func (j *Job) step(ctx context.Context, progressed time.Time, limit int) (layers int, worked bool, err error) {
	health.Progress(ctx)
	b, create, err := j.nextBatch(ctx, limit)
	switch {
	case create:
		request := &metav1.RequestScrub{Scheduled: true}
		return 0, true, j.propose(ctx, &metav1.Command{Kind: &metav1.Command_RequestScrub{RequestScrub: request}})
	case err != nil || b == nil:
		return 0, false, err // Other jobs report an unreadable state.
	}
	return len(b.layers), true, j.checkAndRecord(ctx, b, progressed)
}

// checkAndRecord runs a batch and proposes its results.
func (j *Job) checkAndRecord(ctx context.Context, b *batch, progressed time.Time) error {
	note, err := b.run(ctx)
	if err != nil {
		note.Problem = b.problem
		if b.problem == "" && time.Since(progressed) >= reportAfter && ctx.Err() == nil {
			note.Problem = errorText(err)
			j.cfg.Log.WarnContext(ctx, "the scrub is paused; retrying", "error", err)
		} else if len(note.GetFindings()) == 0 && note.GetTotals().GetRepaired() == 0 {
			return err
		}
	}
	if noteErr := j.propose(ctx, &metav1.Command{Kind: &metav1.Command_NoteScrub{NoteScrub: note}}); noteErr != nil {
		return errors.Join(err, fmt.Errorf("record the progress: %w", noteErr))
	}
	for _, f := range note.GetFindings() {
		switch digest := meta.Digest(f.GetDigest()).String(); f.GetFault() {
		case metav1.ScrubFault_SCRUB_FAULT_MISSING, metav1.ScrubFault_SCRUB_FAULT_CORRUPT:
			j.cfg.Log.ErrorContext(ctx,
				"the scrub found a lost blob: push it again, to any repository; `pontoon storage status` lists the affected tags",
				"digest", digest, "store", f.GetStore(), "key", f.GetKey(), "fault", faultNames[f.GetFault()])
		case metav1.ScrubFault_SCRUB_FAULT_ERROR:
			j.cfg.Log.ErrorContext(ctx, "the scrub failed to read or repair a blob",
				"digest", digest, "store", f.GetStore(), "key", f.GetKey(), "error", f.GetError())
		}
	}
	return err
}

// nextBatch returns the batch that is due, or nil. create is true if the scrub is enabled but has no state yet.
func (j *Job) nextBatch(ctx context.Context, limit int) (b *batch, create bool, err error) {
	err = j.view(ctx, func(v *meta.View) error {
		row, err := v.Scrub()
		if err != nil || (!row.GetRunning().GetRequested() && !j.cfg.Schedule.Enabled(row)) {
			return err
		}
		system, err := v.System()
		if err != nil || row == nil {
			create = system.GetVersion() >= meta.ScrubVersion
			return err
		}
		end := uint32(meta.ScrubSlices)
		if pass := row.GetRunning(); !pass.GetRequested() {
			if paused, err := v.Paused(); paused || err != nil { // The cluster may be a drill, next to the original.
				return err
			}
			end = j.dueSlices(pass.GetStarted(), v.ClusterTime())
			if end <= pass.GetCursor().GetSlice() {
				return nil
			}
		}
		b, err = j.readBatch(v, row, end, limit)
		return err
	})
	return b, create, err
}

// dueSlices returns how many slices of a scheduled pass should have been checked by now. The wall clock may be set back, and
// cluster time stops while the cluster is down, so the longer of the two durations applies.
func (j *Job) dueSlices(started *metav1.Stamp, clusterTime int64) uint32 {
	elapsed := max(time.Since(time.Unix(0, started.GetWallTime())), time.Duration(clusterTime-started.GetClusterTime()), 0)
	return uint32(min(elapsed/(j.cfg.Schedule.Interval/meta.ScrubSlices), meta.ScrubSlices))
}

// view reads this node's state. Apply validates every result again.
func (j *Job) view(ctx context.Context, fn func(*meta.View) error) error {
	return j.cfg.Ledger.View(ctx, meta.Read{Local: true}, fn)
}

func (j *Job) propose(ctx context.Context, c *metav1.Command) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	_, err := job.Propose(ctx, j.cfg.Ledger, actor, c)
	return err
}

// errorText returns the text of err in a form that the metadata accepts.
func errorText(err error) string {
	text := strings.Join(strings.Fields(err.Error()), " ")
	return strings.ToValidUTF8(text[:min(len(text), meta.MaxScrubText)], "")
}
