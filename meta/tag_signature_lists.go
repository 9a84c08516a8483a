package meta

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/unicode15"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// IsSignatureList reports whether a tag is cosign's .sig or .att. Its manifest is a set, with a layer for each signature or attestation.
func IsSignatureList(tag string) bool {
	return SubjectOfTag(tag) != "" && (strings.HasSuffix(tag, ".sig") || strings.HasSuffix(tag, ".att"))
}

// signatureList is the decoded manifest of such a tag. hashes identifies each of the layers.
type signatureList struct {
	fields jsonObject
	layers []json.RawMessage
	hashes [][]byte
}

// parseSignatureList returns the zero value if a manifest has no list of layers, or is ambiguous: Go clients read "Layers" as "layers".
func parseSignatureList(body []byte) (l signatureList) {
	if UnmarshalManifest(body, &l.fields) != nil || json.Unmarshal(l.fields["layers"], &l.layers) != nil {
		return signatureList{}
	}
	for name := range l.fields {
		if strings.EqualFold(name, "manifests") || (name != "layers" && strings.EqualFold(name, "layers")) {
			return signatureList{}
		}
	}
	for _, layer := range l.layers {
		l.hashes = append(l.hashes, hashDescriptor(layer))
	}
	return l
}

// hashDescriptor identifies a descriptor, including the annotations, in which cosign stores the signature. It ignores the spacing and
// escaping that a merge changes. It also ignores the order of keys, unless the descriptor is too large to decode.
func hashDescriptor(descriptor json.RawMessage) []byte {
	encoded, _ := json.Marshal(descriptor) // it was decoded, so it is valid
	var fields jsonObject
	var annotations map[string]string
	if len(encoded) <= MaxInlineBody && json.Unmarshal(encoded, &fields) == nil {
		if json.Unmarshal(fields["annotations"], &annotations) == nil {
			delete(fields, "annotations")
		}
		encoded = []byte(unicode15.Escape(fmt.Sprintf("%q %q", fields, annotations))) // fmt sorts map keys
	}
	sum := sha256.Sum256(encoded)
	return sum[:]
}

// missingHashes returns the indexes of the hashes in wanted that present lacks.
func missingHashes(present, wanted [][]byte) (missing []int) {
	has := map[string]bool{}
	for _, hash := range present {
		has[string(hash)] = true
	}
	for i, hash := range wanted {
		if !has[string(hash)] {
			missing = append(missing, i)
		}
	}
	return missing
}

// withoutHashes returns the hashes in all that are not in removed.
func withoutHashes(all, removed [][]byte) (rest [][]byte) {
	for _, i := range missingHashes(removed, all) {
		rest = append(rest, all[i])
	}
	return rest
}

// SignatureHashes returns PutManifest.signature_hashes for a large manifest that is pushed with the given tags.
func (v *View) SignatureHashes(tags []string, body []byte) [][]byte {
	if v.system.GetVersion() < version12 || !slices.ContainsFunc(tags, IsSignatureList) {
		return nil
	}
	return parseSignatureList(body).hashes
}

// hasSignatures reports whether the list whole has every entry of part. Unlike listsAll, it also compares large manifests.
func hasSignatures(whole, part *metav1.HeldManifest) bool {
	hashes := func(m *metav1.HeldManifest) [][]byte {
		return append(parseSignatureList(m.GetBody()).hashes, m.GetManifest().GetSignatureHashes()...)
	}
	wanted := hashes(part)
	return len(wanted) > 0 && len(missingHashes(hashes(whole), wanted)) == 0
}

// HasSignatures reports whether the signature list whole has every entry of part. Either may be in the trash.
func (h History) HasSignatures(l Life, whole, part Digest) bool {
	read := func(d Digest) *metav1.HeldManifest {
		if row := h.live(l, d); row != nil {
			return h.v.packManifest(l.Repository, d, row)
		}
		return h.v.held(l, d)
	}
	return hasSignatures(read(whole), read(part))
}

// SignatureUnion is the union of a target's and a source's signature list.
type SignatureUnion struct {
	// InTarget and InSource report whether that list already has every entry.
	InTarget, InSource bool
	// Manifest is the target's manifest with the source's other entries appended. It references the new blob Config.
	Manifest, Config     []byte
	Digest, ConfigDigest Digest
}

// MergeSignatures merges the valid manifests of two signature lists. It returns KIND_CONFLICT if either is not a list.
func MergeSignatures(target, source []byte) (u SignatureUnion, err error) {
	to, from := parseSignatureList(target), parseSignatureList(source)
	if to.fields == nil || from.fields == nil {
		return u, conflict(metav1.Noun_NOUN_TAG, "one of the two manifests is not a list of signatures")
	}
	added := missingHashes(to.hashes, from.hashes)
	u.InTarget, u.InSource = len(added) == 0, len(missingHashes(from.hashes, to.hashes)) == 0
	for _, i := range added {
		to.layers = append(to.layers, from.layers[i])
	}
	// Cosign adds to a list only if its config has a diff ID for each layer.
	var diffIDs []string
	for _, layer := range to.layers {
		diffIDs = append(diffIDs, rawField(layer, "digest"))
	}
	u.Config = fmt.Appendf(nil, `{"architecture":"","os":"","rootfs":{"type":"layers","diff_ids":[%s]}}`, strings.Join(diffIDs, ","))
	u.ConfigDigest = digestOfContent(u.Config)
	to.fields["config"] = fmt.Appendf(nil, `{"mediaType":%s,"size":%d,"digest":%q}`,
		rawField(to.fields["config"], "mediaType"), len(u.Config), u.ConfigDigest.String())
	if to.fields["layers"], err = json.Marshal(to.layers); err != nil {
		return u, err
	}
	u.Manifest, err = json.Marshal(to.fields)
	u.Digest = digestOfContent(u.Manifest)
	return u, err
}

// rawField returns the JSON of a descriptor's field.
func rawField(descriptor []byte, name string) string {
	fields := jsonObject{name: []byte(`""`)}
	_ = json.Unmarshal(descriptor, &fields) // the push validates the merged manifest
	return string(fields[name])
}

func digestOfContent(content []byte) Digest {
	d, _ := ParseDigest(fmt.Sprintf("sha256:%x", sha256.Sum256(content))) // always valid
	return d
}
