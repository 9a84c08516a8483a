package anatomy

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// These limit the number of nodes and levels in the tree of referrers.
const maxReferrers, maxDepth = 200, 4

// subject is a manifest whose referrers have yet to be listed. They are appended to dst.
type subject struct {
	digest meta.Digest
	// platform is set if the subject is a platform of the index that is being described.
	platform string
	depth    int
	dst      *[]*adminv1.Referrer
}

// attachment is a referrer. tag is set if it is attached through one of cosign's tags.
type attachment struct {
	digest meta.Digest
	tag    string
}

// referrers builds the tree of referrers breadth first, so that truncation omits those farthest from the image.
func (r *Reader) referrers(ctx context.Context, top *manifest, outline *adminv1.Outline) (out []*adminv1.Referrer, more bool) {
	queue, listed := []subject{{digest: top.digest, dst: &out}}, map[meta.Digest]bool{top.digest: true}
	for _, p := range outline.GetPlatforms() {
		d, err := meta.ParseDigest(p.GetDigest())
		if err == nil && !slices.ContainsFunc(queue, func(s subject) bool { return s.digest == d }) {
			queue = append(queue, subject{digest: d, platform: cmp.Or(p.GetName(), p.GetDigest()), dst: &out})
		}
	}
	attestations := r.attestations(ctx, top)
	for ; len(queue) > 0; queue = queue[1:] {
		s := queue[0]
		for _, a := range append(r.attachments(s.digest), attestations[s.digest.String()]...) {
			m := r.manifest(ctx, a.digest)
			if m == nil || listed[a.digest] {
				continue
			}
			if len(listed) > maxReferrers || s.depth == maxDepth {
				return out, true
			}
			pushed := m.row.GetPushed()
			node := &adminv1.Referrer{
				Digest:       a.digest.String(),
				Kind:         m.referrerKind(a.tag),
				ArtifactType: m.artifactType(),
				Size:         tree{manifests: []*manifest{m}}.size(),
				Pushed:       timestamp(pushed.GetWallTime()),
				PushedBy:     pushed.GetActor(),
				Tag:          a.tag,
				Platform:     s.platform,
			}
			listed[a.digest], *s.dst = true, append(*s.dst, node)
			queue = append(queue, subject{digest: a.digest, depth: s.depth + 1, dst: &node.Referrers})
		}
	}
	return out, false
}

// attachments returns the referrers of a manifest, possibly with duplicates. cosign's tags come first and signatures
// next, so that daily attestations cannot push them out of a truncated list.
func (r *Reader) attachments(manifestDigest meta.Digest) (out []attachment) {
	for _, suffix := range []string{".sig", ".sbom", ".att"} {
		tag := strings.Replace(manifestDigest.String(), ":", "-", 1) + suffix
		if row, err := r.view.Tag(r.repository, tag); r.found(err) {
			out = append(out, attachment{meta.Digest(row.GetDigest()), tag})
		}
	}
	signatures, err := r.view.Signatures(r.repository, manifestDigest)
	r.found(err)
	for _, d := range signatures {
		out = append(out, attachment{digest: d})
	}
	rows, err := r.view.ReferrerSummaries(r.repository, manifestDigest, "", maxReferrers+1)
	r.found(err)
	for _, row := range rows {
		out = append(out, attachment{digest: row.Digest})
	}
	return out
}

// attestations returns the BuildKit attestations in top and its parent indexes, by the digest of the attested platform.
func (r *Reader) attestations(ctx context.Context, top *manifest) map[string][]attachment {
	parents, err := r.Indexes(top.digest)
	r.found(err)
	out := map[string][]attachment{}
	for _, d := range append(parents, top.digest) {
		if index := r.manifest(ctx, d); index != nil {
			for _, entry := range index.body.Manifests[:min(len(index.body.Manifests), maxItems)] {
				out[entry.attestedDigest()] = append(out[entry.attestedDigest()], attachment{digest: entry.digest()})
			}
		}
	}
	return out
}

// referrerKind classifies a referrer as "signature", "sbom", "attestation" or "other", based on its tag, media types and
// predicate types.
func (m *manifest) referrerKind(tag string) string {
	const signing = "https://sigstore.dev/cosign/sign/v1"
	predicate := annotations[knownAnnotations](m).Bundled
	types := []string{m.row.GetArtifactType(), predicate}
	for _, layer := range m.layers() {
		types = append(types, layer.MediaType, layer.Annotations.Built, layer.Annotations.Attested)
	}
	typeContains := func(words ...string) bool {
		return slices.ContainsFunc(types, func(t string) bool {
			return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(strings.ToLower(t), word) })
		})
	}
	switch {
	case strings.HasSuffix(tag, ".sig"), meta.IsSignatureType(m.row.GetArtifactType()) && (predicate == "" || predicate == signing):
		return "signature"
	case strings.HasSuffix(tag, ".sbom"), typeContains("spdx", "cyclonedx", "syft", "sbom") && !typeContains("vex"):
		return "sbom"
	case strings.HasSuffix(tag, ".att"), predicate != "", typeContains("in-toto", "dsse", "vex"):
		return "attestation"
	}
	return "other"
}
