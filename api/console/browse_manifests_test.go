package console

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestASelfTagDoesNotChangeAManifestsKind(t *testing.T) {
	own, other := strings.Repeat("a", 64), strings.Repeat("b", 64)
	for tag, want := range map[string]string{
		"v1":                       "look.kind.index",
		"sha256-" + other:          "look.kind.other",
		"sha256-" + other + ".sig": "look.referrer.signature",
	} {
		m := &adminv1.Manifest{Digest: "sha256:" + own, MediaType: meta.MediaTypeDockerList, Tags: []string{"sha256-" + own, tag}}
		if got := (manifestsPage{}).KindKey(m); got != want {
			t.Errorf("with the tag %s: got %q, want %q", tag, got, want)
		}
	}
}
