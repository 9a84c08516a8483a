package meta

import (
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// checkFormerTags checks that a caller who may delete only some tags may delete manifests. An image may still be deployed by digest
// after it has lost a tag, so the caller needs the permission for the former tags too. An image without a known tag must have been
// pushed by the caller. Platforms and attachments have the tags of their image.
func (g Guard) checkFormerTags(manifests ...Digest) error {
	r, deletion := g.access.r, policy.Access{Repository: g.repository, Verb: policy.Drop.Verb()}
	_, unlimited := g.rights.Grant(deletion, policy.AllTags)
	if unlimited || len(manifests) == 0 || g.access.system.GetVersion() < versionOfScaling {
		return nil
	}
	former, complete := r.formerTags(r.life(g.repository))
	budget := maxWalk
	for _, d := range manifests {
		tags, read := g.imageTags(d, former, budget)
		budget -= read
		row := r.manifest(g.repository, d)
		isOwn := complete && row.GetPushed().GetActor() == g.rights.Subject()
		if budget < 0 || (len(tags) == 0 && row != nil && !isOwn) {
			tags = []string{policy.AllTags}
		}
		for _, tag := range tags {
			if err := g.rights.Judge(deletion, tag); err != nil {
				return fromPolicyError(g.rights, fmt.Errorf("%w (%s has had other tags, or has none and was not pushed by you)", err, d))
			}
		}
	}
	return r.err
}

// imageTags returns the current and former tags of a manifest, its indexes and its subjects, without fallback tags. It stops once
// the number of manifests that it has found exceeds limit, and returns that number.
func (g Guard) imageTags(start Digest, former map[Digest][]string, limit int) (tags []string, found int) {
	r, l := g.access.r, g.access.r.life(g.repository)
	manifests, seen := []Digest{start}, map[Digest]bool{"": true}
	for i := 0; i < len(manifests) && len(manifests) <= limit; i++ {
		d := manifests[i]
		if seen[d] {
			continue
		}
		seen[d] = true
		own := slices.Concat(r.tagsOf(g.repository, d, maxWalk), former[d])
		r.claimants(l, d, func(v Value) bool { // former may be incomplete
			own = append(own, v.Tag)
			return len(own) < maxWalk
		})
		for _, tag := range own {
			if subject := SubjectOfTag(tag); subject != "" {
				manifests = append(manifests, subject)
			} else if tag != "" {
				tags = append(tags, tag)
			}
		}
		subject := []Digest{Digest(r.manifest(g.repository, d).GetSubject())}
		manifests = append(manifests, slices.Concat(subject, r.parents(g.repository, d, maxWalk), r.heldParents(l, d))...)
	}
	return tags, len(manifests)
}

// exclusivePlatforms returns the manifests in an index that neither a tag nor another index keeps.
func (r *rows) exclusivePlatforms(repository string, index Digest) []Digest {
	all := reachable([]Digest{index}, repositoryRows{r, repository}.children)
	isOutside := func(d Digest) bool { return !slices.Contains(all, d) }
	return slices.DeleteFunc(slices.Clone(all), func(d Digest) bool {
		return len(r.tagsOf(repository, d, 1)) > 0 || slices.ContainsFunc(r.parents(repository, d, maxNamesInError), isOutside)
	})
}
