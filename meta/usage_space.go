package meta

import (
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Grain is the unit by which a Measurement groups its rows.
type Grain string

// Values of Grain.
const (
	ByProject    Grain = "project"
	ByRepository Grain = "repository"
	ByTag        Grain = "tag"
)

// Space is the storage used by one row of a measurement, in bytes. Each blob counts once. Manifests of up to 64 KiB and
// unreferenced uploads are not counted.
type Space struct {
	Name string
	// Shared, Held and Frees add up to the bytes that the row needs. Shared is also needed by other live content. Held is
	// also needed by images in the trash, but by nothing else. Frees is needed by nothing else, so deleting the row would
	// free it.
	Shared, Held, Frees int64
	// Trash is needed only by images in the trash, at least one of which belongs to this row. It is 0 for a tag.
	Trash int64
	// Untagged is the part of Size that no selected tag needs. It is set only in the total, and only with CountUntagged.
	Untagged int64
}

// Size returns the total that the row needs.
func (s Space) Size() int64 { return s.Shared + s.Held + s.Frees }

// Measurement is a request to measure the storage used by the repositories that match a pattern.
type Measurement struct {
	// Who is the caller. The result ignores repositories that the caller may not pull from, because a shared layer would
	// reveal their content.
	Who          policy.Identity
	Repositories string
	By           Grain
	// Image, if set, requests only the total of this manifest and its platforms. Repositories must then be a single name.
	Image Digest
	// CountUntagged requests Space.Untagged. Like ByTag, it reads all selected manifests. It is ignored if Image is set.
	CountUntagged bool
	// Rest is called periodically. The measurement stops if it returns an error.
	Rest func() error
}

// Measure returns the rows, largest first, and the total of the selection. It makes one pass over the blobs of the
// selected projects and their references from live manifests and the trash. Memory use grows with the repositories and
// the trash and, for ByTag, with the selected manifests. The error is KIND_TOO_LARGE if tags share too many manifests.
func (m Measurement) Measure(v *View) (rows []Space, total Space, err error) {
	if m.By != ByProject && m.By != ByRepository && m.By != ByTag {
		return nil, total, invalid(metav1.Noun_NOUN_UNSPECIFIED, "by: got %q, expected project, repository or tag", clip(string(m.By)))
	}
	s := &measurer{
		Measurement:   m,
		v:             v,
		throttledScan: throttledScan{r: &v.rows, pause: m.Rest},
		scopes:        map[string]*spaceScope{},
		byName:        map[string]*bucket{},
	}
	if s.rights, err = v.Access().Rights(m.Who); err != nil {
		return nil, total, err
	}
	s.visible = v.Browse(s.rights).Prefixes(policy.Pull, Scope{})
	s.selection = v.Browse(s.rights).Prefixes(policy.Pull, Scope{Pattern: m.Repositories})
	if m.Image != "" {
		s.measureImage()
		return nil, s.total.Space, cmp.Or(v.err, s.err)
	}
	for _, begin := range s.selection {
		v.scan(append(prefixKey(nil, rangeRepository), begin...), nil, func(k, _ []byte) bool {
			s.liveScope(k[1 : len(k)-1]) // a repository without blobs also gets a row
			return s.step()
		})
	}
	s.measureBlobs()
	for _, b := range s.buckets {
		for _, b.Name = range b.names {
			rows = append(rows, b.Space)
		}
	}
	slices.SortFunc(rows, func(a, b Space) int {
		s.step()
		return cmp.Or(cmp.Compare(b.Size(), a.Size()), cmp.Compare(a.Name, b.Name))
	})
	return rows, s.total.Space, cmp.Or(v.err, s.err)
}

// measurer holds the state of one measurement.
type measurer struct {
	Measurement
	throttledScan
	v      *View
	rights policy.Rights
	// visible covers the repositories that the caller may see, and selection those of them that match the pattern.
	visible, selection NamePrefixes
	// scopes is keyed by repository name and, for the trash, by Life. A value is nil if the caller may not see it.
	scopes  map[string]*spaceScope
	buckets []*bucket
	byName  map[string]*bucket
	total   bucket
	// round counts the calls of collectBuckets. touched holds the buckets that reference the current blob.
	round   int
	touched []*bucket
	// tagged is true if a selected tag needs the current blob.
	tagged bool
	// links counts toward maxLinks.
	links int
}

// bucket accumulates the space of rows that have the same blobs: a single row, or all tags of one image.
type bucket struct {
	Space
	names []string
	round int
}

func (b *bucket) add(size int64, shared, held bool) {
	switch {
	case shared:
		b.Shared += size
	case held:
		b.Held += size
	default:
		b.Frees += size
	}
}

// spaceScope maps the links of one repository to buckets. Every link counts for the buckets in whole, and for those that
// reached lists for its manifest.
type spaceScope struct {
	selected bool
	whole    []*bucket
	reached  map[Digest][]*bucket
	// untagged are the manifests that no tag reaches. It is empty without CountUntagged.
	untagged map[Digest]bool
	// claimed are live manifests that would stay in the trash because of a history entry or a deleted index.
	claimed map[Digest]bool
	// parts are the manifests of Measurement.Image, in its repository. The value is true if something else also needs the
	// manifest.
	parts map[Digest]bool
}

func (s *measurer) newBucket(names ...string) *bucket {
	s.buckets = append(s.buckets, &bucket{names: names})
	return s.buckets[len(s.buckets)-1]
}

func (s *measurer) newScope(repository string) *spaceScope {
	scope, name := &spaceScope{selected: policy.Covers([]string{s.Repositories}, repository)}, repository
	if !scope.selected || s.By == ByTag || s.Image != "" {
		return scope
	}
	if s.By == ByProject {
		name = ProjectOf(repository)
	}
	if s.byName[name] == nil {
		s.byName[name] = s.newBucket(name)
	}
	scope.whole = []*bucket{s.byName[name]}
	return scope
}

// liveScope returns the scope of a repository.
func (s *measurer) liveScope(name []byte) *spaceScope {
	scope, known := s.scopes[string(name)]
	if known {
		return scope
	}
	repository := string(name)
	if s.rights.Allows(policy.Pull, repository) && !s.v.repository(repository).GetDeleting() {
		scope = s.newScope(repository)
		if scope.selected {
			scope.claimed = s.claimed(repository)
		}
		if scope.selected && s.By == ByTag && s.Image == "" {
			scope.reached = s.tagBuckets(repository)
		}
		if scope.selected && s.CountUntagged && s.Image == "" {
			scope.untagged = s.untaggedManifests(repository)
		}
	}
	s.scopes[repository] = scope
	return scope
}

// claimed returns the live manifests of a repository that have a claim, and their platforms.
func (s *measurer) claimed(repository string) map[Digest]bool {
	all, prefix := map[Digest]bool{}, s.v.life(repository).key(rangeClaim, "")
	s.v.scan(prefix, nil, func(k, _ []byte) bool {
		d, _ := cutDigest(k[len(prefix):])
		for next := []Digest{d}; len(next) > 0 && s.step(); next = next[1:] {
			if row := s.v.manifest(repository, next[0]); row != nil && !all[next[0]] {
				all[next[0]] = true
				for _, child := range row.GetChildren() {
					next = append(next, Digest(child))
				}
			}
		}
		return s.step()
	})
	return all
}

// trashScope returns the scope of the trash of a Life.
func (s *measurer) trashScope(name []byte) *spaceScope {
	scope, known := s.scopes[string(name)]
	if known {
		return scope
	}
	l, _ := cutLife(name)
	isLive := s.v.life(l.Repository) == l && s.liveScope([]byte(l.Repository)) != nil
	if isLive || s.v.Access().checkCanSeeDeleted(s.Who, s.rights, l) == nil {
		scope = s.newScope(l.Repository)
	}
	s.scopes[string(name)] = scope
	return scope
}

// maxMergedProjects is the number of projects above which a measurement reads all blobs instead of the projects' own lists.
const maxMergedProjects = 64

// blobLists returns the prefixes of the key ranges whose digests include each blob that the selection may need.
func (s *measurer) blobLists() (lists [][]byte) {
	all := [][]byte{prefixKey(nil, rangeBlob)}
	if s.v.system.GetVersion() < version6 || len(s.v.system.GetUnmetered()) > 0 {
		return all
	}
	patterns := []string{s.Repositories}
	if s.Repositories == policy.Everything {
		patterns = s.rights.Reach(policy.Pull)
	}
	if len(patterns) > maxMergedProjects || slices.Contains(patterns, policy.Everything) {
		return all
	}
	for _, pattern := range patterns {
		lists = append(lists, nameKey(nil, rangeShare, ProjectOf(pattern)))
	}
	return lists
}

// measureBlobs measures each blob of blobLists once, in the order of the digests.
func (s *measurer) measureBlobs() {
	blobs, references, holds := s.open(rangeBlob), s.open(rangeReference), s.open(rangeHold)
	prefixes := s.blobLists()
	lists := make([]*cursor, len(prefixes))
	for i, prefix := range prefixes {
		lists[i] = newCursor(s.v, prefix, prefixEnd(prefix))
	}
	defer func() {
		for _, c := range append(lists, blobs, references, holds) {
			c.close()
		}
	}()
	sparse := len(prefixes) > 0 && prefixes[0][0] == rangeShare
	blobs.sparse, references.sparse, holds.sparse = sparse, sparse, sparse
	row := &metav1.Blob{}
	sizeOf := func(d Digest) int64 {
		if key := digestKey(nil, rangeBlob, d); blobs.advanceToPrefix(key) && s.v.decode(key, blobs.it.Value(), row) {
			return row.GetSize()
		}
		return 0
	}
	for d := nextDigest(lists, prefixes, ""); d != "" && s.v.err == nil && s.step(); d = nextDigest(lists, prefixes, d) {
		s.measureBlob(d, sizeOf, references, holds)
	}
}

// nextDigest moves the lists past their previous result, and returns their lowest digest, or "" at the end.
func nextDigest(lists []*cursor, prefixes [][]byte, previous Digest) (lowest Digest) {
	for i, c := range lists {
		if c.ok && Digest(c.it.Key()[len(prefixes[i]):]) == previous {
			c.next()
		}
		if c.ok {
			d := Digest(c.it.Key()[len(prefixes[i]):])
			lowest = min(cmp.Or(lowest, d), d)
		}
	}
	return lowest
}

func (s *measurer) open(r byte) *cursor {
	return newCursor(s.v, prefixKey(nil, r), prefixKey(nil, r+1))
}

// measureBlob calls sizeOf only if the selection needs the blob.
func (s *measurer) measureBlob(d Digest, sizeOf func(Digest) int64, references, holds *cursor) {
	s.touched, s.tagged = s.touched[:0], false
	inside, outside, claimed := s.collectBuckets(references, rangeReference, d, s.liveScope)
	n, tagged := len(s.touched), s.tagged
	heldInside, heldOutside, _ := s.collectBuckets(holds, rangeHold, d, s.trashScope)
	switch held := claimed || heldInside || heldOutside; {
	case inside:
		size := sizeOf(d)
		s.total.add(size, outside, held)
		if !tagged {
			s.total.Untagged += size
		}
		for _, b := range s.touched[:n] {
			b.add(size, outside || n > 1 || len(b.names) > 1, held)
		}
	case heldInside && !outside:
		size := sizeOf(d)
		s.total.Trash += size
		for _, b := range s.touched {
			b.Trash += size
		}
	}
}

// collectBuckets adds to touched the buckets that link to a blob in key range r. It reports whether there are links
// inside and outside the selection, and whether one of the linking manifests is claimed.
func (s *measurer) collectBuckets(c *cursor, r byte, d Digest, scopeOf func(name []byte) *spaceScope) (inside, outside, claimed bool) {
	s.round++
	for prefix := digestKey(nil, r, d); c.advanceToPrefix(prefix) && s.step(); {
		rest := c.it.Key()[len(prefix):]
		end := max(slices.Index(rest, 0), 0)
		wanted := s.visible
		if outside { // a base layer may have a link from every image, and further links outside the selection change nothing
			wanted = s.selection
		}
		if next := wanted.From(string(rest[:end])); next != string(rest[:end]) {
			c.advanceTo(slices.Concat(prefix, []byte(next)))
			continue
		}
		scope := scopeOf(rest[:end])
		if scope == nil || (r == rangeReference && !s.v.isBlobReference(rest, d)) {
			c.next()
			continue
		}
		within, beside := scope.selected, !scope.selected
		if s.Image != "" {
			needed, part := scope.parts[Digest(rest[end+1:])]
			within, beside = part, needed || !part
		}
		inside, outside = inside || within, outside || beside
		claimed = claimed || scope.claimed[Digest(rest[end+1:])]
		if within && !scope.untagged[Digest(rest[end+1:])] {
			s.tagged = true
		}
		s.touch(scope.whole)
		s.touch(scope.reached[Digest(rest[end+1:])])
		c.next()
	}
	return inside, outside, claimed
}

func (s *measurer) touch(buckets []*bucket) {
	s.countLinks(len(buckets) / bucketsPerLink)
	for _, b := range buckets {
		s.step()
		if b.round != s.round {
			b.round, s.touched = s.round, append(s.touched, b)
		}
	}
}
