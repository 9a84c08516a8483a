package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// restoresAtOnce is how many tags are on their way back together, so that they share entries of the log.
const restoresAtOnce = 8

// restoring is one call of Restore.
type restoring struct {
	history
	*adminv1.RestoreRequest
	at     meta.Point
	digest meta.Digest
	// index is that at which the call began; tags that were written up to seen may be moved.
	index, seen uint64
	send        func(*adminv1.RestoreResponse) error
	found       bool
}

func (h history) Restore(ctx context.Context, req *adminv1.RestoreRequest, to *connect.ServerStream[adminv1.RestoreResponse]) error {
	r := &restoring{history: h, RestoreRequest: req, send: to.Send, at: meta.Point{Index: req.GetToIndex()}}
	if req.GetRun() > 0 {
		req.Repositories = cmp.Or(req.GetRepositories(), policy.Everything)
	}
	if err := r.check(ctx); err != nil {
		return err
	}
	if req.GetRun() > 0 && !req.GetPreview() { // who may restore only a part of a run does not stop it
		end := &metav1.EndRun{Run: req.GetRun(), Undone: req.GetRepositories() == policy.Everything}
		if _, err := cause(ctx, h.ledger, &metav1.Command{Kind: &metav1.Command_EndRun{EndRun: end}}); err != nil && !definite(err) {
			return err
		}
	}
	if err := r.lives(ctx); err != nil || r.found {
		return err
	}
	return r.nothing(ctx)
}

// lives restores from each repository that the request selects. A tag or a digest is restored from one repository only: the
// current one if it has such a value, or else the most recently deleted one that does.
func (r *restoring) lives(ctx context.Context) error {
	if !r.narrow() {
		return r.eachLife(ctx, r.GetRepositories(), func(life meta.Life) error { return r.life(ctx, life) })
	}
	var lives []meta.Life
	err := r.eachLife(ctx, r.GetRepositories(), func(life meta.Life) error {
		lives = append(lives, life)
		return nil
	})
	if err != nil {
		return err
	}
	err = look(ctx, r.ledger, r.GetRepositories(), func(v sight) error {
		deleted, err := v.History().Deleted(r.GetRepositories())
		lives = append(slices.DeleteFunc(lives, func(l meta.Life) bool { return slices.Contains(deleted, l) }), deleted...)
		return err
	})
	for i := 0; i < len(lives) && err == nil && !r.found; i++ {
		err = r.life(ctx, lives[i])
	}
	return err
}

// nothing ends a call that has found no value. That is no failure for repositories which are as they were asked for.
func (r *restoring) nothing(ctx context.Context) error {
	why := "nothing that existed at that time was deleted or moved since"
	switch {
	case r.GetRun() > 0:
		why = fmt.Sprintf("run %d deleted nothing that you may restore", r.GetRun())
	case r.whole():
		why = "the trash has no deleted repository with that name; to restore an existing repository, give a time or an index"
	case r.at == meta.Point{}:
		why = "the tag's history has no such value"
	}
	refusal := meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_TAG, "%s: %s", r.GetRepositories(), why)
	if r.GetRun() > 0 || r.narrow() {
		return refusal
	}
	var stands bool
	err := look(ctx, r.ledger, selection(r.GetRepositories()).name(), func(v sight) (err error) {
		stands, err = v.History().Stands(v.id, r.GetRepositories(), r.at)
		return err
	})
	if err != nil || !stands {
		return cmp.Or(err, error(refusal))
	}
	return r.send(&adminv1.RestoreResponse{Index: r.index, Note: refusal.Error()})
}

func (r *restoring) check(ctx context.Context) error {
	in, err := selectionOf(r.GetRepositories())
	if err != nil {
		return err
	}
	if r.digest, err = narrowed(r.GetTag(), r.GetDigest()); err != nil {
		return err
	}
	if t := r.GetToTime(); t != nil {
		if t.GetSeconds() <= 0 || t.AsTime().After(time.Now()) {
			return invalid(metav1.Noun_NOUN_CURSOR, "the time to restore: expected a time in the past")
		}
		r.at.WallTime = t.AsTime().UnixNano()
	}
	if r.at.Index > 0 && r.at.WallTime > 0 || r.GetRun() > 0 && r.at != (meta.Point{}) || r.narrow() && in.name() == "" {
		return invalid(metav1.Noun_NOUN_CURSOR, "expected at most one of an index, a time and a run, and a tag or a digest only with one repository")
	}
	return look(ctx, r.ledger, in.name(), func(v sight) error {
		if r.index = v.Index(); r.GetMove() {
			r.seen = cmp.Or(r.GetSeen(), r.index)
		}
		if r.at.Index > r.index {
			return invalid(metav1.Noun_NOUN_CURSOR, "the log has not reached index %d: its last index is %d. For a date, use the form 2026-11-20", r.at.Index, r.index)
		}
		return v.History().Kept()
	})
}

