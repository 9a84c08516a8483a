package examine

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/cluster/follow"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// cursorName is the name of the event consumer's cursor.
	cursorName   = "examine"
	pollInterval = time.Second
	// Each poll reads up to maxUrgent images that tag updates are waiting for, and urgentWorkers of them are verified
	// concurrently. Images that have failed may hang again, so they use retryWorkers separate slots.
	maxUrgent, urgentWorkers, retryWorkers = 1000, 4, 2
	// Each background step is followed by a pause that is pauseFactor times as long.
	pauseFactor = 9
)

// Lead is the leader job that keeps verification results up to date. It returns when ctx is done. Calls must not overlap.
func (e *Examiner) Lead(ctx context.Context) error {
	for {
		t := &term{Examiner: e, todo: newBacklog()}
		t.consumer = follow.New(follow.Config{Name: cursorName, Ledger: e.cfg.Ledger, Handle: t.handleBatch, Log: e.cfg.Log})
		health.Watch(ctx, t.todo.check)
		if !t.awaitSigners(ctx) {
			return nil
		}
		if err := t.run(ctx); err != nil {
			return err
		}
	}
}

// term is a period in which this node is the leader and some policy has signers. Its backlog is discarded when it ends,
// because the next term starts with a full sweep (EXAMINE-2).
type term struct {
	*Examiner
	todo     *backlog
	consumer *follow.Follower
	// startIndex is the log index at which the term started. The first sweep covers all events up to it.
	startIndex uint64
}

// awaitSigners blocks until some policy has signers, and returns false if ctx is done first. Meanwhile it removes the
// event cursor, which would delay trimming.
func (t *term) awaitSigners(ctx context.Context) bool {
	for ctx.Err() == nil {
		var signers, cursor bool
		err := t.view(ctx, func(v *meta.View) (err error) {
			if signers, err = v.HasSigners(); err != nil {
				return err
			}
			t.startIndex = v.Index()
			_, cursor, err = v.Followers().Cursor("", cursorName)
			return err
		})
		if err == nil && signers {
			return true
		}
		if err == nil && cursor {
			err = t.consumer.Forget(ctx)
		}
		reportPoll(ctx, err)
		pace.Wait(ctx, pollInterval)
	}
	return false
}

// reportPoll reports the result of an access to the metadata store. The next poll retries after an error.
func reportPoll(ctx context.Context, err error) { health.Done(ctx, err, time.Now().Add(pollInterval)) }

func (t *term) run(ctx context.Context) error {
	t.backlog.Store(t.todo)
	defer t.backlog.Store(nil)
	ctx, stop := context.WithCancel(ctx)
	var g errgroup.Group
	g.Go(func() error { return t.consumer.Run(health.Part(ctx, "events")) })
	g.Go(func() error { t.runBackground(health.Part(ctx, "backlog")); return nil })
	err := t.serveUrgent(ctx)
	stop()
	return errors.Join(err, g.Wait())
}

// serveUrgent verifies the images that tag updates are waiting for (EXAMINE-1). It returns when no policy has signers
// anymore.
func (t *term) serveUrgent(ctx context.Context) error {
	var serving, retrying errgroup.Group
	var inProgress sync.Map // keyed by image
	serving.SetLimit(urgentWorkers)
	retrying.SetLimit(retryWorkers)
	for revision := uint64(math.MaxUint64); ctx.Err() == nil; {
		var policy *metav1.VerdictPolicy
		var wanted []*metav1.Wanted
		var signers bool
		err := t.view(ctx, func(v *meta.View) (err error) {
			policy = v.VerdictPolicy()
			if signers, err = v.HasSigners(); err != nil {
				return err
			}
			wanted, err = v.Wanted(metav1.Examination_EXAMINATION_SIGNATURES, maxUrgent)
			return err
		})
		reportPoll(ctx, err)
		if err != nil {
			pace.Wait(ctx, pollInterval)
			continue
		}
		if !signers {
			break
		}
		if policy.GetRevision() != revision { // also true for the first poll of a term
			revision = policy.GetRevision()
			t.todo.requestSweep(allRepositories)
		}
		polled, skipped := time.Now(), false
		t.todo.promoteDue(polled)
		for _, i := range t.todo.orderUrgent(wanted) {
			if i.failed.IsZero() && time.Since(polled) > pollInterval {
				skipped = true // another project may have made a request meanwhile, so poll again
				continue
			}
			if _, busy := inProgress.LoadOrStore(i.image, true); busy {
				continue
			}
			verify := func() error {
				defer inProgress.Delete(i.image)
				t.process(ctx, i.image, true)
				return nil
			}
			if i.failed.IsZero() {
				serving.Go(verify)
			} else if !retrying.TryGo(verify) {
				inProgress.Delete(i.image)
			}
		}
		if !skipped {
			pace.Wait(ctx, pollInterval)
		}
	}
	return errors.Join(serving.Wait(), retrying.Wait())
}

