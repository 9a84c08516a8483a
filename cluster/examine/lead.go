package examine

import (
	"context"
	"errors"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/cluster/follow"
	"github.com/pontoon-registry/pontoon/cluster/pace"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// follower is the name of the cursor.
	follower  = "examine"
	lookEvery = time.Second
	// Of what moves wait for, wantedMost are read at a look and wantedAtOnce examined together. Those that have failed may
	// hang again, so they have againAtOnce places of their own.
	wantedMost, wantedAtOnce, againAtOnce = 1000, 4, 2
	// What nobody waits for is followed by a pause so many times as long.
	rest = 9
)

// Lead is the leader's duty. It returns when ctx ends; calls must not overlap.
func (e *Examiner) Lead(ctx context.Context) error {
	for {
		t := &term{Examiner: e, todo: newAgenda()}
		t.feed = follow.New(follow.Config{Name: follower, Ledger: e.cfg.Ledger, Handle: t.handle, Log: e.cfg.Log})
		if !t.awaitSigners(ctx) {
			return nil
		}
		if err := t.run(ctx); err != nil {
			return err
		}
	}
}

// term is a time in which this node leads and the policy has signers. What it has still to do dies with it (EXAMINE-2).
type term struct {
	*Examiner
	todo *agenda
	feed *follow.Follower
	// began is the index at its beginning: the first sweep sees all that happened until then.
	began uint64
}

// awaitSigners is false when ctx ends. Meanwhile it removes the cursor, for which events would be kept.
func (t *term) awaitSigners(ctx context.Context) bool {
	for ctx.Err() == nil {
		var signers, cursor bool
		err := t.look(ctx, func(v *meta.View) (err error) {
			t.began, signers = v.Index(), len(v.VerdictPolicy().GetSigners()) > 0
			_, cursor, err = v.Followers().Cursor("", follower)
			return err
		})
		if err == nil && signers {
			return true
		}
		if err == nil && cursor {
			err = t.feed.Forget(ctx)
		}
		t.trouble(ctx, err)
		pace.Wait(ctx, lookEvery)
	}
	return false
}

// trouble tells of a ledger that fails, which others report louder. The next look tries again.
func (t *term) trouble(ctx context.Context, err error) {
	if err != nil && ctx.Err() == nil {
		t.cfg.Log.Debug("signature verification cannot access the metadata store; retrying", "error", err)
	}
}

func (t *term) run(ctx context.Context) error {
	t.agenda.Store(t.todo)
	defer t.agenda.Store(nil)
	ctx, stop := context.WithCancel(ctx)
	var g errgroup.Group
	g.Go(func() error { return t.feed.Run(ctx) })
	g.Go(func() error { t.work(ctx); return nil })
	err := t.serve(ctx)
	stop()
	return errors.Join(err, g.Wait())
}

// serve examines what moves wait for (EXAMINE-1), and watches the policy. It returns when that has no signer.
func (t *term) serve(ctx context.Context) error {
	var serving, retrying errgroup.Group
	var underWay sync.Map // by image
	serving.SetLimit(wantedAtOnce)
	retrying.SetLimit(againAtOnce)
	for revision := uint64(0); ctx.Err() == nil; pace.Wait(ctx, lookEvery) {
		var policy *metav1.VerdictPolicy
		var wanted []*metav1.Wanted
		err := t.look(ctx, func(v *meta.View) (err error) {
			policy = v.VerdictPolicy()
			wanted, err = v.Wanted(metav1.Examination_EXAMINATION_SIGNATURES, wantedMost)
			return err
		})
		if t.trouble(ctx, err); err != nil {
			continue
		}
		if len(policy.GetSigners()) == 0 {
			break
		}
		if policy.GetRevision() != revision {
			revision = policy.GetRevision()
			t.todo.sweep(everything)
		}
		t.todo.ripen(time.Now())
		for _, i := range t.todo.order(wanted) {
			if _, busy := underWay.LoadOrStore(i.image, true); busy {
				continue
			}
			examine := func() error {
				defer underWay.Delete(i.image)
				t.examine(ctx, i.image, true)
				return nil
			}
			if i.failed.IsZero() {
				serving.Go(examine)
			} else if !retrying.TryGo(examine) {
				underWay.Delete(i.image)
			}
		}
	}
	return errors.Join(serving.Wait(), retrying.Wait())
}

// work does all that nobody waits for (EXAMINE-5): images first, and between them a step of a sweep.
func (t *term) work(ctx context.Context) {
	for ctx.Err() == nil {
		began := time.Now()
		if i, wait := t.todo.next(); wait == nil {
			t.examine(ctx, i, false)
			pace.Sleep(ctx, min(rest*time.Since(began), lookEvery))
		} else if s := t.todo.sweeping(); s == nil {
			select {
			case <-wait:
			case <-ctx.Done():
			}
		} else if err := t.look(ctx, func(v *meta.View) error { return t.step(v, s) }); err != nil {
			t.trouble(ctx, err)
			pace.Wait(ctx, lookEvery)
		} else {
			pace.Sleep(ctx, min(rest*time.Since(began), lookEvery))
		}
	}
}

// examine records a verdict, and sees to it that the image is looked at again when that is due.
func (t *term) examine(ctx context.Context, i image, wanted bool) {
	until, err := t.record(ctx, i, wanted)
	if err == nil {
		t.todo.done(i, until)
	} else if ctx.Err() == nil {
		t.failed.Add(1)
		if t.todo.fail(i) {
			t.cfg.Log.Warn("failed to verify the signatures of an image; retrying. Tag updates to this image may be delayed",
				"repository", i.repository, "digest", i.digest.String(), "error", err)
		}
	}
}

// handle puts on the agenda what events may have changed.
func (t *term) handle(ctx context.Context, b follow.Batch) error {
	if b.Missed != nil && b.Missed.Through.Index > t.began {
		t.todo.sweep(everything)
	}
	return t.look(ctx, func(v *meta.View) error {
		for _, event := range b.Events {
			if event.Index > t.began {
				if err := t.follow(v, event.Event); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

func (t *term) follow(v *meta.View, event *metav1.Event) error {
	repository := event.GetRepository()
	switch event.GetAction() {
	case metav1.Action_ACTION_PUSH_MANIFEST:
		d := meta.Digest(event.GetAfter())
		row, err := v.Manifest(repository, d)
		if err != nil {
			return unlessGone(err)
		}
		if meta.IsSignatureType(row.GetArtifactType()) && len(row.GetSubject()) > 0 {
			d = meta.Digest(row.GetSubject())
		}
		return t.consider(v, image{repository, d}) // an image may come after its signatures
	case metav1.Action_ACTION_PUT_TAG, metav1.Action_ACTION_DELETE_TAG:
		if d := meta.SubjectOfTag(event.GetTag()); d != "" {
			return t.consider(v, image{repository, d})
		}
	case metav1.Action_ACTION_DELETE_MANIFEST, metav1.Action_ACTION_RESTORE_REPOSITORY:
		t.todo.sweep(repository) // whose signature it was has gone with its row
	}
	return nil
}

// consider queues an image whose verification is due.
func (t *term) consider(v *meta.View, i image) error {
	due, until, err := i.due(v)
	if err != nil || !due && until.IsZero() {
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
