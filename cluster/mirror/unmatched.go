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
		if _, found := slices.BinarySearch(listed, name); err == nil && !found {
			err = p.local.view(ctx, func(v *meta.View) error {
				source := p.sourceID(p.route(name))
				tags, _, err := v.Tags(name, "", pageSize)
				if slices.ContainsFunc(tags, func(t meta.TagItem) bool { return t.GetProvenance().GetSource() == source }) {
					names = append(names, name)
				}
				return ignoreNotFound(err)
			})
		}
		if err != nil {
			return nil, err
		}
	}
	return names, nil
}
