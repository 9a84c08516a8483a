package adopt

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// stableAge is the age after which an unchanged timestamp proves that a link is unchanged. Timestamps may be whole
	// seconds, so two writes can share one, and S3 allows a clock skew of 15 minutes.
	stableAge = 20 * time.Minute
	// maxFormer limits the former values of a tag that one pass imports. The newest are kept.
	maxFormer = 1000
)

// change is a tag that differs from what the previous pass recorded.
type change struct {
	*metav1.AdoptTag
	course meta.TagCourse
	skip   *skipError
}

func (c *change) digest() meta.Digest { return meta.Digest(c.GetNow().GetDigest()) }

func (c *change) writes() bool {
	return c.skip == nil && (c.course == meta.TagNew || c.course == meta.TagMoved)
}

// rank orders changes. Deleted tags come first, because they free quota. Signature tags come next, because without them a
// signature policy would treat a signed image as unsigned.
func (c *change) rank() int {
	switch {
	case c.GetNow() == nil:
		return 0
	case meta.SubjectOfTag(c.GetName()) != "":
		return 1
	}
	return 2
}

// changedTags returns the changed tags, ordered by rank and date.
func (r *repository) changedTags(ctx context.Context) ([]*change, error) {
	names := slices.AppendSeq(slices.Collect(maps.Keys(r.tags)), maps.Keys(r.seenTags))
	slices.Sort(names)
	names = slices.Compact(names)
	var changes []*change
	for _, name := range names {
		listed, seen := r.tags[name], r.seenTags[name]
		if listed == nil || !seen.GetSettled() || seen.GetDate() != listed.GetDate() || r.harbor != nil || r.req.GetAgain() {
			changes = append(changes, &change{AdoptTag: &metav1.AdoptTag{Name: name, Was: seen.GetDigest(), Again: r.req.GetAgain()}})
		}
	}
	err := forEachParallel(ctx, changes, func(ctx context.Context, c *change) (err error) {
		c.Now, err = r.readTag(ctx, c.GetName())
		c.skip, err = classifyError(ctx, err)
		return err
	})
	if err != nil {
		return nil, err
	}
	changes = slices.DeleteFunc(changes, func(c *change) bool {
		deleted := c.GetNow() != nil && r.deleted.Since(c.GetName(), c.digest(), c.GetNow().GetDate())
		return c.skip == nil && !c.GetAgain() && (deleted || sameTag(c.GetNow(), r.seenTags[c.GetName()]))
	})
	r.report.add(r.name, &adminv1.AdoptCounts{UnchangedTags: int64(len(names) - len(changes))})
	slices.SortStableFunc(changes, func(a, b *change) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(a.GetNow().GetDate(), b.GetNow().GetDate()))
	})
	return changes, r.planTags(ctx, changes)
}

func sameTag(a, b *metav1.SeenTag) bool {
	return bytes.Equal(a.GetDigest(), b.GetDigest()) && a.GetDate() == b.GetDate() &&
		a.GetSettled() == b.GetSettled() && a.GetHarbor() == b.GetHarbor()
}

// readTag returns the tag's value in the old registry, or nil if it was deleted (ADOPT-4). A tag that exists but was
// missing from the listing is left for the next pass.
func (r *repository) readTag(ctx context.Context, name string) (*metav1.SeenTag, error) {
	if err := meta.ParseTag(name); err != nil {
		return nil, skipf(noteBadName, "%v", err)
	}
	listed := r.tags[name]
	if r.harbor != nil && listed != nil {
		return listed, nil
	}
	if r.harbor != nil {
		found, err := r.harbor.artifact(ctx, r.name, name)
		if found == nil {
			return nil, err
		}
		return r.seenTags[name], nil
	}
	var d meta.Digest
	settled := time.Since(time.Unix(0, listed.GetDate())) > stableAge
	err := r.read(ctx, func() (err error) {
		d, err = r.store.link(ctx, tagKey(r.name, name))
		return err
	})
	switch {
	case errors.Is(err, blobs.ErrNotFound):
		return nil, nil
	case err != nil:
		return nil, err
	case listed == nil:
		return r.seenTags[name], nil
	}
	return &metav1.SeenTag{Digest: d.Bytes(), Date: listed.GetDate(), Settled: settled}, nil
}

