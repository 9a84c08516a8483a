package meta

import (
	"maps"
	"slices"
)

// weighImage counts the blobs of Measurement.Image. Its work grows with their links, and not with the project.
func (s *scale) weighImage() {
	at := s.live([]byte(s.Repositories))
	if at == nil || s.v.manifest(s.Repositories, s.Image) == nil {
		s.err = noManifest(s.Repositories, s.Image)
		return
	}
	at.parts = map[Digest]bool{}
	blobs := map[Digest]bool{}
	for next := []Digest{s.Image}; len(next) > 0 && s.goOn(); next = next[1:] {
		row := s.v.manifest(s.Repositories, next[0])
		if _, known := at.parts[next[0]]; known || row == nil {
			continue
		}
		at.parts[next[0]], blobs[next[0]] = false, true // a large manifest is a blob
		for _, b := range slices.Concat(row.GetBlobs(), row.GetOptionalBlobs()) {
			blobs[Digest(b)] = true
		}
		for _, child := range row.GetChildren() {
			next = append(next, Digest(child))
		}
	}
	s.markNeeded(at.parts)
	references, holds := s.open(rangeReference), s.open(rangeHold)
	defer references.close()
	defer holds.close()
	for _, d := range slices.Sorted(maps.Keys(blobs)) {
		if row := s.v.blob(d); row != nil && s.goOn() {
			s.weigh(d, row.GetSize(), references, holds)
		}
	}
}

// markNeeded marks what belongs to another index too, the platforms that have a tag of their own, and all below these.
func (s *scale) markNeeded(parts map[Digest]bool) {
	foreign := func(index Digest) bool {
		_, part := parts[index]
		return !part
	}
	var needed []Digest
	for d := range parts {
		if s.goOn() &&
			(d != s.Image && len(s.v.tagsOf(s.Repositories, d, 1)) > 0 || slices.ContainsFunc(s.v.parents(s.Repositories, d, len(parts)+1), foreign)) {
			needed = append(needed, d)
		}
	}
	for ; len(needed) > 0 && s.goOn(); needed = needed[1:] {
		if marked, part := parts[needed[0]]; part && !marked {
			parts[needed[0]] = true
			for _, child := range s.v.manifest(s.Repositories, needed[0]).GetChildren() {
				needed = append(needed, Digest(child))
			}
		}
	}
}
