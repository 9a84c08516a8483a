package meta

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// SubjectOfTag returns the manifest that a fallback tag belongs to, or "" for any other tag. Fallback tags are cosign's
// sha256-<hex>.sig, .att and .sbom, and the distribution spec's sha256-<hex> for referrers.
func SubjectOfTag(tag string) Digest {
	const digits = 64
	rest, ok := strings.CutPrefix(tag, "sha256-")
	if !ok || len(rest) < digits || !slices.Contains(fallbackSuffixes, rest[digits:]) {
		return ""
	}
	d, err := ParseDigest("sha256:" + rest[:digits])
	if err != nil {
		return ""
	}
	return d
}

// AttachedTo returns the digest of the image to which one of a manifest's tags attaches the manifest, or "". Unlike
// SubjectOfTag, it ignores a tag that names the manifest's own digest, which `cosign copy` adds to each image.
func AttachedTo(digest string, tags ...string) string {
	for _, tag := range tags {
		if subject := SubjectOfTag(tag).String(); subject != "" && subject != digest {
			return subject
		}
	}
	return ""
}

var fallbackSuffixes = []string{"", ".sig", ".att", ".sbom"}

// tagsOfSubject returns all possible fallback tags of a manifest.
func tagsOfSubject(d Digest) (tags []string) {
	if digits, ok := strings.CutPrefix(d.String(), "sha256:"); ok {
		for _, suffix := range fallbackSuffixes {
			tags = append(tags, "sha256-"+digits+suffix)
		}
	}
	return tags
}

// isSelfTag reports whether a tag of the manifest d is sha256-<hex of d>, which `cosign copy` adds to each image and platform.
func isSelfTag(tag string, d Digest) bool {
	return SubjectOfTag(tag) == d && !strings.Contains(tag, ".")
}

// isTagged reports whether a manifest has a tag other than its self tag.
func (r *rows) isTagged(repository string, d Digest) bool {
	return slices.ContainsFunc(r.tagsOf(repository, d, 2), func(tag string) bool { return !isSelfTag(tag, d) })
}

// TagKeeps reports whether a tag of the manifest d keeps it from cleanup. From version 12 on, an unprotected self tag is deleted with its
// image, like any fallback tag. It still prevents garbage collection, because it may be the only tag that the image was given.
func (a Access) TagKeeps(repository, tag string, d Digest) bool {
	return !isSelfTag(tag, d) || a.system.GetVersion() < version12 || deletionProtection(a.rules, repository, tag) != ""
}

// keepingTag returns a tag that keeps a manifest from cleanup, or "".
func (a Access) keepingTag(repository string, d Digest) string {
	for _, tag := range a.r.tagsOf(repository, d, 2) {
		if a.TagKeeps(repository, tag, d) {
			return tag
		}
	}
	return ""
}

// addsSignature reports whether moving a fallback tag from old to d, a manifest in the repository from, only adds
// signatures, attestations or referrers. Clients rewrite the whole list for each addition. Cosign's .sbom is not a list.
func (g Guard) addsSignature(tag string, old Digest, from string, d Digest) bool {
	r, subject := g.access.r, SubjectOfTag(tag)
	if subject == "" || strings.HasSuffix(tag, ".sbom") || g.access.system.GetVersion() < version7 {
		return false
	}
	previous, next := r.manifest(g.repository, old), r.manifest(from, d)
	if next == nil || next.GetMediaType() != previous.GetMediaType() {
		return false
	}
	if len(next.GetSignatureHashes()) > 0 && IsSignatureList(tag) {
		return hasSignatures(r.packManifest(from, d, next), r.packManifest(g.repository, old, previous))
	}
	if !r.listsAll(d, old) {
		return false
	}
	if strings.Contains(tag, ".") {
		return true
	}
	// Some builds give an ordinary image such a tag, and that image must not gain a layer or a platform.
	children, err := unpackAll(next.GetChildren())
	return err == nil && len(next.GetBlobs()) == 0 && len(children) > 0 &&
		!slices.ContainsFunc(children, func(child Digest) bool { return Digest(r.manifest(from, child).GetSubject()) != subject })
}

// listsAll reports whether whole has every layer and child of part, including their annotations, where cosign stores
// signatures. It is false if a body is stored as a blob.
func (r *rows) listsAll(whole, part Digest) bool {
	has, wanted := r.descriptors(whole), r.descriptors(part)
	for descriptor := range wanted {
		if !has[descriptor] {
			return false
		}
	}
	return wanted != nil
}

// descriptors returns the set of a manifest's layer and child descriptors. It returns nil if the body cannot be read or
// is ambiguous: Go clients read "Layers" as "layers".
func (r *rows) descriptors(d Digest) map[string]bool {
	var body metav1.ManifestBody
	var fields map[string]any
	if !r.read(digestKey(nil, rangeManifestBody, d), &body) || json.Unmarshal(body.GetBody(), &fields) != nil {
		return nil
	}
	all := map[string]bool{}
	for _, name := range []string{"layers", "manifests"} {
		for other := range fields {
			if other != name && strings.EqualFold(other, name) {
				return nil
			}
		}
		list, _ := fields[name].([]any)
		for _, descriptor := range list {
			all[fmt.Sprintf("%s %#v", name, descriptor)] = true // fmt prints maps with sorted keys
		}
	}
	return all
}
