package anatomy

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// The tree of referrers has so many nodes and levels at most.
const maxReferrers, maxDepth = 200, 4

// subject is a manifest whose referrers are still to be listed, and where they go.
type subject struct {
	digest meta.Digest
	// platform is set for one of the index that is described.
	platform string
	depth    int
	into     *[]*adminv1.Referrer
}

// attachment is a referrer, and the tag that makes it one, if any.
type attachment struct {
	digest meta.Digest
	tag    string
}

// referrers goes level by level, so that what is left out is the farthest from the image.
func (r *Reader) referrers(ctx context.Context, top *manifest, outline *adminv1.Outline) (out []*adminv1.Referrer, more bool) {
	queue, listed := []subject{{digest: top.digest, into: &out}}, map[meta.Digest]bool{top.digest: true}
	for _, p := range outline.GetPlatforms() {
		if d, err := meta.ParseDigest(p.GetDigest()); err == nil && !slices.ContainsFunc(queue, func(s subject) bool { return s.digest == d }) {
			queue = append(queue, subject{digest: d, platform: cmp.Or(p.GetName(), p.GetDigest()), into: &out})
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
				Digest: a.digest.String(), Kind: m.purpose(a.tag), ArtifactType: m.artifactType(), Size: tree{manifests: []*manifest{m}}.size(),
				Pushed: when(pushed.GetWallTime()), PushedBy: pushed.GetActor(), Tag: a.tag, Platform: s.platform,
			}
			listed[a.digest], *s.into = true, append(*s.into, node)
			queue = append(queue, subject{digest: a.digest, depth: s.depth + 1, into: &node.Referrers})
		}
	}
	return out, false
}

// attachments has cosign's tags first and signatures next, so that a daily attestation does not push them out. One may stand twice.
func (r *Reader) attachments(of meta.Digest) (out []attachment) {
	for _, suffix := range []string{".sig", ".sbom", ".att"} {
		tag := strings.Replace(of.String(), ":", "-", 1) + suffix
		if row, err := r.v.Tag(r.repository, tag); r.ok(err) {
			out = append(out, attachment{meta.Digest(row.GetDigest()), tag})
		}
	}
	signatures, err := r.v.Signatures(r.repository, of)
	r.ok(err)
	for _, d := range signatures {
		out = append(out, attachment{digest: d})
	}
	rows, _, err := r.v.Referrers(r.repository, of, "", meta.ReferrerCursor{}, maxReferrers+1)
	r.ok(err)
	for _, row := range rows {
		out = append(out, attachment{digest: row.Digest})
	}
	return out
}

// attestations are BuildKit's in a manifest or in the indexes above it, by the digests of their platforms.
func (r *Reader) attestations(ctx context.Context, top *manifest) map[string][]attachment {
	above, err := r.Indexes(top.digest)
	r.ok(err)
	out := map[string][]attachment{}
	for _, d := range append(above, top.digest) {
		if index := r.manifest(ctx, d); index != nil {
			for _, entry := range index.body.Manifests[:min(len(index.body.Manifests), maxItems)] {
				out[entry.attests()] = append(out[entry.attests()], attachment{digest: entry.digest()})
			}
		}
	}
	return out
}

// purpose goes by types, and by the annotations that say what an attestation holds.
func (m *manifest) purpose(tag string) string {
	const signing = "https://sigstore.dev/cosign/sign/v1"
	predicate := annotations[notes](m).Bundled
	types := []string{m.row.GetArtifactType(), predicate}
	for _, layer := range m.layers() {
		types = append(types, layer.MediaType, layer.Annotations.Built, layer.Annotations.Attested)
	}
	names := func(words ...string) bool {
		return slices.ContainsFunc(types, func(t string) bool {
			return slices.ContainsFunc(words, func(word string) bool { return strings.Contains(strings.ToLower(t), word) })
		})
	}
	switch {
	case strings.HasSuffix(tag, ".sig"), meta.IsSignatureType(m.row.GetArtifactType()) && (predicate == "" || predicate == signing):
		return "signature"
	case strings.HasSuffix(tag, ".sbom"), names("spdx", "cyclonedx", "syft", "sbom") && !names("vex"):
		return "sbom"
	case strings.HasSuffix(tag, ".att"), predicate != "", names("in-toto", "dsse", "vex"):
		return "attestation"
	}
	return "other"
}
