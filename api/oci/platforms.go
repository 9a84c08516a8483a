package oci

import (
	"encoding/json"
	"slices"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Platform is what an image runs on, by the words of indexes.
type Platform struct{ Architecture, OS string }

// platforms refuses an index of which Config.Platforms are absent. All others the ledger lets be absent, and what is here now may be
// deleted at any time: this is a question to who pushes, no promise to who pulls.
func (m pushedManifest) platforms() error {
	needed, err := m.needed()
	if err != nil || len(needed) == 0 {
		return err
	}
	var missing []string
	err = m.view(false, func(v *meta.View) error {
		for _, d := range needed {
			if _, err := v.Manifest(m.name, d); meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
				missing = append(missing, d.String())
			} else if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil || len(missing) == 0 {
		return err
	}
	refusal := unknown(metav1.Noun_NOUN_MANIFEST, "manifest: %d manifests of required platforms are not in repository %s; push them first", len(missing), m.name)
	refusal.Names = missing
	return refusal
}

// needed are the manifests of an index whose platform must be there.
func (m pushedManifest) needed() (digests []meta.Digest, err error) {
	if len(m.Platforms) == 0 || len(m.Children) == 0 {
		return nil, nil
	}
	var index ocispec.Index
	if err := json.Unmarshal(m.Body, &index); err != nil {
		return nil, invalid(metav1.Noun_NOUN_MANIFEST, "manifest: %v", err)
	}
	for _, one := range index.Manifests {
		if p := one.Platform; p == nil || !slices.Contains(m.Platforms, Platform{p.Architecture, p.OS}) {
			continue
		}
		d, err := meta.ParseDigest(one.Digest.String())
		if err != nil {
			return nil, err
		}
		digests = append(digests, d)
	}
	return digests, nil
}
