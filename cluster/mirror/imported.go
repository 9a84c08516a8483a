package mirror

import (
	"context"
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
)

// isOutdatedImport reports whether a tag was imported in place from Harbor, and must not replace the target's value, which may be
// newer. That applies if the target is that Harbor. It also applies to a rule for events that was created after the import,
// because such a rule in Harbor never copies existing tags.
func (p *pair) isOutdatedImport(ctx context.Context, r route, tag string, from, to tagValue) (outdated bool, err error) {
	if p.rule.GetPull() || to.digest == "" || (to.written != nil && isLater(from, to)) {
		return false, nil
	}
	err = p.local.read(ctx, r.local, func(v *meta.View) error {
		row, err := v.Tag(r.local, tag)
		if !row.GetAdopted() {
			return ignoreNotFound(err)
		}
		harbors, err := harborsWith(v, r.local, tag)
		returns := r.remote == r.local && slices.Contains(harbors, p.rule.GetRemote())
		predatesRule := p.rule.GetEvents() && row.GetPushed().GetIndex() < p.local.row.GetCreated().GetIndex()
		outdated = returns || (predatesRule && len(harbors) > 0)
		return err
	})
	return outdated, err
}

// harborsWith returns the remotes of the Harbors in which an import found a tag.
func harborsWith(v *meta.View, repository, tag string) (remotes []string, _ error) {
	stores, err := v.AdoptedStores()
	for _, store := range stores {
		seen, err := v.Seen(store.Name).Tag(repository, tag)
		if err != nil {
			return nil, err
		}
		if name := seen.GetHarbor(); name != "" {
			remotes = append(remotes, name)
		}
	}
	return remotes, err
}
