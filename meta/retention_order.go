package meta

import (
	"cmp"
	"slices"
	"strings"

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
	types, row := make(map[string]string, len(tags)), &metav1.Manifest{}
	for _, t := range tags {
		types[t.Image] = ""
	}
	s.each(rangeManifest, func(key, value []byte) {
		if _, tagged := types[string(key)]; tagged && s.r.decode(key, value, row) && !IsImageType(row.GetArtifactType()) {
			types[string(key)] = row.GetArtifactType()
		}
	})
	for _, t := range tags {
		t.Type = types[t.Image]
	}
}

// IsImageType reports whether an artifact type, or the media type of a configuration, is that of an OCI or Docker
// container image.
func IsImageType(mediaType string) bool {
	return strings.HasPrefix(mediaType, "application/vnd.oci.image.") || mediaType == "application/vnd.docker.container.image.v1+json"
}
