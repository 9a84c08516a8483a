package mirror

import (
	"context"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file detects that a rule no longer sees its source (MIRROR-11).

const noMatches = "no repository or tag at the source matches the rule: check its patterns and the permissions of the remote's login"

func matchedTags(n *metav1.MirrorCount) int64 { return n.GetSame() + n.GetCopied() + n.GetKept() }

// stoppedMatching reports whether a rule has matched tags, and now matches none. It reads only stored state.
func stoppedMatching(v *meta.View, row *metav1.Mirror) bool {
	p, pattern := row.GetProgress(), row.GetRule().GetRepositories()
	switch last := p.GetLast().GetCount(); {
	case matchedTags(p.GetCount()) == 0, p.GetRunning() != nil:
		return false
	case !row.GetRule().GetEvents():
		return p.GetLast() != nil && matchedTags(last)+last.GetFailed() == 0
	case !strings.Contains(pattern, "*"):
		_, err := v.Repository(pattern)
		return meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN
	}
	names, more, err := v.Mirrors().Repositories(row, "", 1)
	return err == nil && !more && len(names) == 0
}

// pulledUnlisted returns the repositories that have tags from the rule's source and are not in listed, which is sorted. A catalog
// omits the repositories that the login may not read, so only a request for their tags distinguishes a denial from a deletion.
func (p *pair) pulledUnlisted(ctx context.Context, listed []string) (names []string, _ error) {
	for name, err := range p.local.catalog(ctx) {
		var pulled bool
		if _, found := slices.BinarySearch(listed, name); err == nil && !found {
			pulled, err = p.hasPulled(ctx, p.route(name))
		}
		if err != nil {
			return nil, err
		}
		if pulled {
			names = append(names, name)
		}
	}
	return names, nil
}

// hasPulled reports whether a local repository has a tag from the rule's source.
func (p *pair) hasPulled(ctx context.Context, r route) (pulled bool, err error) {
	for after, more := "", true; more && !pulled && err == nil; {
		err = p.local.view(ctx, func(v *meta.View) (err error) {
			var tags []meta.TagItem
			tags, more, err = v.Tags(r.local, after, pageSize)
			for _, tag := range tags {
				after = tag.Name
				pulled = pulled || tag.GetProvenance().GetSource() == p.sourceID(r)
			}
			return err
		})
	}
	return pulled, ignoreNotFound(err)
}
