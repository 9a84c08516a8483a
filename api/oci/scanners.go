package oci

import (
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxScanManifests limits the manifests that a scanner can reach from its image.
const maxScanManifests = 1000

// isScanner reports whether the caller is a scanner with a token for one image. Its reads are not recorded as pulls, are
// exempt from rate limits and policies, and cause no upstream fetch.
func (c *call) isScanner() bool { return c.identity.Method == policy.MethodScan }

// authorizeScanner denies access to everything except the scanner's image, its parts and its referrers. The error does
// not reveal whether the content exists.
func (c *call) authorizeScanner(v *meta.View) error {
	image, err := meta.ParseDigest(c.identity.Image)
	if err != nil {
		return err
	}
	if c.target == targetManifest || c.target == targetBlob || c.target == targetReferrers {
		tag, d, err := parseReference(c.ref)
		if err != nil {
			return err
		}
		if tag != "" {
			d = meta.SubjectOfTag(tag)
		}
		if ok, err := partOfImage(v, c.name, image, d); ok || err != nil {
			return err
		}
	}
	return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY,
		"%s may pull the image %s by its digest, and nothing else", c.identity.Name, c.identity.Image)
}

// partOfImage reports whether wanted is the image, one of its platforms or layers, or part of a referrer of any of its
// manifests.
func partOfImage(v *meta.View, repository string, image, wanted meta.Digest) (bool, error) {
	isWanted := func(d []byte) bool { return meta.Digest(d) == wanted }
	for all, i := []meta.Digest{image}, 0; i < len(all) && wanted != ""; i++ {
		if all[i] == wanted {
			return true, nil
		}
		m, err := v.Manifest(repository, all[i])
		if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
			continue
		}
		if err != nil || slices.ContainsFunc(m.GetBlobs(), isWanted) || slices.ContainsFunc(m.GetOptionalBlobs(), isWanted) {
			return err == nil, err
		}
		next, err := v.Attached(repository, all[i], maxScanManifests)
		if err != nil {
			return false, err
		}
		for _, child := range m.GetChildren() {
			next = append(next, meta.Digest(child))
		}
		for _, d := range next {
			if len(all) < maxScanManifests && !slices.Contains(all, d) {
				all = append(all, d)
			}
		}
	}
	return false, nil
}