// runBackground does the work that no request is waiting for (EXAMINE-5). It advances a sweep whenever no image is
// queued.
func (t *term) runBackground(ctx context.Context) {
	for ctx.Err() == nil {
		health.Progress(ctx)
		began := time.Now()
		if i, wait := t.todo.next(); wait == nil {
			t.process(ctx, i, false)
			pace.Sleep(ctx, min(pauseFactor*time.Since(began), pollInterval))
		} else if s := t.todo.currentSweep(); s == nil {
			health.Done(ctx, nil, time.Time{})
			select {
			case <-wait:
			case <-ctx.Done():
			}
		} else if err := t.view(ctx, func(v *meta.View) error { return t.advanceSweep(v, s) }); err != nil {
			reportPoll(ctx, err)
			pace.Wait(ctx, pollInterval)
		} else {
			reportPoll(ctx, nil)
			pace.Sleep(ctx, min(pauseFactor*time.Since(began), pollInterval))
		}
	}
}

// process verifies an image, and schedules a retry or the verification at which its result expires.
func (t *term) process(ctx context.Context, i image, wanted bool) {
	until, err := t.verifyAndStore(ctx, i, wanted)
	if err == nil {
		t.todo.done(i, until)
	} else if ctx.Err() == nil {
		t.failed.Add(1)
		if t.todo.fail(i, err) {
			t.cfg.Log.Warn("failed to verify the signatures of an image; retrying. Tag updates to this image may be delayed",
				"repository", i.repository, "digest", i.digest.String(), "error", err)
		}
	}
}

// handleBatch queues the images that a batch of events may have affected.
func (t *term) handleBatch(ctx context.Context, b follow.Batch) error {
	if b.Missed != nil && b.Missed.Through.Index > t.startIndex {
		t.todo.requestSweep(allRepositories)
	}
	health.Progress(ctx)
	err := t.view(ctx, func(v *meta.View) error {
		for _, event := range b.Events {
			if event.Index > t.startIndex {
				if err := t.handleEvent(v, event.Event); err != nil {
					return err
				}
			}
		}
		return nil
	})
	health.Done(ctx, err, time.Time{})
	return err
}

func (t *term) handleEvent(v *meta.View, event *metav1.Event) error {
	repository := event.GetRepository()
	switch event.GetAction() {
	case metav1.Action_ACTION_PUSH_MANIFEST:
		d := meta.Digest(event.GetAfter())
		row, err := v.Manifest(repository, d)
		if err != nil {
			return ignoreNotFound(err)
		}
		if meta.IsSignatureType(row.GetArtifactType()) && len(row.GetSubject()) > 0 {
			d = meta.Digest(row.GetSubject())
		}
		return t.queueIfDue(v, image{repository: repository, digest: d}) // an image may be pushed after its signatures
	case metav1.Action_ACTION_PUT_TAG, metav1.Action_ACTION_DELETE_TAG:
		if d := meta.SubjectOfTag(event.GetTag()); d != "" {
			return t.queueIfDue(v, image{repository: repository, digest: d})
		}
	case metav1.Action_ACTION_DELETE_MANIFEST, metav1.Action_ACTION_RESTORE_REPOSITORY, metav1.Action_ACTION_RENAME_REPOSITORY:
		t.todo.requestSweep(repository) // if the manifest was a signature, its subject is no longer known
	case metav1.Action_ACTION_SET_VERDICT_POLICY:
		if repository != "" { // serveUrgent notices a change of the registry-wide policy
			t.todo.requestSweep(repository)
		}
	}
	return nil
}

// queueIfDue queues an image whose verification is due, or schedules it for the time at which its result expires.
func (t *term) queueIfDue(v *meta.View, i image) error {
	due, until, err := i.due(v)
	if err != nil || (!due && until.IsZero()) {
		return err
	}
	switch _, err := v.Proxies().Of(i.repository); {
	case meta.KindOf(err) == metav1.Kind_KIND_DENIED: // its proxy no longer allows it, so it can be neither pulled nor completed
	case err != nil:
		return err
	case due:
		t.todo.add(i)
	default:
		t.todo.done(i, until)
	}
	return nil
}
