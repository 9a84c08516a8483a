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
	p := row.GetProgress()
	switch last := p.GetLast().GetCount(); {
	case matchedTags(p.GetCount()) == 0, p.GetRunning() != nil:
		return false
	case !row.GetRule().GetEvents():
		return p.GetLast() != nil && matchedTags(last)+last.GetFailed() == 0
	}
	return lacksRepositories(v, row)
}

// lacksRepositories reports whether a rule matches no local repository.
func lacksRepositories(v *meta.View, row *metav1.Mirror) bool {
	if pattern := row.GetRule().GetRepositories(); !strings.Contains(pattern, "*") {
		_, err := v.Repository(pattern)
		return meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN
	}
	names, more, err := v.Mirrors().Repositories(row, "", 1)
	return err == nil && !more && len(names) == 0
}

// coverage holds the local names of the repositories that a run or a verification visits. Both lists are sorted.
type coverage struct {
	names []string
	// unlisted are the names that have tags from the rule's source, and are not in its catalog. A catalog omits the repositories that
	// the login may not read, so only a request for their tags distinguishes a denial from a deletion.
	unlisted []string
}

func (p *pair) coverage(ctx context.Context) (coverage, error) {
	listed, err := p.repositories(ctx)
	if err != nil || !pullsPattern(p.rule) {
		return coverage{names: listed}, err
	}
	var unlisted []string
	for name, err := range p.local.catalog(ctx) {
		var pulled bool
		if _, found := slices.BinarySearch(listed, name); err == nil && !found {
			pulled, err = p.hasPulled(ctx, p.route(name))
		}
		if err != nil {
			return coverage{}, err
		}
		if pulled {
			unlisted = append(unlisted, name)
		}
	}
	names := slices.Concat(listed, unlisted)
	slices.Sort(names)
	slices.Sort(unlisted)
	return coverage{names, unlisted}, nil
}

// coveredTags is like sourceTags, but returns no tags of an unlisted name. That may be the alias of a repository that has left the
// rule's pattern.
func (p *pair) coveredTags(ctx context.Context, c coverage, r route) ([]string, error) {
	tags, err := p.sourceTags(ctx, r)
	if _, unlisted := slices.BinarySearch(c.unlisted, r.local); unlisted {
		return nil, err
	}
	return tags, err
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
