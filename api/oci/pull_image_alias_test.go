package oci

import (
	"testing"

	"github.com/pontoon-registry/pontoon/meta/policy"
)

// A preheat that a push has queued still has the old name.
func TestPullImageFollowsAnAlias(t *testing.T) {
	r := newRig(t, nil)
	d := r.putManifest("old/a", "v1", r.image("old/a", nil, []byte("layer")))
	r.startRename("old/a", "team/a")()
	image, err := r.handler.PullImage(t.Context(), policy.Identity{}, "old/a", "v1")
	if err != nil || image.Digest != d || len(image.Layers) != 1 {
		t.Errorf("got %+v, %v", image, err)
	}
}
