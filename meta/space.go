package meta

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Grain is what the rows of a measurement stand for.
type Grain string

// The grains.
const (
	ByProject    Grain = "project"
	ByRepository Grain = "repository"
	ByTag        Grain = "tag"
)

// Space is in bytes of blobs, each once. Manifests of up to 64 KiB, and uploads that no manifest names, are not counted.
type Space struct {
	Name string
	// The row needs these three. Something else needs Shared too, only images in the trash need Held too, and nothing else Frees.
	Shared, Held, Frees int64
	// Trash is what only images in the trash need, of which one was here. A tag has none.
	Trash int64
}

// Size is what the row needs.
func (s Space) Size() int64 { return s.Shared + s.Held + s.Frees }

// Measurement asks for the space of the repositories that match a pattern.
type Measurement struct {
	// Who is answered as if there were only the repositories that they may pull from: else a layer's being shared would tell
	// them what others have.
	Who          policy.Identity
	Repositories string
	By           Grain
	// Image asks for no rows, and for the total of this manifest with its platforms. Repositories is then a name.
	Image Digest
	// Rest is called now and then, and ends the work with its error.
	Rest func() error
}

// Measure answers rows, the largest first, and the selection as a whole. It merges the blobs of the pattern's project with their
// references and holds, once. Memory grows with the repositories and the trash, and ByTag with the manifests of the selection.
// Tags that share too many manifests are KIND_TOO_LARGE.
func (m Measurement) Measure(v *View) (rows []Space, total Space, err error) {
	if m.By != ByProject && m.By != ByRepository && m.By != ByTag {
		return nil, total, invalid(metav1.Noun_NOUN_UNSPECIFIED, "by: got %q, expected project, repository or tag", clip(string(m.By)))
	}
	s := &scale{Measurement: m, v: v, survey: survey{r: &v.rows, rest: m.Rest}, places: map[string]*place{}, named: map[string]*pile{}}
	if s.rights, err = v.Access().Rights(m.Who); err != nil {
		return nil, total, err
	}
	if m.Image != "" {
		s.weighImage()
		return nil, s.total.Space, cmp.Or(v.err, s.err)
	}
	begin, _, _ := strings.Cut(m.Repositories, "*")
	v.scan(append(oneRow(nil, rangeRepository), begin...), nil, func(k, _ []byte) bool {
		s.live(k[1 : len(k)-1]) // also one without blobs has its row
		return s.goOn()
	})
	s.merge()
	for _, p := range s.piles {
		for _, p.Name = range p.names {
			rows = append(rows, p.Space)
		}
	}
	slices.SortFunc(rows, func(a, b Space) int {
		s.goOn()
		return cmp.Or(cmp.Compare(b.Size(), a.Size()), cmp.Compare(a.Name, b.Name))
	})
	return rows, s.total.Space, cmp.Or(v.err, s.err)
}

// scale is a measurement under way.
type scale struct {
	Measurement
	survey
	v      *View
	rights policy.Rights
	// places are by repository, and by Life; nil for what the caller may not see.
	places map[string]*place
	piles  []*pile
	named  map[string]*pile
	total  pile
	// meeting counts the calls of gather; met are the piles of the last.
	meeting int
	met     []*pile
	// links counts towards maxLinks.
	links int
}

// pile is the rows that have the same blobs: one, or all tags of an image.
type pile struct {
	Space
	names   []string
	meeting int
}

func (p *pile) add(size int64, shared, held bool) {
	switch {
	case shared:
		p.Shared += size
	case held:
		p.Held += size
	default:
		p.Frees += size
	}
}

// place says for which piles the links of a repository count: all for whole, or each for those of its manifest.
type place struct {
	selected bool
	whole    []*pile
	reached  map[Digest][]*pile
	// claimed are live, and would stay in the trash for a former value or a deleted index.
	claimed map[Digest]bool
	// parts are the manifests of Measurement.Image, in its place; true for those that something else needs too.
	parts map[Digest]bool
}

func (s *scale) newPile(names ...string) *pile {
	s.piles = append(s.piles, &pile{names: names})
	return s.piles[len(s.piles)-1]
}

func (s *scale) newPlace(repository string) *place {
	p, name := &place{selected: policy.Covers([]string{s.Repositories}, repository)}, repository
	if !p.selected || s.By == ByTag || s.Image != "" {
		return p
	}
	if s.By == ByProject {
		name = ProjectOf(repository)
	}
	if s.named[name] == nil {
		s.named[name] = s.newPile(name)
	}
	p.whole = []*pile{s.named[name]}
	return p
}

