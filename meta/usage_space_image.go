package meta

import (
	"maps"
	"slices"
)

// measureImage measures the blobs of Measurement.Image. Its cost grows with their links, not with the project.
func (s *measurer) measureImage() {
	scope := s.liveScope([]byte(s.Repositories))
	if scope == nil || s.v.manifest(s.Repositories, s.Image) == nil {
		s.err = noManifest(s.Repositories, s.Image)
		return
	}
	scope.parts = map[Digest]bool{}
	blobs := map[Digest]bool{}
	for next := []Digest{s.Image}; len(next) > 0 && s.step(); next = next[1:] {
		row := s.v.manifest(s.Repositories, next[0])
		if _, known := scope.parts[next[0]]; known || row == nil {
			continue
		}
		scope.parts[next[0]], blobs[next[0]] = false, true // a large manifest is a blob
		for _, b := range slices.Concat(row.GetBlobs(), row.GetOptionalBlobs()) {
			blobs[Digest(b)] = true
		}
		for _, child := range row.GetChildren() {
			next = append(next, Digest(child))
		}
	}
	s.markNeeded(scope.parts)
	references, holds := s.open(rangeReference), s.open(rangeHold)
	defer references.close()
	defer holds.close()
	for _, d := range slices.Sorted(maps.Keys(blobs)) {
		if row := s.v.blob(d); row != nil && s.step() {
			s.measureBlob(d, func(Digest) int64 { return row.GetSize() }, references, holds)
		}
	}
}

// markNeeded marks the parts that also belong to another index, the platforms that have their own tag, and all their
// descendants.
func (s *measurer) markNeeded(parts map[Digest]bool) {
	foreign := func(index Digest) bool {
		_, part := parts[index]
		return !part
	}
	var needed []Digest
	for d := range parts {
		if !s.step() {
			continue
		}
		tagged := d != s.Image && s.v.Access().keepingTag(s.Repositories, d) != ""
		if tagged || slices.ContainsFunc(s.v.parents(s.Repositories, d, len(parts)+1), foreign) {
			needed = append(needed, d)
		}
	}
	for ; len(needed) > 0 && s.step(); needed = needed[1:] {
		if marked, part := parts[needed[0]]; part && !marked {
			parts[needed[0]] = true
			for _, child := range s.v.manifest(s.Repositories, needed[0]).GetChildren() {
				needed = append(needed, Digest(child))
			}
		}
	}
}
