package admin

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxConcurrentRestores is the number of tags that are restored concurrently, so that their commands share log entries.
const maxConcurrentRestores = 8

const historyGaps = "the history of images that were deleted long ago has expired"

// restoreCall is the state of one Restore call.
type restoreCall struct {
	historyService
	*adminv1.RestoreRequest
	at     meta.Point
	digest meta.Digest
	// index is the log index at the start of the call. Tags that were last written at or before seen may be moved.
	index, seen uint64
	send        func(*adminv1.RestoreResponse) error
	found       bool
	// hasGaps is true if the history at the requested point may be incomplete.
	hasGaps bool
	// lastName is the name of the last deleted repository that was selected as a whole.
	lastName string
	warnings []string
	// pulls has the moved tags, by the result of a pull after the restore.
	pulls [len(pullResults)]exampleList
	// lost has the restored tags whose images have lost layers.
	lost exampleList
}

func (h historyService) Restore(ctx context.Context, req *adminv1.RestoreRequest, to *connect.ServerStream[adminv1.RestoreResponse]) error {
	r := &restoreCall{historyService: h, RestoreRequest: req, send: to.Send, at: meta.Point{Index: req.GetToIndex()}}
	if req.GetRun() > 0 {
		req.Repositories = cmp.Or(req.GetRepositories(), policy.Everything)
	}
	if err := r.validate(ctx); err != nil {
		return err
	}
	if req.GetRun() > 0 && !req.GetPreview() { // a caller who may restore only part of a run does not stop it
		end := &metav1.EndRun{Run: req.GetRun(), Undone: req.GetRepositories() == policy.Everything}
		if _, err := propose(ctx, h.ledger, &metav1.Command{Kind: &metav1.Command_EndRun{EndRun: end}}); err != nil && !isTagError(err) {
			return err
		}
	}
	err := r.restoreAll(ctx)
	r.warnings = append(r.warnings, r.pullWarnings()...)
	r.warnings = append(r.warnings, r.lost.describe("tags with lost layers, which must be pushed again")...)
	switch {
	case err != nil:
		return err
	case !r.found:
		return r.reportNothingFound(ctx)
	case r.hasGaps && r.GetTag() == "":
		r.warnings = append(r.warnings, historyGaps+", so other tags may also differ from that time")
	case len(r.warnings) == 0:
		return nil
	}
	return r.send(&adminv1.RestoreResponse{Index: r.index, Warning: strings.Join(r.warnings, "; ")})
}

// restoreAll restores from each repository that the request selects. A tag or a digest is restored from one repository
// only: the current one if it has such a value, or else the most recently deleted one that does.
func (r *restoreCall) restoreAll(ctx context.Context) error {
	if !r.hasTagOrDigest() {
		return r.eachLife(ctx, r.GetRepositories(), func(life meta.Life) error { return r.restoreLife(ctx, life) })
	}
	var lives []meta.Life
	err := r.eachLife(ctx, r.GetRepositories(), func(life meta.Life) error {
		lives = append(lives, life)
		return nil
	})
	if err != nil {
		return err
	}
	err = viewAsCaller(ctx, r.ledger, r.GetRepositories(), func(v callerView) error {
		deleted, err := v.History().Deleted(r.GetRepositories())
		lives = append(slices.DeleteFunc(lives, func(l meta.Life) bool { return slices.Contains(deleted, l) }), deleted...)
		return err
	})
	for i := 0; i < len(lives) && err == nil && !r.found; i++ {
		err = r.restoreLife(ctx, lives[i])
	}
	return err
}

