package meta

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/pontoon-registry/pontoon/meta/retention"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// setOrigin fills in the fields by which retention orders a tag. cached says that a pull-through cache fetched the tag, at a
// time that says nothing about its push.
func setOrigin(t *retention.Tag, row *metav1.Tag, cached bool) {
	p := PushTimeOf(row)
	t.Origin, t.Alternative = p.GetTime(), p.GetAlternative()
	t.Undated = cached || p.GetBasis() == metav1.PushBasis_PUSH_BASIS_UNKNOWN
	t.Unverified = p.GetBasis() == metav1.PushBasis_PUSH_BASIS_UNVERIFIED
	t.Copied = strings.HasPrefix(row.GetProvenance().GetSource(), ImportSourcePrefix)
	if row.GetRestored() { // it counts as pushed at the restore
		t.Origin, t.Alternative = max(t.Origin, t.Alternative), 0
	}
	t.Date = t.Origin
}

// localPush is a tag that was pushed to this cluster before version 10, with the log index at which it got its digest.
type localPush struct {
	*retention.Tag
	index uint64
}

// followLog adjusts the push times of such tags to the order of the log, because the wall clock may have been set back.
func followLog(pushes []localPush) {
	slices.SortFunc(pushes, func(a, b localPush) int { return cmp.Compare(b.index, a.index) })
	for i := 1; i < len(pushes); i++ {
		if later := pushes[i-1]; later.index == pushes[i].index {
			pushes[i].Origin = later.Origin
		} else {
			pushes[i].Origin = min(pushes[i].Origin, later.Origin-1)
		}
	}
}

// addTypes fills in the artifact type of each tag.
func (s *throttledScan) addTypes(tags []*retention.Tag) {
	types := map[string]string{}
	s.each(rangeManifest, func(key, value []byte) {
		artifactType := string(s.r.artifactType(key, value))
		if artifactType != "" && !IsImageType(artifactType) {
			types[string(key)] = artifactType
		}
	})
	for _, t := range tags {
		t.Type = types[t.Image]
	}
}

// artifactType returns that field of an encoded metav1.Manifest, without decoding its annotations and digests.
func (r *rows) artifactType(key, value []byte) (artifactType []byte) {
	const artifactTypeField = 6
	for len(value) > 0 {
		number, _, size := protowire.ConsumeField(value)
		if size < 0 {
			r.decode(key, value, &metav1.Manifest{}) // reports the error
			return nil
		}
		if number == artifactTypeField {
			artifactType, _ = protowire.ConsumeBytes(value[1:])
		}
		value = value[size:]
	}
	return artifactType
}

// IsImageType reports whether an artifact type, or the media type of a configuration, is that of an OCI or Docker
// container image.
func IsImageType(mediaType string) bool {
	return strings.HasPrefix(mediaType, "application/vnd.oci.image.") || mediaType == "application/vnd.docker.container.image.v1+json"
}
