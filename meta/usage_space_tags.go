package meta

import (
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The cost of measuring tags that share manifests is the product of the two numbers. A measurement may follow maxLinks
// links between manifests, plus linksPerManifest for each manifest, so images that share nothing are never rejected.
const (
	maxLinks         = 1_000_000
	linksPerManifest = 4
	// bucketsPerLink buckets can be visited in about the time that it takes to follow one link.
	bucketsPerLink = 16
)

// countLinks counts followed links, and fails the measurement at the limit.
func (s *measurer) countLinks(links int) {
	if s.links += links; s.links > maxLinks && s.err == nil {
		s.err = tooLarge(metav1.Noun_NOUN_TAG, "%s: too many images share the same manifests to measure each tag (more than %d links): "+
			"use --by repository, or a narrower pattern", s.Repositories, maxLinks)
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

// tagBuckets creates a bucket for each tagged image of a repository, and one for all manifests that no tag reaches. It
// returns the buckets of each manifest.
func (s *measurer) tagBuckets(repository string) map[Digest][]*bucket {
	s.repository = repository
	f := manifestGraph{s, map[Digest][]Digest{}, map[Digest]Digest{}, map[Digest][]*bucket{}}
	all := f.readManifests()
	images, kept := f.readTags()
	for d, p := range images {
		f.assign(p, d)
	}
	var loose []Digest
	for _, d := range all {
		if s.step() && len(f.reached[d]) == 0 {
			loose = append(loose, d)
		}
	}
	if len(loose) > 0 {
		f.assign(s.newBucket(repository+" (untagged)"), loose...)
	}
	f.assign(&bucket{}, kept...) // this bucket has no row, but makes the manifests that it reaches shared
	return f.reached
}

func (f manifestGraph) readManifests() (all []Digest) {
	row := &metav1.Manifest{}
	f.each(rangeManifest, func(key, value []byte) {
		d := Digest(key)
		f.v.decode(key, value, row)
		all, f.reached[d] = append(all, d), nil
		f.countLinks(len(row.GetChildren()) - linksPerManifest)
		for _, child := range row.GetChildren() {
			f.below[d] = append(f.below[d], Digest(child))
		}
		if subject := Digest(row.GetSubject()); subject != "" {
			f.below[subject], f.subjects[d] = append(f.below[subject], d), subject
		}
	})
	return all
}

// readTags returns the buckets of the tagged images, and the subjects that tagged referrers keep.
func (f manifestGraph) readTags() (images map[Digest]*bucket, kept []Digest) {
	images = map[Digest]*bucket{}
	f.each(rangeTagged, func(key, _ []byte) {
		d, rest := cutDigest(key)
		tag, _ := cutName(rest)
		for above, depth := f.subjects[d], 0; above != "" && depth < maxReferrerDepth; above, depth = f.subjects[above], depth+1 {
			kept = append(kept, above)
		}
		if subject := SubjectOfTag(tag); subject != "" {
			f.below[subject] = append(f.below[subject], d)
			return
		}
		if images[d] == nil {
			images[d] = f.newBucket()
		}
		images[d].names = append(images[d].names, f.repository+":"+tag)
	})
	return images, kept
}

// assign adds the given manifests and all their descendants to a bucket.
func (f manifestGraph) assign(p *bucket, next ...Digest) {
	for ; len(next) > 0 && f.step(); next = next[1:] {
		d := next[0]
		if buckets, there := f.reached[d]; there && (len(buckets) == 0 || buckets[len(buckets)-1] != p) {
			f.countLinks(len(f.below[d]))
			f.reached[d], next = append(buckets, p), append(next, f.below[d]...)
		}
	}
}
