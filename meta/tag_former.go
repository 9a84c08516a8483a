package meta

import (
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// checkFormerTags checks that a caller who may delete only some tags may delete manifests. An image may still be deployed by digest
// after it has lost a tag, so the caller needs the permission for the former tags too. The caller can tag any image, so an image
// that nobody else has tagged must have been pushed by the caller. Platforms and attachments have the tags of their image.
func (g Guard) checkFormerTags(manifests ...Digest) error {
	r, deletion := g.access.r, policy.Access{Repository: g.repository, Verb: policy.Drop.Verb()}
	_, unlimited := g.rights.Grant(deletion, policy.AllTags)
	if unlimited || len(manifests) == 0 || g.access.system.GetVersion() < version12 {
		return nil
	}
	if lacksFormerTags(g.access.system, r.life(g.repository)) {
		return conflict(metav1.Noun_NOUN_REPOSITORY,
			"repository %s: its tag history is still being indexed after an upgrade: try again later", g.repository)
	}
	budget := maxWalk
	for _, d := range manifests {
		row := r.manifest(g.repository, d)
		isOwn := row == nil || row.GetPushed().GetActor() == g.rights.Subject()
		tags, byOthers, read := g.imageTags(d, isOwn, budget)
		budget -= read
		reason := "has had other tags"
		switch {
		case budget < 0:
			tags, reason = []string{policy.AllTags}, "has too many former tags and indexes to check"
		case !isOwn && !byOthers:
			tags, reason = []string{policy.AllTags}, "was not pushed by you, and nobody else has tagged it"
		}
		for _, tag := range tags {
			if err := g.rights.Judge(deletion, tag); err != nil {
				const advice = "an admin, or a maintainer whose rule has no tag patterns, can delete it"
				return fromPolicyError(g.rights, fmt.Errorf("%w (%s %s: %s)", err, d, reason, advice))
			}
		}
	}
	return r.err
}

// imageTags returns the current and former tags of a manifest, its indexes and its subjects, without fallback tags, and whether
// another account has set one. It stops once it has found more than limit manifests and former tags, and returns their number.
func (g Guard) imageTags(start Digest, isOwn bool, limit int) (tags []string, byOthers bool, found int) {
	r, l := g.access.r, g.access.r.life(g.repository)
	manifests, seen := []Digest{start}, map[Digest]bool{"": true}
	for i := 0; i < len(manifests) && len(manifests)+found <= limit; i++ {
		d := manifests[i]
		if seen[d] {
			continue
		}
		seen[d] = true
		values := r.formerTags(l, d)
		found += len(values)
		for _, tag := range r.tagsOf(g.repository, d, maxWalk) {
			values = append(values, Value{Tag: tag, FormerValue: r.valueOf(g.repository, r.tag(g.repository, tag))})
		}
		for _, v := range values {
			byOther := v.GetSince().GetActor() != g.rights.Subject()
			if subject := SubjectOfTag(v.Tag); subject == "" {
				tags = append(tags, v.Tag)
				byOthers = byOthers || byOther
			} else if byOther || isOwn { // otherwise the caller could attach any image to one that it may delete
				manifests = append(manifests, subject)
			}
		}
		subject := []Digest{Digest(r.manifest(g.repository, d).GetSubject())}
		manifests = append(manifests, slices.Concat(subject, r.parents(g.repository, d, maxWalk), r.heldParents(l, d))...)
	}
	return tags, byOthers, found + len(manifests)
}

// DropPlatforms checks deleting the manifests in an index that neither a tag nor another index keeps.
func (g Guard) DropPlatforms(index Digest) error {
	r := g.access.r
	all := reachable([]Digest{index}, repositoryRows{r, g.repository}.children)
	isOutside := func(d Digest) bool { return !slices.Contains(all, d) }
	exclusive := slices.DeleteFunc(slices.Clone(all), func(d Digest) bool {
		return g.access.keepingTag(g.repository, d) != "" || slices.ContainsFunc(r.parents(g.repository, d, maxNamesInError), isOutside)
	})
	return g.checkFormerTags(exclusive...)
}

// Excludes reports whether the patterns match all current and former tags of a manifest, its indexes and its subjects. They do not
// exclude an image that never had a tag. It returns true if the tags cannot be read.
func (v *View) Excludes(patterns []string, repository string, d Digest) bool {
	if len(patterns) == 0 {
		return false
	}
	tags, _, found := v.Access().Guard(v.rules.For(policy.Identity{}, nil), repository).imageTags(d, true, maxWalk)
	isSelected := func(tag string) bool { return !policy.MatchesTag(patterns, tag) }
	return !slices.ContainsFunc(tags, isSelected) && (len(tags) > 0 || found > maxWalk || v.err != nil)
}

// TagsEver returns the current and former tags of a manifest, its indexes and its subjects. A long list is incomplete.
func (v *View) TagsEver(repository string, d Digest) ([]string, error) {
	tags, _, _ := v.Access().Guard(v.rules.For(policy.Identity{}, nil), repository).imageTags(d, true, maxWalk)
	return tags, v.err
}
