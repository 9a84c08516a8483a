package mirror

import (
	"context"
	"errors"
	"slices"

	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// copiesPinned reports whether a rule copies pinned images that have no tag. A rule that lists its tags copies only those.
func copiesPinned(rule *metav1.MirrorRule) bool {
	return len(rule.GetTags()) == 0 || slices.Contains(rule.GetTags(), policy.AllTags)
}

// isPinnedTask reports whether a task with a digest is for a pinned image, and not only for the referrers of a manifest. A rule
// that pulls has no events, so all its digests come from the source's list of pinned images.
func (p *pair) isPinnedTask(ctx context.Context, r route, d meta.Digest) (pinned bool, err error) {
	if p.rule.GetPull() {
		return true, nil
	}
	err = p.local.read(ctx, r.local, func(v *meta.View) (err error) {
		pinned, err = copiesByDigest(v, p.rule, r.local, d)
		return err
	})
	return pinned, ignoreNotFound(err)
}

// copiesByDigest reports whether an image is pinned, and has no tag or a tag that the rule selects. The second case covers a tag
// that moves away before the mirror has copied it.
func copiesByDigest(v *meta.View, rule *metav1.MirrorRule, repository string, d meta.Digest) (bool, error) {
	if pinned, err := v.HasPin(repository, d); !pinned || !copiesPinned(rule) || v.Excludes(rule.GetExceptTags(), repository, d) {
		return false, err
	}
	tags, err := v.TagsOf(repository, d, pageSize)
	return len(tags) == 0 || slices.ContainsFunc(tags, func(tag string) bool { return selects(rule, tag) }), err
}

// copyDigest copies a pinned image, or the referrers of another manifest.
func (p *pair) copyDigest(ctx context.Context, r route, d meta.Digest, count *metav1.MirrorCount) error {
	switch pinned, err := p.isPinnedTask(ctx, r, d); {
	case err != nil:
		return err
	case !pinned:
		return p.copyAttachments(ctx, r, d, count)
	}
	if gone, err := p.hasLeftRule(ctx, r, d); gone || err != nil {
		return err
	}
	if err := p.checkNotRevoked(ctx, r, d); err != nil {
		return err
	}
	switch changed, err := p.copy(ctx, r, d, count); {
	case errors.Is(err, transfer.ErrGone):
	case err != nil:
		return err
	case changed:
		count.Copied++
	default:
		count.Same++
	}
	return nil
}

// comparePinned checks that the target has a pinned image. A difference has the digest in place of a tag.
func (s *verification) comparePinned(ctx context.Context, r route, pinned meta.Digest) error {
	has, err := s.target.lookup(ctx, r.to, pinned.String())
	if err != nil {
		return err
	}
	d := &adminv1.MirrorDifference{Repository: r.local, Tag: pinned.String(), Here: pinned.String(), There: has.digest.String()}
	if s.rule.GetPull() {
		d.Here, d.There = d.GetThere(), d.GetHere()
	}
	switch {
	case has.digest == "":
		d.Kind, d.Reason = kindMissing, "pinned image without a tag"
	case !s.tagsOnly:
		d.Kind = kindIncomplete
		if d.Reason, err = s.describeMissing(ctx, r, pinned, ""); err != nil {
			return err
		}
	}
	if d.GetReason() == "" {
		return s.record(nil)
	}
	return s.record(d)
}