// reportNothingFound ends a call that found no value. It is not an error if the repositories are already in the requested
// state.
func (r *restoreCall) reportNothingFound(ctx context.Context) error {
	reason := "nothing that existed at that time was deleted or moved since"
	switch {
	case r.hasGaps:
		reason = "no restorable value was found; " + historyGaps
	case r.GetRun() > 0:
		reason = fmt.Sprintf("run %d deleted nothing that you may restore", r.GetRun())
	case r.wantsDeletedRepositories():
		reason = "the trash has no deleted repository with that name; to restore an existing repository, give a time or an index"
	case r.at == meta.Point{}:
		reason = "the tag's history has no such value"
	}
	rejection := meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_TAG, "%s: %s", r.GetRepositories(), reason)
	if r.GetRun() > 0 || r.hasTagOrDigest() || r.hasGaps {
		return rejection
	}
	var unchanged bool
	err := viewAsCaller(ctx, r.ledger, repoPattern(r.GetRepositories()).name(), func(v callerView) (err error) {
		at := r.at
		if r.wantsDeletedRepositories() { // earlier deletions left nothing to restore, so only existence matters
			at = meta.Point{Index: v.Index()}
		}
		unchanged, err = v.History().Stands(v.id, r.GetRepositories(), at)
		return err
	})
	if err != nil || !unchanged {
		return cmp.Or(err, error(rejection))
	}
	return r.send(&adminv1.RestoreResponse{Index: r.index, Note: rejection.Error()})
}

func (r *restoreCall) validate(ctx context.Context) error {
	in, err := parsePattern(r.GetRepositories())
	if err != nil {
		return err
	}
	if r.digest, err = parseTagAndDigest(r.GetTag(), r.GetDigest()); err != nil {
		return err
	}
	if t := r.GetToTime(); t != nil {
		if t.GetSeconds() <= 0 || t.AsTime().After(time.Now()) {
			return invalid(metav1.Noun_NOUN_CURSOR, "the time to restore: expected a time in the past")
		}
		r.at.WallTime = t.AsTime().UnixNano()
	}
	indexAndTime := r.at.Index > 0 && r.at.WallTime > 0
	runAndPoint := r.GetRun() > 0 && r.at != (meta.Point{})
	lacksRepository := r.hasTagOrDigest() && in.name() == ""
	if indexAndTime || runAndPoint || lacksRepository {
		return invalid(metav1.Noun_NOUN_CURSOR,
			"expected at most one of an index, a time and a run, and a tag or a digest only with one repository")
	}
	return viewAsCaller(ctx, r.ledger, in.name(), func(v callerView) error {
		r.index, r.hasGaps = v.Index(), v.History().HasGapsAt(r.at)
		if r.GetMove() {
			r.seen = cmp.Or(r.GetSeen(), r.index)
		}
		if r.at.Index > r.index {
			return invalid(metav1.Noun_NOUN_CURSOR,
				"the log has not reached index %d: its last index is %d. For a date, use the form 2026-11-20", r.at.Index, r.index)
		}
		return v.History().Kept()
	})
}

func (r *restoreCall) hasTagOrDigest() bool { return r.GetTag() != "" || r.digest != "" }

// wantsDeletedRepositories reports whether the request is for whole deleted repositories, as they were at their deletion.
func (r *restoreCall) wantsDeletedRepositories() bool {
	return r.at == meta.Point{} && r.GetRun() == 0 && !r.hasTagOrDigest()
}

// isTagError reports whether err concerns only one tag, so that the call can continue with the others.
func isTagError(err error) bool {
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_UNSPECIFIED, metav1.Kind_KIND_UNAVAILABLE, metav1.Kind_KIND_OUTCOME_UNKNOWN, metav1.Kind_KIND_INTERNAL,
		metav1.Kind_KIND_UNAUTHENTICATED:
		return false
	}
	return true
}

// restoreLife restores the requested values of one repository. Tagged images come first, because they bring most other
// values along.
func (r *restoreCall) restoreLife(ctx context.Context, life meta.Life) error {
	var l *lifeRestore
	err := viewAsCaller(ctx, r.ledger, life.Repository, func(v callerView) (err error) {
		l, err = r.newLifeRestore(v, life)
		return err
	})
	if err != nil || l == nil {
		return err
	}
	for _, l.attached = range []bool{false, true} {
		err := r.eachValue(ctx, life, r.GetTag(), func(v callerView, value meta.Value) { l.addValue(ctx, v, value) }, func() error {
			return l.flush(ctx)
		})
		if err != nil {
			return err
		}
	}
	isNamed := r.wantsDeletedRepositories() && r.GetRepositories() == life.Repository
	if isNamed && l.former != nil && l.hasTrash && !l.hasRestorable && !l.begun { // its earlier trash cannot be restored without it
		r.found, l.begun = true, !r.GetPreview()
		r.warnings = append(r.warnings, "the repository is restored without images: see `pontoon trash list "+life.Repository+"`")
		if l.begun {
			_, err = propose(ctx, r.ledger, l.repositoryCommand(false))
		}
	}
	if l.begun && err == nil {
		_, err = propose(ctx, r.ledger, l.repositoryCommand(true))
	}
	return err
}