// planTags determines the effect of each change, so that nothing is fetched or proposed for a change that would be
// rejected.
func (r *repository) planTags(ctx context.Context, changes []*change) (err error) {
	keep := false
	if !r.req.GetDeleteTags() && slices.ContainsFunc(changes, func(c *change) bool { return c.GetNow() == nil }) {
		if keep, err = r.inUse(ctx); err != nil {
			return err
		}
	}
	for chunk := range slices.Chunk(changes, page) {
		err := r.view(ctx, func(v *meta.View) error {
			seen, guard := v.Seen(r.req.GetStore()), v.Access().Guard(v.Access().Rules().For(policy.Identity{}, nil), r.name)
			for _, c := range chunk {
				var err error
				if c.skip == nil {
					c.course, err = seen.Course(guard, c.AdoptTag)
				}
				switch {
				case meta.KindOf(err) != metav1.Kind_KIND_UNSPECIFIED:
					c.skip = skipForRejection(err)
				case err != nil:
					return err
				case c.course == meta.TagDeleted && r.keys == 0 && r.harbor == nil:
					// Distribution never removes a repository's folder, so an operator removed it, typically after moving
					// its clients to Pontoon.
					c.skip = skipf(noteKept, "the whole repository was deleted at the source, and its tags are kept here; "+
						"to delete them, use pontoon repo delete")
				case c.course == meta.TagDeleted && keep:
					c.skip = skipf(noteKept, "it was deleted at the source, but its repository is in use here; "+
						"to delete it, run `pontoon tag delete %s:%s`, or for all such tags %s",
						r.name, c.GetName(), r.deleteTagsCommand())
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(changes, func(c *change) bool { return c.course == meta.TagDeleted }) {
		return nil
	}
	return r.read(ctx, func() error { // An unmounted directory has no links either.
		if empty, err := r.store.empty(ctx); err != nil || !empty {
			return err
		}
		return r.unsupportedStore("is now empty at the source: no tags are deleted")
	})
}

// deleteTagsCommand returns the command that repeats the old registry's tag deletions in this repository.
func (r *repository) deleteTagsCommand() string {
	if r.harbor == nil {
		return fmt.Sprintf("`pontoon import in-place %s --delete-tags --repositories %s`", r.req.GetStore(), r.name)
	}
	return fmt.Sprintf("`pontoon import in-place %s --harbor %s --delete-tags --repositories %s`",
		r.req.GetStore(), r.req.GetHarbor(), r.name)
}

func (r *repository) adoptTag(ctx context.Context, c *change) error {
	if skip := r.done[c.digest()]; c.writes() && skip != nil {
		c.skip = skipf(skip.kind, "its manifest %s: %s", c.digest(), skip.reason)
		if _, listed := r.manifests[c.digest()]; !listed {
			r.report.dangling.Add(1)
		}
	}
	if c.skip != nil {
		return r.reportSkippedTag(c.GetName(), c.skip)
	}
	if c.writes() {
		c.Former = r.formerValues(c)
	}
	return r.add(ctx, item{tag: c})
}

// reportDeletedTag names a tag that the pass has deleted, with the command that restores it.
func (r *repository) reportDeletedTag(c *change) error {
	note := skipf(noteDeleted, "the tag was deleted at the source, and now here; "+
		"to restore it, run `pontoon tag restore %s:%s --digest %s --yes`", r.name, c.GetName(), meta.Digest(c.GetWas()))
	if r.req.GetDryRun() {
		note = skipf(noteDeleted, "the tag was deleted at the source, and would be deleted here")
	}
	return r.reportSkip(c.GetName(), note, &adminv1.AdoptCounts{DeletedTags: 1})
}

func (r *repository) reportSkippedTag(name string, skip *skipError) error {
	if skip.kind == noteKept {
		return r.reportSkip(name, skip, &adminv1.AdoptCounts{KeptTags: 1})
	}
	return r.reportSkip(name, skip, &adminv1.AdoptCounts{FailedTags: 1})
}

// formerValues returns the values that a tag has had since the previous pass and whose manifests still exist, oldest
// first.
func (r *repository) formerValues(c *change) []*metav1.SeenTag {
	seen := r.seenTags[c.GetName()]
	values := slices.DeleteFunc(r.history[c.GetName()], func(v *metav1.SeenTag) bool {
		d := meta.Digest(v.GetDigest())
		skip, done := r.done[d]
		return d == c.digest() || d == meta.Digest(seen.GetDigest()) || v.GetDate() < seen.GetDate() || skip != nil ||
			(!done && !r.seenManifests[d]) ||
			(v.GetDate() == seen.GetDate() && r.seenManifests[d]) // Timestamps may be whole seconds.
	})
	slices.SortStableFunc(values, func(a, b *metav1.SeenTag) int { return cmp.Compare(a.GetDate(), b.GetDate()) })
	return values[max(0, len(values)-maxFormer):]
}
