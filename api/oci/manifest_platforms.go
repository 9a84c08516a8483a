package oci

import (
	"slices"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxMissingNames limits the manifests that an error response lists.
const maxMissingNames = 100

// Platform is an image's architecture and operating system, as spelled in an index.
type Platform struct{ Architecture, OS string }

// checkPlatforms rejects an index if a manifest for one of Config.Platforms is missing. The check applies only at push
// time: the manifests may be deleted later.
func (m pushedManifest) checkPlatforms() error {
	needed, err := m.requiredManifests()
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
	cause := unknown(metav1.Noun_NOUN_MANIFEST,
		"manifest: %d manifests of required platforms are not in repository %s; push them first", len(missing), m.name)
	cause.Names = missing[:min(len(missing), maxMissingNames)]
	return cause
}

// requiredManifests returns the index's manifests whose platform is in Config.Platforms.
func (m pushedManifest) requiredManifests() (digests []meta.Digest, err error) {
	if len(m.Platforms) == 0 || len(m.Children) == 0 {
		return nil, nil
	}
	var index ocispec.Index
	if err := meta.UnmarshalManifest(m.Body, &index); err != nil {
		return nil, invalid(metav1.Noun_NOUN_MANIFEST, "manifest: %v", err)
	}
	for _, entry := range index.Manifests {
		if p := entry.Platform; p == nil || !slices.Contains(m.Platforms, Platform{p.Architecture, p.OS}) {
			continue
		}
		d, err := meta.ParseDigest(entry.Digest.String())
		if err != nil {
			return nil, err
		}
		digests = append(digests, d)
	}
	return digests, nil
}
