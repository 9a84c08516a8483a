package oci

import (
	"net/http"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxAncestors limits the manifests, and the tags of each, that are inspected to decide whether content belongs to a
// referrer.
const maxAncestors = 32

// checkRateLimit applies Config.Limit. Reads of referrers are exempt, because verifiers treat a signature that they
// cannot fetch as missing, and so is the ping that precedes them. Uploads in progress are exempt because clients cannot
// resend a layer. In a pull-through cache, only referrers of cached manifests are exempt, since a client can name any
// number of others and each costs an upstream request.
func (c *call) checkRateLimit() error {
	if c.Limit == nil || c.isScanner() || c.target == targetBase || c.target == targetUpload {
		return nil
	}
	isRead := c.r.Method == http.MethodGet || c.r.Method == http.MethodHead
	isContent := c.target == targetManifest || c.target == targetBlob || c.target == targetReferrers
	if !isRead || !isContent {
		return c.Limit(c.r, c.identity)
	}
	if c.readsReferrer(meta.Read{Local: true}) {
		return nil
	}
	err := c.Limit(c.r, c.identity)
	if err != nil && c.readsReferrer(meta.Read{Content: true}) { // it may just have been pushed through another node
		return nil
	}
	return err
}

// readsReferrer reports whether the request is for a referrers list, a referrer or part of a referrer.
func (c *call) readsReferrer(read meta.Read) (exempt bool) {
	tag, d, err := parseReference(c.ref)
	if err != nil {
		return false
	}
	subject := meta.SubjectOfTag(tag)
	if c.target == targetReferrers {
		subject = d
	}
	// The empty JSON blob is the config of most referrers.
	byName := subject != "" || d.String() == ocispec.DescriptorEmptyJSON.Digest.String()
	err = c.Ledger.View(c.r.Context(), read, func(v *meta.View) (err error) {
		c.resolveAlias(v)
		if byName {
			exempt = !isUncached(v, c.name, subject)
			if exempt {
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
		exempt, err = partOfReferrer(v, c.name, d)
		return err
	})
	return err == nil && exempt
}

// isUncached reports whether the repository is a pull-through cache that lacks the manifest d. If d is empty, it reports
// whether the cache lacks the whole repository.
func isUncached(v *meta.View, repository string, d meta.Digest) bool {
	if from, _ := v.Proxies().Of(repository); from == nil { // a denied name causes no upstream request
		return false
	}
	_, err := v.Repository(repository)
	if d != "" {
		_, err = v.Manifest(repository, d)
	}
	return err != nil
}

// partOfReferrer reports whether d, or a manifest that references it directly or indirectly, is a referrer.
func partOfReferrer(v *meta.View, repository string, d meta.Digest) (bool, error) {
	for all, i := []meta.Digest{d}, 0; i < len(all); i++ {
		if ok, err := isReferrer(v, repository, all[i]); ok || err != nil {
			return ok, err
		}
		if len(all) < maxAncestors {
			parents, err := v.Users(repository, all[i], maxAncestors-len(all))
			if err != nil {
				return false, err
			}
			all = append(all, parents...)
		}
	}
	return false, nil
}

// isReferrer reports whether d is a manifest with a subject, or has another manifest's fallback tag.
func isReferrer(v *meta.View, repository string, d meta.Digest) (bool, error) {
	m, err := v.Manifest(repository, d)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return false, nil
	}
	if err != nil || len(m.GetSubject()) > 0 {
		return err == nil, err
	}
	tags, err := v.TagsOf(repository, d, maxAncestors)
	return meta.AttachedTo(d.String(), tags...) != "", err
}