// newLifeRestore decides how the call restores from a life. It returns nil if the life is not selected or not visible to
// the caller.
func (r *restoreCall) newLifeRestore(v callerView, life meta.Life) (*lifeRestore, error) {
	former, visible, err := v.History().Visible(v.id, life)
	if err != nil || !visible || (former == nil && r.wantsDeletedRepositories()) {
		return nil, err
	}
	l := &lifeRestore{restoreCall: r, Life: life, former: former, since: r.at, deleted: former.GetDeleted().GetIndex()}
	if r.wantsDeletedRepositories() {
		if last, err := v.History().LastDeleted(life.Repository); err != nil || last != life || r.lastName == life.Repository {
			return nil, err
		}
		l.since, r.lastName = meta.Point{Index: l.deleted - 1}, life.Repository
	}
	target, targetDeleted, err := v.History().Life(v.id, life.Repository, r.at)
	switch {
	case meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN:
		return nil, nil
	case err != nil, target == life, targetDeleted != nil && r.wantsDeletedRepositories():
		return l, err
	case targetDeleted != nil:
		return nil, nil
	}
	l.former, l.merge = nil, true
	return l, nil
}

// lifeRestore is the state of a Restore call for one repository.
type lifeRestore struct {
	*restoreCall
	meta.Life
	// former is nil unless the repository is deleted. begun means that it has been created again, and is still hidden.
	former *metav1.FormerLife
	begun  bool
	// hasTrash is true if any value is in the trash, and hasRestorable if a selected one is.
	hasTrash, hasRestorable bool
	// merge is true if the values of a deleted repository are restored into the one that has its name now. former is nil then.
	merge bool
	// deleted is the log index of the repository's deletion, or 0. warnedOfTags means that warnIfOmitted has added its warning.
	deleted      uint64
	warnedOfTags bool
	// since is the point in history whose signatures are restored.
	since meta.Point
	// attached is true in the second pass, which restores fallback tags and untagged manifests.
	attached bool
	// last is the most recently selected tag or digest. Its older values are skipped.
	last string
	page []*valueRestore
}

// valueRestore holds the commands that restore one value, and their outcome.
type valueRestore struct {
	*adminv1.Restored
	steps []*metav1.Command
	err   error
	// signatures is the list to merge into the tag after the steps, or empty.
	signatures meta.Digest
}

func (l *lifeRestore) repositoryCommand(done bool) *metav1.Command {
	c := &metav1.RestoreRepository{Repository: l.Repository, Life: l.Created, Done: done}
	return &metav1.Command{Kind: &metav1.Command_RestoreRepository{RestoreRepository: c}}
}

// wants reports whether the request selects a value.
func (l *lifeRestore) wants(v meta.Value) bool {
	collectedWithImage := v.GetEnding() == metav1.Ending_ENDING_COLLECTED && (v.Tag != "" || v.GetRun() != 0)
	followed := v.GetEnding() == metav1.Ending_ENDING_RETENTION || collectedWithImage
	switch {
	case l.attached != (v.Tag == "" || meta.SubjectOfTag(v.Tag) != ""), l.attached && followed && !l.hasTagOrDigest(),
		l.digest != "" && l.digest != meta.Digest(v.GetDigest()):
		return false
	case l.GetRun() > 0:
		return v.GetRun() == l.GetRun()
	case l.wantsDeletedRepositories():
		return v.GetEnding() == metav1.Ending_ENDING_WITH_REPOSITORY && l.since.Before(v.GetEnded())
	}
	return l.at == meta.Point{} || (!l.at.Before(v.GetSince()) && l.at.Before(v.GetEnded()))
}

// omitsTag reports whether the restore of an image that was deleted without a tag leaves out a former tag, which would be rejected.
func (l *lifeRestore) omitsTag(h meta.History, v meta.Value) bool {
	if l.digest == "" || l.GetTag() != "" || v.Tag == "" || l.at != (meta.Point{}) {
		return false
	}
	untagged, _, _ := h.Values(v.Life, "@"+l.digest.String(), nil, 1) // planning the value reports a read error
	hasMoved := cmp.Or(h.Now(v), l.digest) != l.digest && !l.GetMove()
	return len(untagged) > 0 && (hasMoved || !h.Restorable(v))
}

