package mirror

import (
	"context"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// checksUntagged is false for a pull rule, because the registry API cannot list untagged images.
func (s *verification) checksUntagged() bool {
	return !s.tagsOnly && !s.rule.GetPull() && copiesPinned(s.rule)
}

// compareUntagged lists the untagged images that may be in use, and that the target lacks. They are not failures, because a rule does
// not copy them, and an abandoned push leaves such an image too.
func (s *verification) compareUntagged(ctx context.Context, r route) error {
	used := func(v *meta.View, repository, after string, n int) ([]string, bool, error) {
		return v.UsedByDigest(repository, s.rule.GetExceptTags(), after, n)
	}
	for digest, err := range s.local.names(ctx, r.local, used) {
		if err != nil {
			return err
		}
		var has tagValue
		err = s.retryRateLimited(ctx, func() (err error) {
			has, err = s.target.lookup(ctx, r.to, digest)
			return err
		})
		if err != nil {
			err = s.recordError(ctx, r, digest, err)
		} else if has.digest == "" {
			const reason = "neither tagged nor pinned"
			err = s.record(&adminv1.MirrorDifference{Repository: r.local, Tag: digest, Kind: kindUntagged, Here: digest, Reason: reason})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
