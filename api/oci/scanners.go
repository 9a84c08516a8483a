package oci

import (
	"slices"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxParts bounds the manifests that a scanner reaches from its image.
const maxParts = 1000

// scanning says whether the caller is a scanner with the right to one image. Its reads are no use of the image: they are not
// counted, limited or gated, and make no proxy fetch.
func (c *call) scanning() bool { return c.who.Method == policy.MethodScan }

// judgeScanner refuses all that is not the scanner's image, part of it or attached to it, be it there or not.
func (c *call) judgeScanner(v *meta.View) error {
	image, err := meta.ParseDigest(c.who.Image)
	if err != nil {
		return err
	}
	if c.target == manifests || c.target == blobsOf || c.target == referrers {
		tag, d, err := reference(c.ref)
		if err != nil {
			return err
		}
		if tag != "" {
			d = meta.SubjectOfTag(tag)
		}
		if is, err := partOf(v, c.name, image, d); is || err != nil {
			return err
		}
	}
	return meta.Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY, "%s may pull the image %s by its digest, and nothing else", c.who.Name, c.who.Image)
}

// partOf walks from an image down to its platforms and layers, and on to what is attached to any of its manifests.
func partOf(v *meta.View, repository string, image, wanted meta.Digest) (bool, error) {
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
		next, err := v.Attached(repository, all[i], maxParts)
		if err != nil {
			return false, err
		}
		for _, child := range m.GetChildren() {
			next = append(next, meta.Digest(child))
		}
		for _, d := range next {
			if len(all) < maxParts && !slices.Contains(all, d) {
				all = append(all, d)
			}
		}
	}
	return false, nil
}
