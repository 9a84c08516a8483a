package meta

import (
	"maps"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The cost of measuring tags that share manifests is the number of tags times the number of manifests. A measurement may
// follow maxLinks links between manifests, plus linksPerManifest for each manifest, so images that share nothing are
// never rejected.
const (
	maxLinks         = 1_000_000
	linksPerManifest = 4
	// bucketsPerLink buckets can be visited in about the time that it takes to follow one link.
	bucketsPerLink = 16
)

// countLinks counts followed links, and fails the measurement at the limit.
func (s *measurer) countLinks(links int) {
	s.links += links
	if s.links > maxLinks && s.err == nil {
		s.err = tooLarge(metav1.Noun_NOUN_TAG, "%s: too many images share the same manifests to measure each tag (more than %d links): "+
			"measure by repository, or use a narrower pattern", s.Repositories, maxLinks).See("by")
	}
}

// manifestGraph holds the manifests of a repository, and which of them are deleted together when retention deletes a tag.
type manifestGraph struct {
	*measurer
	// below maps a manifest to its children, its referrers and the manifests under its fallback tags.
	below    map[Digest][]Digest
	subjects map[Digest]Digest
	reached  map[Digest][]*bucket
}

func (s *measurer) newGraph(repository string) manifestGraph {
	s.repository = repository
	return manifestGraph{s, map[Digest][]Digest{}, map[Digest]Digest{}, map[Digest][]*bucket{}}
}

// untaggedManifests returns the manifests of a repository that no tag reaches.
func (s *measurer) untaggedManifests(repository string) map[Digest]bool {
	g := s.newGraph(repository)
	all := g.readManifests()
	images, _ := g.readTags()
	g.assign(&bucket{}, slices.Collect(maps.Keys(images))...)
	untagged := map[Digest]bool{}
	for _, d := range all {
		if s.step() && len(g.reached[d]) == 0 {
			untagged[d] = true
		}
	}
	return untagged
}

// tagBuckets creates a bucket for each tagged image of a repository, and one for all manifests that no tag reaches. It
// returns the buckets of each manifest.
func (s *measurer) tagBuckets(repository string) map[Digest][]*bucket {
	g := s.newGraph(repository)
	all := g.readManifests()
	images, kept := g.readTags()
	for d, names := range images {
		g.assign(s.newBucket(names...), d)
	}
	var loose []Digest
	for _, d := range all {
		if s.step() && len(g.reached[d]) == 0 {
			loose = append(loose, d)
		}
	}
	if len(loose) > 0 {
		g.assign(s.newBucket(repository+" (untagged)"), loose...)
	}
	g.assign(&bucket{}, kept...) // this bucket has no row, but makes the manifests that it reaches shared
	return g.reached
}

func (g manifestGraph) readManifests() (all []Digest) {
	row := &metav1.Manifest{}
	g.each(rangeManifest, func(key, value []byte) {
		d := Digest(key)
		g.v.decode(key, value, row)
		all, g.reached[d] = append(all, d), nil
		g.countLinks(len(row.GetChildren()) - linksPerManifest)
		for _, child := range row.GetChildren() {
			g.below[d] = append(g.below[d], Digest(child))
		}
		if subject := Digest(row.GetSubject()); subject != "" {
			g.below[subject], g.subjects[d] = append(g.below[subject], d), subject
		}
	})
	return all
}

// readTags returns the names of the tagged images, and the subjects that tagged referrers keep.
func (g manifestGraph) readTags() (images map[Digest][]string, kept []Digest) {
	images = map[Digest][]string{}
	g.each(rangeTagged, func(key, _ []byte) {
		d, rest := cutDigest(key)
		tag, _ := cutName(rest)
		ancestor := g.subjects[d]
		for depth := 0; ancestor != "" && depth < maxReferrerDepth; depth++ {
			kept = append(kept, ancestor)
			ancestor = g.subjects[ancestor]
		}
		if subject := SubjectOfTag(tag); subject != "" {
			g.below[subject] = append(g.below[subject], d)
			return
		}
		images[d] = append(images[d], g.repository+":"+tag)
	})
	return images, kept
}

// assign adds the given manifests and all their descendants to a bucket.
func (g manifestGraph) assign(b *bucket, next ...Digest) {
	for ; len(next) > 0 && g.step(); next = next[1:] {
		d := next[0]
		if buckets, exists := g.reached[d]; exists && (len(buckets) == 0 || buckets[len(buckets)-1] != b) {
			g.countLinks(len(g.below[d]))
			g.reached[d], next = append(buckets, b), append(next, g.below[d]...)
		}
	}
}