// live answers the place of a repository.
func (s *scale) live(name []byte) *place {
	p, known := s.places[string(name)]
	if known {
		return p
	}
	repository := string(name)
	if s.rights.Allows(policy.Pull, repository) && !s.v.repository(repository).GetDeleting() {
		if p = s.newPlace(repository); p.selected {
			p.claimed = s.claimed(repository)
		}
		if p.selected && s.By == ByTag && s.Image == "" {
			p.reached = s.tagPiles(repository)
		}
	}
	s.places[repository] = p
	return p
}

// claimed answers the live manifests of a repository that have a claim, and their platforms.
func (s *scale) claimed(repository string) map[Digest]bool {
	all, prefix := map[Digest]bool{}, s.v.life(repository).key(rangeClaim, "")
	s.v.scan(prefix, nil, func(k, _ []byte) bool {
		d, _ := cutDigest(k[len(prefix):])
		for next := []Digest{d}; len(next) > 0 && s.goOn(); next = next[1:] {
			if row := s.v.manifest(repository, next[0]); row != nil && !all[next[0]] {
				all[next[0]] = true
				for _, child := range row.GetChildren() {
					next = append(next, Digest(child))
				}
			}
		}
		return s.goOn()
	})
	return all
}

// held answers the place of a life's trash.
func (s *scale) held(name []byte) *place {
	p, known := s.places[string(name)]
	if known {
		return p
	}
	l, _ := cutLife(name)
	if s.v.life(l.Repository) == l && s.live([]byte(l.Repository)) != nil || s.v.Access().mayKnow(s.Who, s.rights, l) == nil {
		p = s.newPlace(l.Repository)
	}
	s.places[string(name)] = p
	return p
}

// merge weighs each blob that the selection may need: those of its project, where the meters know them.
func (s *scale) merge() {
	v, wanted := s.v, oneRow(nil, rangeBlob)
	if s.Repositories != policy.Everything && v.system.GetVersion() >= versionOfHistory && len(v.system.GetUnmetered()) == 0 {
		wanted = nameKey(nil, rangeShare, ProjectOf(s.Repositories))
	}
	blobs, references, holds := s.open(rangeBlob), s.open(rangeReference), s.open(rangeHold)
	defer blobs.close()
	defer references.close()
	defer holds.close()
	row := &metav1.Blob{}
	v.scan(wanted, nil, func(k, _ []byte) bool {
		if d := Digest(k[len(wanted):]); blobs.within(digestKey(nil, rangeBlob, d)) && v.decode(k, blobs.it.Value(), row) {
			s.weigh(d, row.GetSize(), references, holds)
		}
		return s.goOn()
	})
}

func (s *scale) open(r byte) *cursor { return newCursor(s.v, oneRow(nil, r), oneRow(nil, r+1)) }

func (s *scale) weigh(d Digest, size int64, references, holds *cursor) {
	s.met = s.met[:0]
	inside, outside, claimed := s.gather(references, rangeReference, d, s.live)
	n := len(s.met)
	heldInside, heldOutside, _ := s.gather(holds, rangeHold, d, s.held)
	switch held := claimed || heldInside || heldOutside; {
	case inside:
		s.total.add(size, outside, held)
		for _, p := range s.met[:n] {
			p.add(size, outside || n > 1 || len(p.names) > 1, held)
		}
	case heldInside && !outside:
		s.total.Trash += size
		for _, p := range s.met {
			p.Trash += size
		}
	}
}

// gather adds the piles that have links of one range to a blob to met, and says whether such links are inside and outside the
// selection, and whether the manifest of one is claimed.
func (s *scale) gather(c *cursor, r byte, d Digest, placeOf func(name []byte) *place) (inside, outside, claimed bool) {
	s.meeting++
	for prefix := digestKey(nil, r, d); c.within(prefix) && s.goOn(); c.next() {
		rest := c.it.Key()[len(prefix):]
		end := max(slices.Index(rest, 0), 0)
		at := placeOf(rest[:end])
		if at == nil || r == rangeReference && !s.v.counts(rest, d) {
			continue
		}
		within, beside := at.selected, !at.selected
		if s.Image != "" {
			needed, part := at.parts[Digest(rest[end+1:])]
			within, beside = part, needed || !part
		}
		inside, outside = inside || within, outside || beside
		claimed = claimed || at.claimed[Digest(rest[end+1:])]
		s.meet(at.whole)
		s.meet(at.reached[Digest(rest[end+1:])])
	}
	return inside, outside, claimed
}

func (s *scale) meet(piles []*pile) {
	s.follow(len(piles) / pilesPerLink)
	for _, p := range piles {
		if s.goOn(); p.meeting != s.meeting {
			p.meeting, s.met = s.meeting, append(s.met, p)
		}
	}
}