func (l *lifeRestore) addValue(ctx context.Context, v callerView, value meta.Value) {
	l.warnIfOmitted(v.History(), value)
	l.hasTrash = l.hasTrash || value.Claims()
	d := meta.Digest(value.GetDigest())
	name := cmp.Or(value.Tag, string(d))
	if name == l.last || !l.wants(value) || l.omitsTag(v.History(), value) {
		return
	}
	now := v.History().Now(value)
	l.last, l.found = name, true
	l.hasRestorable = l.hasRestorable || value.Claims()
	if now != "" && l.former != nil && !l.GetPreview() && !l.hasTagOrDigest() && l.GetRun() == 0 {
		l.begun = true // by an interrupted call
	}
	if now != "" && l.attached && !l.hasTagOrDigest() && (now == d || l.wantsDeletedRepositories()) {
		return
	}
	// A signature list keeps its later entries, unless the request names it.
	merges := !l.hasTagOrDigest() && v.losesSignatures(value, now)
	if merges && (l.merger.pusher == nil || !v.History().Restorable(value) || v.History().HasSignatures(l.Life, now, d)) {
		return
	}
	c := &valueRestore{Restored: &adminv1.Restored{Value: valueOf(v.View, value), Unchanged: now == d}}
	l.page = append(l.page, c)
	if l.former != nil && (l.hasTagOrDigest() || l.GetRun() > 0) {
		c.Refusal = "its repository is deleted: restore that first with `pontoon repo restore REPOSITORY`"
		return
	}
	if now != d {
		c.Replaces = now.String()
	}
	c.err = c.plan(v, value, l)
	if c.err == nil {
		c.err = l.checkUndo(v, value)
		c.Unchanged = c.GetUnchanged() && c.err == nil
	}
	if c.err == nil && !c.GetUnchanged() {
		c.err = l.checkReusedName()
	}
	if merges && c.err == nil {
		c.signatures, c.Replaces = d, ""
		c.steps[len(c.steps)-1].GetRestoreContent().Tags = nil
	}
	if c.err == nil && l.GetPreview() && len(c.steps) == 1 {
		if l.former != nil {
			c.steps = slices.Insert(c.steps, 0, l.repositoryCommand(false))
		}
		_, c.err = v.try(ctx, c.steps...)
	}
	l.checkPull(ctx, v, c, meta.Image{Repository: l.Repository, Tag: value.Tag, Digest: d})
}

// warnIfOmitted adds a warning if a tag stays deleted with its repository, because it was pushed after the requested point.
func (l *lifeRestore) warnIfOmitted(h meta.History, v meta.Value) {
	isLater := l.at != meta.Point{} && l.at.Before(v.GetSince()) && v.GetEnding() == metav1.Ending_ENDING_WITH_REPOSITORY
	if !isLater || l.deleted == 0 || l.warnedOfTags || l.hasTagOrDigest() || v.Tag == "" || !v.Claims() || h.Now(v) != "" {
		return
	}
	l.warnedOfTags = true
	l.warnings = append(l.warnings, fmt.Sprintf("later pushes, such as %s:%s, stay in the trash until they expire: "+
		"to restore them, run `pontoon repo restore %[1]s --to %[3]d`", l.Repository, v.Tag, l.deleted-1))
}

// checkUndo rejects a request to undo the last push of a tag, if last, the newest history entry, is not the image before that push.
func (l *lifeRestore) checkUndo(v callerView, last meta.Value) error {
	if !l.GetMove() || l.GetTag() == "" || l.digest != "" || l.at != (meta.Point{}) {
		return nil
	}
	current, _ := v.Tag(l.Repository, last.Tag) // nil if the tag is deleted
	values, _, err := v.History().Values(last.Life, last.Tag, nil, maxPageSize)
	isCurrent := func(value meta.Value) bool { return bytes.Equal(value.GetDigest(), current.GetDigest()) }
	other := slices.IndexFunc(values, func(value meta.Value) bool { return !isCurrent(value) })
	// Replication copies a rollback as a push of an earlier image. A local push can have a provenance too, with only a time.
	isReplicated := current.GetProvenance().GetRelayed() || current.GetProvenance().GetSource() != ""
	rolledBack := current.GetRestored() || (isReplicated && slices.ContainsFunc(values, isCurrent))
	reason := "the tag was already rolled back: to undo that"
	switch {
	case other < 0, other == 0 && !rolledBack:
		return err
	case other > 0:
		reason = "the tag was deleted and has the same image again: to return to the image before it"
	}
	return meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_TAG, "%s, run `pontoon tag restore %s:%s --overwrite --digest %s`",
		reason, l.Repository, last.Tag, meta.Digest(values[other].GetDigest()))
}

