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
			if left--; left < 0 {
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
func (j *evaluator) lineage(d Digest) relatives {
	r, ok := j.lineages[d]
	if !ok {
		r = walkRelatives(d, func(from Digest, n int) []Digest { return j.parents(j.repository, from, n) })
		if j.lineages == nil {
			j.lineages = map[Digest]relatives{}
		}
		j.lineages[d] = r
	}
	return r
}

// descendants returns a manifest and all that it contains. why is set if that list may be incomplete.
func (j *evaluator) descendants(d Digest) (all []Digest, reason string) {
	var indexes []Digest
	r := walkRelatives(d, func(from Digest, _ int) (children []Digest) {
		row := j.manifest(j.repository, from)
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
	return r.all, j.unreadable(indexes...)
}

func isIndex(row *metav1.Manifest) bool {
	return row.GetMediaType() == MediaTypeIndex || row.GetMediaType() == MediaTypeDockerList
}

// unreadable returns why a client may find other content in one of the manifests than a policy does, or "".
func (j *evaluator) unreadable(manifests ...Digest) string {
	for _, d := range manifests {
		if j.nature(d) == natureAmbiguous {
			return "its manifest has keys with nonstandard capitals, so a runtime may run other content than was checked"
		}
		if !j.strict() {
			continue
		}
		switch row := j.manifest(j.repository, d); {
		case row == nil:
		case j.nature(d) == natureUnknown:
			return fmt.Sprintf("manifest %s is larger than %d KiB and was stored without being checked: push it again", d, MaxInlineBody>>10)
		case isIndex(row) && j.hidesManifest(row):
			return "its index lists a manifest under the media type of a blob, so a runtime may run other content than was checked"
		}
	}
	return ""
}

// hidesManifest reports whether an index lists a manifest as a blob, or has too many blobs to tell. Some clients choose an entry
// by its platform alone.
func (j *evaluator) hidesManifest(index *metav1.Manifest) bool {
	return slices.ContainsFunc(slices.Concat(index.GetBlobs(), index.GetOptionalBlobs()), func(blob []byte) bool {
		j.entriesRead++
		return j.entriesRead > MaxReferences || j.manifest(j.repository, Digest(blob)) != nil
	})
}

// mayMissRevocation reports whether findRevocation cannot see everything that has signed an image.
func (j *evaluator) mayMissRevocation(d Digest) bool {
	lineage := j.lineage(d)
	return lineage.cut || slices.ContainsFunc(lineage.all, func(each Digest) bool {
		return len(j.signatureInfo(each).verdicts[0].GetFormer()) >= maxFormer
	})
}
