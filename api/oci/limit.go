package oci

import (
	"net/http"
	"slices"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxAbove bounds the manifests that are looked at for whether something is part of a referrer, and the tags of each.
const maxAbove = 32

// limit counts a request against its sender's limit (Config.Limit). Reads of referrers are free, because verifiers take a
// signature that they cannot fetch for none. So are the ping before those, and an upload that has begun: clients cannot send
// a layer twice.
func (c *call) limit() error {
	if c.Limit == nil || c.scanning() || c.target == base || c.target == referrers || c.target == upload {
		return nil
	}
	if c.r.Method != http.MethodGet && c.r.Method != http.MethodHead || c.target != manifests && c.target != blobsOf {
		return c.Limit(c.r, c.who)
	}
	if c.readsReferrer(meta.Read{Local: true}) {
		return nil
	}
	err := c.Limit(c.r, c.who)
	if err != nil && c.readsReferrer(meta.Read{Content: true}) { // it may have been pushed through another node just now
		return nil
	}
	return err
}

// readsReferrer says whether the manifest or blob that is asked for is a referrer or part of one.
func (c *call) readsReferrer(read meta.Read) (is bool) {
	tag, d, err := reference(c.ref)
	if err != nil {
		return false
	}
	if meta.SubjectOfTag(tag) != "" || d.String() == ocispec.DescriptorEmptyJSON.Digest.String() { // the config of most, and of much else
		return true
	}
	err = c.Ledger.View(c.r.Context(), read, func(v *meta.View) (err error) {
		if tag != "" {
			row, err := v.Tag(c.name, tag)
			if err != nil {
				return err
			}
			d = meta.Digest(row.GetDigest())
		}
		is, err = partOfReferrer(v, c.name, d)
		return err
	})
	return err == nil && is
}

// partOfReferrer walks from d up through the manifests that need it.
func partOfReferrer(v *meta.View, repository string, d meta.Digest) (bool, error) {
	for all, i := []meta.Digest{d}, 0; i < len(all); i++ {
		if is, err := isReferrer(v, repository, all[i]); is || err != nil {
			return is, err
		}
		if len(all) < maxAbove {
			above, err := v.Users(repository, all[i], maxAbove-len(all))
			if err != nil {
				return false, err
			}
			all = append(all, above...)
		}
	}
	return false, nil
}

// isReferrer says whether d is a manifest with a subject, or under a tag that names one.
func isReferrer(v *meta.View, repository string, d meta.Digest) (bool, error) {
	m, err := v.Manifest(repository, d)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return false, nil
	}
	if err != nil || len(m.GetSubject()) > 0 {
		return err == nil, err
	}
	tags, err := v.TagsOf(repository, d, maxAbove)
	return slices.ContainsFunc(tags, func(tag string) bool { return meta.SubjectOfTag(tag) != "" }), err
}