func (r *restoring) narrow() bool { return r.GetTag() != "" || r.digest != "" }

// whole says that deleted repositories are asked for, as they were.
func (r *restoring) whole() bool { return r.at == meta.Point{} && r.GetRun() == 0 && !r.narrow() }

// definite says whether a refusal is about one tag, so that others may fare better.
func definite(err error) bool {
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_UNSPECIFIED, metav1.Kind_KIND_UNAVAILABLE, metav1.Kind_KIND_OUTCOME_UNKNOWN, metav1.Kind_KIND_INTERNAL,
		metav1.Kind_KIND_UNAUTHENTICATED:
		return false
	}
	return true
}

// life restores what is asked for of one repository. Images with tags come first, and bring most of the rest along.
func (r *restoring) life(ctx context.Context, life meta.Life) error {
	var l *restoringLife
	err := look(ctx, r.ledger, life.Repository, func(v sight) (err error) {
		l, err = r.source(v, life)
		return err
	})
	if err != nil || l == nil {
		return err
	}
	for _, l.attached = range []bool{false, true} {
		err := r.eachValue(ctx, life, r.GetTag(), func(v sight, value meta.Value) { l.see(ctx, v, value) }, func() error { return l.flush(ctx) })
		if err != nil {
			return err
		}
	}
	if l.begun {
		_, err = cause(ctx, r.ledger, l.repository(true))
	}
	return err
}

// source decides how the call restores from a life. It returns nil if the life is not selected or not visible to the caller.
func (r *restoring) source(v sight, life meta.Life) (*restoringLife, error) {
	former, visible, err := v.History().Visible(v.id, life)
	if err != nil || !visible || former == nil && r.whole() {
		return nil, err
	}
	l := &restoringLife{restoring: r, Life: life, former: former, since: r.at}
	if r.whole() {
		l.since = meta.Point{Index: former.GetDeleted().GetIndex() - 1}
	}
	target, targetDeleted, err := v.History().Life(v.id, life.Repository, r.at)
	switch {
	case meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN:
		return nil, nil
	case err != nil || target == life:
		return l, err
	case targetDeleted != nil:
		return nil, nil
	}
	l.former, l.merge = nil, true
	if deleted, err := v.History().Deleted(life.Repository); err != nil || r.whole() && deleted[0] != life {
		return nil, err
	}
	return l, nil
}

// restoringLife is the part of a call that is about one repository.
type restoringLife struct {
	*restoring
	meta.Life
	// former is nil unless the repository is deleted; begun says that it is there again, hidden.
	former *metav1.FormerLife
	begun  bool
	// merge is true if the values of a deleted repository are restored into the one that has its name now. former is nil then.
	merge bool
	// since is the moment whose signatures come back.
	since meta.Point
	// attached is the second pass: fallback tags, and manifests without a tag.
	attached bool
	// last is the tag or digest that was chosen last: its older values are passed over.
	last string
	page []*comeback
}

// comeback is one value on its way.
type comeback struct {
	*adminv1.Restored
	steps []*metav1.Command
	err   error
}

func (l *restoringLife) repository(done bool) *metav1.Command {
	c := &metav1.RestoreRepository{Repository: l.Repository, Life: l.Created, Done: done}
	return &metav1.Command{Kind: &metav1.Command_RestoreRepository{RestoreRepository: c}}
}

