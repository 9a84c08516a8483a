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
// a layer twice. Through a proxy only those are free that concern what is here: of others there is no end, and each asks the upstream.
func (c *call) limit() error {
	if c.Limit == nil || c.scanning() || c.target == base || c.target == upload {
		return nil
	}
	if c.r.Method != http.MethodGet && c.r.Method != http.MethodHead || c.target != manifests && c.target != blobsOf && c.target != referrers {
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

// readsReferrer says whether what is asked for is a list of referrers, a referrer or part of one.
func (c *call) readsReferrer(read meta.Read) (is bool) {
	tag, d, err := reference(c.ref)
	if err != nil {
		return false
	}
	subject := meta.SubjectOfTag(tag)
	if c.target == referrers {
		subject = d
	}
	byName := subject != "" || d.String() == ocispec.DescriptorEmptyJSON.Digest.String() // the config of most, and of much else
	err = c.Ledger.View(c.r.Context(), read, func(v *meta.View) (err error) {
		if byName {
			if is = !lacksThroughProxy(v, c.name, subject); is {
				return nil
			}
		}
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

// lacksThroughProxy says whether a proxy fills a repository, and has not fetched a manifest; without a digest, nothing at all.
func lacksThroughProxy(v *meta.View, repository string, d meta.Digest) bool {
	if from, _ := v.Proxies().Of(repository); from == nil { // a refusal asks no upstream
		return false
	}
	_, err := v.Repository(repository)
	if d != "" {
		_, err = v.Manifest(repository, d)
	}
	return err != nil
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