// checkReusedName rejects a merge of two repositories, unless the request selects it explicitly.
func (l *lifeRestore) checkReusedName() error {
	if !l.merge {
		return nil
	}
	warning := "the name " + l.Repository + " was reused, and the users of the new repository can pull the images that are restored into it"
	if l.GetRepositories() != l.Repository && l.GetRun() == 0 {
		return meta.Refuse(metav1.Kind_KIND_CONFLICT, metav1.Noun_NOUN_REPOSITORY, "%s: to accept that, specify the exact name", warning)
	}
	if !slices.Contains(l.warnings, warning) {
		l.warnings = append(l.warnings, warning)
	}
	return nil
}

// plan builds the commands, and counts the manifests and tags that they restore.
func (r *valueRestore) plan(v callerView, value meta.Value, l *lifeRestore) error {
	restore := v.History().Restore
	if l.merge {
		restore = v.History().RestoreInto
	}
	steps, err := restore(value, l.since, l.seen)
	lacks := func(tag string, d []byte) bool {
		return v.History().Now(meta.Value{Life: value.Life, Tag: tag, FormerValue: &metav1.FormerValue{Digest: d}}) == ""
	}
	for _, step := range steps {
		r.steps = append(r.steps, &metav1.Command{Kind: &metav1.Command_RestoreContent{RestoreContent: step}})
		for _, d := range step.GetManifests() {
			if lacks("", d) {
				r.Manifests++
			}
		}
		for _, t := range step.GetTags() {
			if t.GetTag() != value.Tag && lacks(t.GetTag(), t.GetDigest()) {
				r.AttachedTags++
			}
		}
	}
	r.Unchanged = r.GetUnchanged() && r.GetManifests()+r.GetAttachedTags() == 0
	if r.GetUnchanged() {
		r.steps = nil
	}
	return err
}

// flush restores the values of the current page, and sends the results.
func (l *lifeRestore) flush(ctx context.Context) error {
	page := l.page
	l.page = nil
	if len(page) == 0 {
		return nil
	}
	if !l.GetPreview() {
		if err := l.propose(ctx, page); err != nil {
			return err
		}
	}
	out := &adminv1.RestoreResponse{Index: l.index}
	for _, c := range page {
		if c.err != nil && !isTagError(c.err) {
			return c.err
		}
		if c.err != nil {
			c.Refusal = c.err.Error()
		}
		out.Restored = append(out.Restored, c.Restored)
	}
	return l.send(out)
}

// propose proposes the commands of a page. It stores each value's error in the value, and returns an error only if the
// call must end.
func (l *lifeRestore) propose(ctx context.Context, page []*valueRestore) error {
	if l.former != nil && !l.begun && slices.ContainsFunc(page, func(c *valueRestore) bool { return len(c.steps) > 0 }) {
		if _, err := propose(ctx, l.ledger, l.repositoryCommand(false)); err != nil {
			for _, c := range page { // other repositories may still succeed
				c.err = cmp.Or(c.err, err)
			}
			return nil
		}
		l.begun = true
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentRestores)
	for _, c := range page {
		g.Go(func() error {
			for i := 0; i < len(c.steps) && c.err == nil; i++ {
				_, c.err = propose(ctx, l.ledger, c.steps[i])
			}
			if c.signatures != "" && c.err == nil {
				c.err = l.merger.merge(ctx, l.Repository, c.GetValue().GetTag(), l.Repository, c.signatures)
			}
			if isTagError(c.err) {
				return nil
			}
			return c.err
		})
	}
	return g.Wait()
}