// wants says whether a value is asked for.
func (l *restoringLife) wants(v meta.Value) bool {
	followed := v.GetEnding() == metav1.Ending_ENDING_RETENTION || v.GetEnding() == metav1.Ending_ENDING_COLLECTED
	switch {
	case l.attached != (v.Tag == "" || meta.SubjectOfTag(v.Tag) != ""), l.attached && followed && !l.narrow(),
		l.digest != "" && l.digest != meta.Digest(v.GetDigest()):
		return false
	case l.GetRun() > 0:
		return v.GetRun() == l.GetRun()
	case l.whole():
		return v.GetEnding() == metav1.Ending_ENDING_WITH_REPOSITORY && l.since.Before(v.GetEnded())
	}
	return l.at == meta.Point{} || !l.at.Before(v.GetSince()) && l.at.Before(v.GetEnded())
}

func (l *restoringLife) see(ctx context.Context, v sight, value meta.Value) {
	d := meta.Digest(value.GetDigest())
	name := cmp.Or(value.Tag, string(d))
	if name == l.last || !l.wants(value) {
		return
	}
	now := v.History().Now(value)
	l.last, l.found = name, true
	l.begun = l.begun || now != "" && l.former != nil && !l.GetPreview() && !l.narrow() && l.GetRun() == 0 // by a call that was cut
	if now != "" && l.attached && !l.narrow() && (now == d || l.whole()) {
		return
	}
	c := &comeback{Restored: &adminv1.Restored{Value: valueOf(v.View, value), Unchanged: now == d}}
	l.page = append(l.page, c)
	if l.former != nil && (l.narrow() || l.GetRun() > 0) {
		c.Refusal = "its repository is deleted: restore that first with `pontoon repo restore REPOSITORY`"
		return
	}
	if now != d {
		c.Replaces = now.String()
	}
	if c.err = c.plan(v, value, l); c.err == nil && l.GetPreview() && len(c.steps) == 1 {
		if l.former != nil {
			c.steps = slices.Insert(c.steps, 0, l.repository(false))
		}
		_, c.err = v.try(ctx, c.steps...)
	}
}

// plan finds the commands, and counts what they bring.
func (c *comeback) plan(v sight, value meta.Value, l *restoringLife) error {
	restore := v.History().Restore
	if l.merge {
		restore = v.History().RestoreInto
	}
	steps, err := restore(value, l.since, l.seen)
	lacks := func(tag string, d []byte) bool {
		return v.History().Now(meta.Value{Life: value.Life, Tag: tag, FormerValue: &metav1.FormerValue{Digest: d}}) == ""
	}
	for _, step := range steps {
		c.steps = append(c.steps, &metav1.Command{Kind: &metav1.Command_RestoreContent{RestoreContent: step}})
		for _, d := range step.GetManifests() {
			if lacks("", d) {
				c.Manifests++
			}
		}
		for _, t := range step.GetTags() {
			if t.GetTag() != value.Tag && lacks(t.GetTag(), t.GetDigest()) {
				c.AttachedTags++
			}
		}
	}
	if c.Unchanged = c.GetUnchanged() && c.GetManifests()+c.GetAttachedTags() == 0; c.GetUnchanged() {
		c.steps = nil
	}
	return err
}

// flush restores the page, and tells how that went.
func (l *restoringLife) flush(ctx context.Context) error {
	page := l.page
	if l.page = nil; len(page) == 0 {
		return nil
	}
	if !l.GetPreview() {
		if err := l.propose(ctx, page); err != nil {
			return err
		}
	}
	out := &adminv1.RestoreResponse{Index: l.index}
	for _, c := range page {
		if c.err != nil && !definite(c.err) {
			return c.err
		}
		if c.err != nil {
			c.Refusal = c.err.Error()
		}
		out.Restored = append(out.Restored, c.Restored)
	}
	return l.send(out)
}

// propose leaves to each comeback its own error.
func (l *restoringLife) propose(ctx context.Context, page []*comeback) error {
	if l.former != nil && !l.begun && slices.ContainsFunc(page, func(c *comeback) bool { return len(c.steps) > 0 }) {
		if _, err := cause(ctx, l.ledger, l.repository(false)); err != nil {
			for _, c := range page { // other repositories may fare better
				c.err = cmp.Or(c.err, err)
			}
			return nil
		}
		l.begun = true
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(restoresAtOnce)
	for _, c := range page {
		g.Go(func() error {
			for i := 0; i < len(c.steps) && c.err == nil; i++ {
				_, c.err = cause(ctx, l.ledger, c.steps[i])
			}
			if definite(c.err) {
				return nil
			}
			return c.err
		})
	}
	return g.Wait()
}
