package adopt

import (
	"bytes"
	"cmp"
	"context"
	"errors"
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
	// settling is how old the date of a link must be to tell that it has not changed. Dates may be whole seconds, so two writes
	// can share one, and S3 lets its clock differ from ours by 15 minutes.
	settling = 20 * time.Minute
	// maxFormer is how many former values of a tag one pass takes, the newest.
	maxFormer = 1000
)

// change is a tag that is not as the pass before saw it.
type change struct {
	*metav1.AdoptTag
	course meta.TagCourse
	flaw   *flaw
}

func (c *change) digest() meta.Digest { return meta.Digest(c.GetNow().GetDigest()) }

func (c *change) writes() bool {
	return c.flaw == nil && (c.course == meta.TagNew || c.course == meta.TagMoved)
}

// rank puts deleted tags first, which make room in a quota, and then those of signatures, without which a gate would call a
// signed image unsigned.
func (c *change) rank() int {
	switch {
	case c.GetNow() == nil:
		return 0
	case meta.SubjectOfTag(c.GetName()) != "":
		return 1
	}
	return 2
}

// changedTags answers them by rank and date.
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
	err := each(ctx, changes, func(ctx context.Context, c *change) (err error) {
		c.Now, err = r.readTag(ctx, c.GetName())
		c.flaw, err = flawOf(ctx, err)
		return err
	})
	if err != nil {
		return nil, err
	}
	changes = slices.DeleteFunc(changes, func(c *change) bool {
		return c.flaw == nil && !c.GetAgain() && sameTag(c.GetNow(), r.seenTags[c.GetName()])
	})
	r.report.add(r.name, &adminv1.AdoptCounts{UnchangedTags: int64(len(names) - len(changes))})
	slices.SortStableFunc(changes, func(a, b *change) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(a.GetNow().GetDate(), b.GetNow().GetDate()))
	})
	return changes, r.judge(ctx, changes)
}

func sameTag(a, b *metav1.SeenTag) bool {
	return bytes.Equal(a.GetDigest(), b.GetDigest()) && a.GetDate() == b.GetDate() && a.GetSettled() == b.GetSettled() && a.GetHarbor() == b.GetHarbor()
}

// readTag answers what a tag names there, nil if it is gone (ADOPT-4). One that the listing missed is left to the next pass.
func (r *repository) readTag(ctx context.Context, name string) (*metav1.SeenTag, error) {
	if err := meta.ParseTag(name); err != nil {
		return nil, flawed(badName, "%v", err)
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
	settled := time.Since(time.Unix(0, listed.GetDate())) > settling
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

// judge finds the course of each change, so that nothing is fetched or proposed for one that would be refused.
func (r *repository) judge(ctx context.Context, changes []*change) error {
	for some := range slices.Chunk(changes, page) {
		err := r.view(ctx, func(v *meta.View) error {
			seen, guard := v.Seen(r.req.GetStore()), v.Access().Guard(v.Access().Rules().For(policy.Identity{}, nil), r.name)
			for _, c := range some {
				var err error
				if c.flaw == nil {
					c.course, err = seen.Course(guard, c.AdoptTag)
				}
				switch {
				case meta.KindOf(err) != metav1.Kind_KIND_UNSPECIFIED:
					c.flaw = refusal(err)
				case err != nil:
					return err
				case c.course == meta.TagDeleted && r.keys == 0 && r.harbor == nil:
					// Distribution never removes the folder of a repository. Somebody has, as one does after moving its clients.
					c.flaw = flawed(kept, "the whole repository was deleted at the source, and its tags are kept here; to delete them, use pontoon repo delete")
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
	return r.read(ctx, func() error { // a directory that was unmounted has no link either
		if empty, err := r.store.empty(ctx); err != nil || !empty {
			return err
		}
		return r.refuse("is now empty at the source: no tags are deleted")
	})
}

func (r *repository) adoptTag(ctx context.Context, c *change) error {
	if f := r.done[c.digest()]; c.writes() && f != nil {
		c.flaw = flawed(f.kind, "its manifest %s: %s", c.digest(), f.reason)
		if _, listed := r.manifests[c.digest()]; !listed {
			r.report.dangling.Add(1)
		}
	}
	if c.flaw != nil {
		return r.tellTag(c.GetName(), c.flaw)
	}
	if c.writes() {
		c.Former = r.former(c)
	}
	return r.add(ctx, item{tag: c})
}

func (r *repository) tellTag(name string, f *flaw) error {
	if f.kind == kept {
		return r.tell(name, f, &adminv1.AdoptCounts{KeptTags: 1})
	}
	return r.tell(name, f, &adminv1.AdoptCounts{FailedTags: 1})
}

// former answers what a tag has named since the pass before and is still there, oldest first.
func (r *repository) former(c *change) []*metav1.SeenTag {
	seen := r.seenTags[c.GetName()]
	values := slices.DeleteFunc(r.history[c.GetName()], func(v *metav1.SeenTag) bool {
		d := meta.Digest(v.GetDigest())
		f, done := r.done[d]
		return d == c.digest() || d == meta.Digest(seen.GetDigest()) || v.GetDate() < seen.GetDate() || f != nil || !done && !r.seenManifests[d] ||
			v.GetDate() == seen.GetDate() && r.seenManifests[d] // dates may be whole seconds
	})
	slices.SortStableFunc(values, func(a, b *metav1.SeenTag) int { return cmp.Compare(a.GetDate(), b.GetDate()) })
	return values[max(0, len(values)-maxFormer):]
}
