package mirror_test

import (
	"context"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/cluster/transfer"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/metatest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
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
		"not from Harbor":  {"", withEvents, 1},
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

func TestSBOMTagImportedInPlaceRevertsNoTarget(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		tag := remote.FallbackTag(w.push("team/app:v1", "image").Digest) + ".sbom"
		old := metatest.Digest(w.publish(w.image("old"), "team/app", "").Digest)
		w.do(`adopt_store {name: "old"}`)
		w.do(`adopt_content {store: "old" repository: "team/app" tags {name: %q now {digest: %q harbor: "far"}}}`, tag, old.Bytes())
		newer := w.remote.AddImage("team/app", tag, []byte("newer"))
		w.create("out", pushRule("**", "far:", overwriteAlways, withoutEvents))
		w.run("out")
		w.wantEqual(w.remote.Tag("team/app", tag), newer.Digest)
	})
}

func TestCopiedTagsRevertNoTargetOfALaterRule(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		importer := transfer.New(transfer.Config{
			Source: transfer.Remote(w.clientOf(w.builder)), Target: transfer.Remote(transfer.ForJob(w.registry, meta.JobImport)),
			PushTime: func(context.Context, transfer.Image, transfer.Manifest) (*metav1.PushTime, error) {
				return &metav1.PushTime{Basis: metav1.PushBasis_PUSH_BASIS_UNKNOWN}, nil
			},
		})
		copyAsStable := func(im remotetest.Image) {
			_, err := importer.Copy(w.t.Context(),
				transfer.Image{From: "studio", To: "team/app", Digest: metatest.Digest(im.Digest), Tag: "stable", Overwrite: true})
			w.must(err)
		}
		old := w.image("old")
		sbom := remote.FallbackTag(old.Digest) + ".sbom"
		w.builder.AddImage("studio", sbom, []byte("old SBOM"))
		copyAsStable(old)
		w.publish(old, "team/app", "v1")
		newer, newerSBOM := w.remote.AddImage("team/app", "stable", []byte("newer")), w.remote.AddImage("team/app", sbom, []byte("newer SBOM"))
		w.create("out", pushRule("**", "far:", overwriteAlways, withEvents))
		w.wantEqual(w.run("out").GetKept(), 1)
		w.wantEqual(w.remote.Tag("team/app", "stable"), newer.Digest)
		w.wantEqual(w.remote.Tag("team/app", sbom), newerSBOM.Digest)

		later := w.image("later")
		copyAsStable(later)
		w.run("out")
		w.wantEqual(w.remote.Tag("team/app", "stable"), later.Digest)
	})
}

func TestARunKeepsALatePushToHarbor(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		old := metatest.Digest(w.push("team/app:v1", "old").Digest)
		w.do(`adopt_store {name: "old"}`)
		w.do(`adopt_content {store: "old" repository: "team/app" tags {name: "prod" now {digest: %q harbor: "far"}}}`, old.Bytes())
		w.create("out", pushRule("**", "far:", overwriteAlways, withEvents))
		for _, push := range [][2]string{{"prod", "first"}, {"prod", "second"}, {"new", "third"}} {
			tag, layer := push[0], push[1]
			pushed := w.push("team/app:"+tag, layer)
			waitForMirrors()
			w.wantEqual(w.remote.Tag("team/app", tag), pushed.Digest)
			late := w.remote.AddImage("team/app", tag, []byte("after "+layer))
			w.run("out")
			w.wantEqual(w.remote.Tag("team/app", tag), late.Digest)
		}
	})
}

func TestARunKeepsARevertInHarbor(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		old := w.push("team/app:v1", "old")
		w.do(`adopt_store {name: "old"}`)
		tags := []string{"before", "after", "excluded"}
		revert := func() {
			for _, tag := range tags {
				w.wantEqual(w.remote.AddImage("team/app", tag, []byte("old")).Digest, old.Digest)
			}
		}
		for _, tag := range tags {
			w.do(`adopt_content {store: "old" repository: "team/app" tags {name: %q now {digest: %q harbor: "far"}}}`,
				tag, metatest.Digest(old.Digest).Bytes())
		}
		revert()
		w.push("team/app:before", "first")
		w.create("out", pushRule("**", "far:", exceptTags("excluded")))
		waitForMirrors()
		w.push("team/app:excluded", "second")
		w.push("team/app:after", "third")
		waitForMirrors()
		w.update("out", exceptTags())
		waitForMirrors()
		w.wantEqual(w.wantDifferent("out", "excluded").GetDifferent(), 1)
		w.wantState("out", "active", "differ in Harbor")
		w.wantContains(w.advice(), "pontoon replication verify out")

		w.push("team/app:excluded", "fourth")
		waitForMirrors()
		w.run("out")
		w.wantVerified("out")
		w.wantEqual(w.advice(), "")

		revert()
		w.wantEqual(w.run("out").GetKept(), len(tags))
		w.wantEqual(w.wantDifferent("out").GetDifferences()[0].GetNewer(), "")
	})
}
