package meta

import (
	"bytes"
	"math"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Manifest returns a manifest of a repository, without its body, or KIND_UNKNOWN.
func (v *View) Manifest(repository string, d Digest) (*metav1.Manifest, error) {
	if err := v.checkVisible(repository, metav1.Noun_NOUN_MANIFEST); err != nil {
		return nil, err
	}
	row := v.manifest(repository, d)
	if v.err == nil && row == nil {
		return nil, noManifest(repository, d)
	}
	return row, v.err
}

// ManifestItem is a manifest with its digest.
type ManifestItem struct {
	Digest Digest
	*metav1.Manifest
}

// Manifests lists at most n manifests of a repository in digest order, starting after the given digest.
func (v *View) Manifests(repository string, after Digest, n int) (rows []ManifestItem, more bool, err error) {
	return v.listManifests(repository, after, n, func(key, value []byte, row *metav1.Manifest) bool { return v.decode(key, value, row) })
}

func (v *View) listManifests(
	repository string, after Digest, n int, decode func(key, value []byte, row *metav1.Manifest) bool,
) (rows []ManifestItem, more bool, err error) {
	if err := v.checkVisible(repository, metav1.Noun_NOUN_REPOSITORY); err != nil {
		return nil, false, err
	}
	prefix := nameKey(nil, rangeManifest, repository)
	return list(&v.rows, prefix, afterDigest(prefix, after), n, func(rest, value []byte) (ManifestItem, bool) {
		it := ManifestItem{Manifest: &metav1.Manifest{}}
		it.Digest, _ = cutDigest(rest)
		return it, decode(rest, value, it.Manifest)
	})
}

// HasLostLayer reports whether a manifest, or a manifest that it lists, references a lost blob. It reads at most 1,000
// manifests.
func (v *View) HasLostLayer(repository string, d Digest) (bool, error) {
	const maxManifests = 1000
	for queue, read := []Digest{d}, 0; len(queue) > 0 && read < maxManifests; queue, read = queue[1:], read+1 {
		row := v.manifest(repository, queue[0])
		if slices.ContainsFunc(row.GetBlobs(), func(blob []byte) bool { return v.blob(Digest(blob)).GetLost() }) {
			return true, v.err
		}
		for _, child := range row.GetChildren()[:min(len(row.GetChildren()), maxManifests-len(queue))] {
			queue = append(queue, Digest(child))
		}
	}
	return false, v.err
}

// ManifestBody returns the body of a manifest of at most 64 KiB. For a larger manifest it returns KIND_UNKNOWN: that body
// is a blob, which BlobLocation finds. It does not check permissions.
func (v *View) ManifestBody(d Digest) ([]byte, error) {
	body := lookup[metav1.ManifestBody](&v.rows, digestKey(v.key[:0], rangeManifestBody, d)).GetBody()
	if v.err == nil && len(body) == 0 {
		return nil, unknown(metav1.Noun_NOUN_MANIFEST, "manifest %s: its body is not in the metadata store", d)
	}
	return body, v.err
}

// ReferrerCursor identifies the last item of a page of referrers. The zero value starts at the beginning.
type ReferrerCursor struct {
	ArtifactType string
	Digest       Digest
}

// ReferrerItem is a referrer with its artifact type and digest.
type ReferrerItem struct {
	ArtifactType string
	Digest       Digest
	*metav1.Referrer
}

// Referrers lists at most n manifests that refer to subject, ordered by artifact type and digest, starting after the
// cursor. An empty artifactType selects all types. A repository that does not exist has no referrers.
func (v *View) Referrers(
	repository string, subject Digest, artifactType string, after ReferrerCursor, n int,
) (rows []ReferrerItem, more bool, err error) {
	return v.ReferrersWithin(repository, subject, artifactType, after, n, math.MaxInt)
}

// ReferrerSummaries returns the first n Referrers without their annotations, which can take most of a megabyte for each.
func (v *View) ReferrerSummaries(repository string, subject Digest, artifactType string, n int) (all []ReferrerItem, _ error) {
	var after ReferrerCursor
	for {
		rows, more, err := v.ReferrersWithin(repository, subject, artifactType, after, n-len(all), MaxInlineBody)
		for _, row := range rows {
			row.Annotations = nil
			all = append(all, row)
			after = ReferrerCursor{ArtifactType: row.ArtifactType, Digest: row.Digest}
		}
		if !more || len(all) >= n {
			return all, err
		}
	}
}

// ReferrersWithin is like Referrers, but also ends the page once its encoded rows exceed maxBytes.
func (v *View) ReferrersWithin(
	repository string, subject Digest, artifactType string, after ReferrerCursor, n, maxBytes int,
) (rows []ReferrerItem, more bool, err error) {
	if err := v.checkVisible(repository, metav1.Noun_NOUN_REPOSITORY); err != nil {
		if KindOf(err) == metav1.Kind_KIND_UNKNOWN {
			return nil, false, nil
		}
		return nil, false, err
	}
	all := inRepository(nil, rangeReferrer, repository, subject)
	prefix := all
	if hasNUL(artifactType) {
		return nil, false, v.err // no manifest has such a type, and the NUL would end the name in the key
	}
	if artifactType != "" {
		prefix = addName(inRepository(nil, rangeReferrer, repository, subject), artifactType)
	}
	var low []byte
	if after != (ReferrerCursor{}) {
		// The cursor comes from a client and may be of another type. Start at the beginning if it sorts before the
		// selected type, and return nothing if it sorts after it.
		low = referrerKey(nil, repository, subject, after.ArtifactType, after.Digest)
		switch {
		case bytes.HasPrefix(low, prefix):
		case bytes.Compare(low, prefix) < 0:
			low = nil
		default:
			return nil, false, v.err
		}
	}
	cut := len(all) - len(prefix)
	return listWithin(&v.rows, prefix, low, n, maxBytes, func(rest, value []byte) (ReferrerItem, bool) {
		it := ReferrerItem{ArtifactType: artifactType, Referrer: &metav1.Referrer{}}
		if cut == 0 {
			it.ArtifactType, rest = cutName(rest)
		}
		it.Digest, _ = cutDigest(rest)
		return it, v.decode(rest, value, it.Referrer)
	})
}
