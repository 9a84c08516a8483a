package cli

import (
	"strings"
	"testing"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

func TestDeletingASignatureWarnsOfDeniedPulls(t *testing.T) {
	hex := strings.Repeat("a", 64)
	for tag, want := range map[string]int{"v1": 0, "sha256-" + hex + ".sig": 2} {
		var out strings.Builder
		writeDeletedTag(&out, "deleted", "app", &adminv1.RemoveTagResponse{Tag: &adminv1.Tag{Name: tag}})
		writeDeletedManifest(&out, "deleted", "app", &adminv1.RemoveManifestResponse{Manifest: &adminv1.Manifest{Tags: []string{tag}}})
		if got := strings.Count(out.String(), "pontoon policy explain app@sha256:"+hex); got != want {
			t.Errorf("got %d warnings, expected %d:\n%s", got, want, out.String())
		}
	}
}
