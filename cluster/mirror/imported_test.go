package mirror_test

import (
	"testing"

	"github.com/pontoon-registry/pontoon/meta/metatest"
)

func TestTagsImportedFromHarborRevertNoTarget(t *testing.T) {
	for name, c := range map[string]struct {
		harbor  string
		trigger ruleOption
		kept    int
	}{
		"back to Harbor":   {"far", withoutEvents, 1},
		"rule for events":  {"other", withEvents, 1},
		"manual promotion": {"other", withoutEvents, 0},
		"not from Harbor":  {"", withEvents, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
				old := metatest.Digest(w.push("team/app:v1", "old").Digest)
				w.do(`adopt_store {name: "old"}`)
				for _, tag := range []string{"prod", "absent"} {
					w.do(`adopt_content {store: "old" repository: "team/app" tags {name: %q now {digest: %q harbor: %q}}}`, tag, old.Bytes(), c.harbor)
				}
				w.remote.AddImage("team/app", "prod", []byte("newer"))
				w.create("out", pushRule("**", "far:", overwriteAlways, c.trigger))
				w.wantEqual(w.run("out").GetKept(), c.kept)
				w.wantRemoteTags("team/app", "absent prod v1")

				w.push("team/app:prod", "newest")
				w.run("out")
				w.wantVerified("out")
			})
		})
	}
}
