package mirror_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestScheduledPullMirrorComparesByHEADAndDeletesNothing(t *testing.T) {
	for _, o := range []remotetest.Options{{PageSize: 2}, {NoReferrers: true}} {
		withMirrorRig(t, o, func(w *mirrorRig) {
			first := w.remote.AddImage("library/a", "1", []byte("base"), []byte("a"))
			w.remote.AddImage("library/b", "1", []byte("base"), []byte("b"))
			w.remote.AddImage("library/b", "edge", []byte("edge"))
			w.remote.AddImage("private/c", "1", []byte("c"))
			w.create("team/in", pullRule("far:library/**", "team/up/**", exceptTags("edge"), schedule("@hourly")))
			waitForMirrors()
			w.wantEqual(w.tag("team/up/a", "1"), first.Digest)
			w.wantEqual(w.tag("team/up/b", "edge"), "")
			w.wantEqual(w.remote.Count("", "private"), 0)
			w.wantEqual(w.remote.Count("GET", first.Layers[0].Digest.String()), 1)

			fetched := w.remote.Count("GET", "/manifests/sha256:") + w.remote.Count("GET", "/manifests/1")
			time.Sleep(time.Hour)
			run := w.status("team/in").GetLastRun()
			w.wantEqual(run.GetReason(), "schedule")
			w.wantEqual(run.GetCount(), &metav1.MirrorCount{Same: 2})
			w.wantEqual(w.remote.Count("GET", "/manifests/sha256:")+w.remote.Count("GET", "/manifests/1"), fetched)

			referrer := w.remote.AddReferrer("library/a", first.Descriptor, "application/x", []byte("late"))
			time.Sleep(time.Hour)
			w.wantEqual(w.tag("team/up/a", referrer.Digest.String()), referrer.Digest)
			signature := w.remote.AddImage("library/a", signatureTag(first), []byte("signature"))
			w.remote.Remove("library/b", "1")
			time.Sleep(time.Hour)
			w.wantEqual(w.tag("team/up/a", signatureTag(first)), signature.Digest)
			w.wantEqual(w.wantVerified("team/in", "team/up/b 1 extra").GetSame(), 1)
		})
	}
}

func TestPullMirrorSourceErrorsFailOnlyAffectedTags(t *testing.T) {
	withMirrorRig(t, remotetest.Options{PullLimit: 3}, func(w *mirrorRig) {
		corrupt, half := w.remote.AddImage("app", "a-liar", []byte("lies")), w.remote.AddImage("app", "half", []byte("half of it"))
		child := w.remote.AddImage("app", "", []byte("child"))
		w.remote.AddIndex("app", "hollow", child.Descriptor)
		w.remote.Remove("app", child.Digest.String())
		good := w.remote.AddImage("app", "z-good", []byte("good"))
		clearFault := w.remote.Fail("GET", corrupt.Layers[0].Digest.String(), 0, remotetest.Lie())
		w.remote.Fail("GET", half.Layers[0].Digest.String(), 1, remotetest.Half())
		w.create("team/in", pullRule("far:app", "team/app"))
		w.startRun("team/in")
		time.Sleep(150 * time.Second) // a copy that has begun waits two minutes for the limit
		w.wantState("team/in", "failing", "too many requests")
		for range 12 {
			w.remote.Refill()
			time.Sleep(5 * time.Minute)
		}
		w.wantEqual(w.tag("team/app", "z-good"), good.Digest)
		w.wantEqual(w.tag("team/app", "half"), half.Digest)
		w.wantEqual(w.tag("team/app", "a-liar")+w.tag("team/app", "hollow"), "")
		w.wantSetbacks("team/in", "corrupt", "incomplete at the source")
		clearFault()
	})
}

func TestPullMirrorObeysProtectionsFreezesAndQuotas(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		ours := w.push("team/app:v1", "ours")
		w.do(`apply_policy {revision: 1 sections: "protect" policy {protections {name: "releases" repositories: "team/**" tags: "v*" move: "user:ann"}}}`)
		w.do(`set_freeze {repositories: "team/cold" reason: "audit" ttl: %d}`, time.Hour)
		theirs := w.remote.AddImage("team/app", "v1", []byte("theirs"))
		cold := w.remote.AddImage("team/cold", "v1", []byte("cold"))
		w.remote.AddImage("team/app", "v2", []byte("new"))
		w.as = "ann"
		w.create("team/in", pullRule("team/far:", "team/**", overwriteAlways))
		result := w.runWithFailures("team/in")
		w.wantEqual(result.GetLastRun().GetCount().GetCopied(), 1)
		w.wantEqual(result.GetFailed(), 2)
		w.wantSetbacks("team/in", "protected by rule releases", "frozen")
		w.wantEqual(w.tag("team/app", "v1"), ours.Digest)
		w.wantEqual(w.remote.Count("GET", theirs.Digest.String())+w.remote.Count("GET", cold.Digest.String()), 0)

		w.do(`set_quota {project: "team" quota {bytes: 10000}}`)
		w.remote.AddImage("team/app", "large", []byte(strings.Repeat("x", 20000)))
		w.runWithFailures("team/in")
		w.wantSetbacks("team/in", "quota")
		w.wantEqual(w.tag("team/app", "large"), "")
		w.do(`set_freeze {repositories: "team/cold"}`)
		time.Sleep(20 * time.Minute)
		w.wantEqual(w.tag("team/cold", "v1"), cold.Digest)
	})
}

func TestPullMirrorReportsARepositoryThatTheCatalogHides(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.remote.AddImage("a", "v1")
		w.remote.AddImage("b", "v1")
		w.push("team/own:v1", "own")
		w.create("team/in", pullRule("far:**", "team/**"))
		w.run("team/in")
		w.remote.Fail("", "_catalog", 0, func(rw http.ResponseWriter, _ *http.Request, _ http.Handler) {
			fmt.Fprint(rw, `{"repositories":["a"]}`)
		})
		allow := w.remote.Fail("", "/v2/b/", 0, remotetest.Status(403))
		w.wantDifferent("team/in", "team/b", "unknown")
		w.runWithFailures("team/in")
		w.wantContains(w.advice(), "failed tags (1)")
		allow()
		w.remote.Fail("", "/v2/b/", 0, remotetest.Status(404))
		w.run("team/in")
		w.wantEqual(w.tag("team/b", "v1") != "", true)
		w.wantVerified("team/in")
	})
}

// The alias of a renamed repository serves pulls, and is not in the catalog.
func TestPullMirrorCopiesOnlyWhatTheCatalogLists(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.remote.AddImage("a", "v1")
		w.remote.AddImage("b", "v1")
		w.create("team/in", pullRule("far:**", "team/**"))
		w.run("team/in")
		w.remote.Fail("", "_catalog", 0, func(rw http.ResponseWriter, _ *http.Request, _ http.Handler) {
			fmt.Fprint(rw, `{"repositories":["a"]}`)
		})
		w.remote.AddImage("b", "v2")
		w.wantVerified("team/in", "team/b", "extra")
		w.run("team/in")
		w.wantEqual(w.tag("team/b", "v2"), "")
		w.wantEqual(w.tag("team/b", "v1") != "", true)
	})
}
