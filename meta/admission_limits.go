package meta

import (
	"fmt"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxRelatives limits the links that a policy check follows from one manifest, up to its indexes or down to its platforms.
const maxRelatives = 4096

// relatives is the result of a walk from one manifest.
type relatives struct {
	// all starts with that manifest, followed by the nearest ones.
	all []Digest
	// cut is true if the walk reached maxRelatives.
	cut bool
}

// walkRelatives follows links breadth first. next returns the manifests linked from one, and may stop after n.
func walkRelatives(d Digest, next func(from Digest, n int) []Digest) relatives {
	r, seen, left := relatives{all: []Digest{d}}, map[Digest]bool{d: true}, maxRelatives
	for i := 0; i < len(r.all); i++ {
		for _, linked := range next(r.all[i], left+1) {
			left--
			if left < 0 {
				r.cut = true
				return r
			}
			if !seen[linked] {
				seen[linked], r.all = true, append(r.all, linked)
			}
		}
	}
	return r
}

// lineage returns a manifest and the indexes that contain it, directly or through other indexes.
func (ev *evaluator) lineage(d Digest) relatives {
	r, ok := ev.lineages[d]
	if !ok {
		r = walkRelatives(d, func(from Digest, n int) []Digest { return ev.parents(ev.repository, from, n) })
		if ev.lineages == nil {
			ev.lineages = map[Digest]relatives{}
		}
		ev.lineages[d] = r
	}
	return r
}

// descendants returns a manifest and all manifests that it contains. If that list may be incomplete, reason says why.
func (ev *evaluator) descendants(d Digest) (all []Digest, reason string) {
	var indexes []Digest
	r := walkRelatives(d, func(from Digest, _ int) (children []Digest) {
		row := ev.manifest(ev.repository, from)
		if isIndex(row) {
			indexes = append(indexes, from)
		}
		for _, child := range row.GetChildren() {
			children = append(children, Digest(child))
		}
		return children
	})
	if r.cut || len(indexes) > maxPlatforms {
		return r.all, fmt.Sprintf("it has more than %d manifests or %d indexes, too many to check", maxRelatives, maxPlatforms)
	}
	return r.all, ev.unreadable(indexes...)
}

func isIndex(row *metav1.Manifest) bool {
	return row.GetMediaType() == MediaTypeIndex || row.GetMediaType() == MediaTypeDockerList
}

// unreadable returns a message if a client may find other content in one of the manifests than a policy check does.
// Otherwise it returns "".
func (ev *evaluator) unreadable(manifests ...Digest) string {
	for _, d := range manifests {
		if ev.nature(d) == natureAmbiguous {
			return "its manifest has keys with nonstandard capitals, so a runtime may run other content than was checked"
		}
		if !ev.strict() {
			continue
		}
		switch row := ev.manifest(ev.repository, d); {
		case row == nil:
		case ev.nature(d) == natureUnknown:
			return fmt.Sprintf("manifest %s is unchecked, so push it again; it is larger than %d KiB and was stored without a check",
				d, MaxInlineBody>>10)
		case isIndex(row) && ev.hidesManifest(row):
			return "its index lists a manifest under the media type of a blob, so a runtime may run other content than was checked"
		}
	}
	return ""
}

// hidesManifest reports whether an index lists a manifest as a blob, or has too many blobs to tell. Some clients choose an entry
// by its platform alone.
func (ev *evaluator) hidesManifest(index *metav1.Manifest) bool {
	return slices.ContainsFunc(slices.Concat(index.GetBlobs(), index.GetOptionalBlobs()), func(blob []byte) bool {
		ev.entriesRead++
		return ev.entriesRead > MaxReferences || ev.manifest(ev.repository, Digest(blob)) != nil
	})
}

// mayMissRevocation reports whether findRevocation cannot see everything that has signed an image.
func (ev *evaluator) mayMissRevocation(d Digest) bool {
	lineage := ev.lineage(d)
	return lineage.cut || slices.ContainsFunc(lineage.all, func(each Digest) bool {
		return len(ev.signatureInfo(each).verdicts[0].GetFormer()) >= maxFormer
	})
}
