package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestScheduledPullMirrorComparesByHEADAndDeletesNothing(t *testing.T) {
	for _, o := range []remotetest.Options{{PageSize: 2}, {NoReferrers: true}} {
		withMirrorRig(t, o, func(w *mirrorRig) {
			first := w.remote.AddImage("library/a", "1", []byte("base"), []byte("a"))
			w.remote.AddImage("library/b", "1", []byte("base"), []byte("b"))
			w.remote.AddImage("library/b", "edge", []byte("edge"))
			w.remote.AddImage("private/c", "1", []byte("c"))
			w.wantOutput("create team/in far:library/** team/up/** --except-tag edge --schedule @hourly")
			waitForMirrors()
			w.wantEqual(w.tag("team/up/a", "1"), first.Digest)
			w.wantEqual(w.tag("team/up/b", "edge"), "")
			w.wantEqual(w.remote.Count("", "private"), 0)
			w.wantEqual(w.remote.Count("GET", first.Layers[0].Digest.String()), 1)

			fetched := w.remote.Count("GET", "/manifests/sha256:") + w.remote.Count("GET", "/manifests/1")
			time.Sleep(time.Hour)
			w.wantOutput("status team/in", "(schedule): 0 copied (0 B), 2 the same")
			w.wantEqual(w.remote.Count("GET", "/manifests/sha256:")+w.remote.Count("GET", "/manifests/1"), fetched)

			referrer := w.remote.AddReferrer("library/a", first.Descriptor, "application/x", []byte("late"))
			time.Sleep(time.Hour)
			w.wantEqual(w.tag("team/up/a", referrer.Digest.String()), referrer.Digest)
			signature := w.remote.AddImage("library/a", signatureTag(first), []byte("signature"))
			w.remote.Remove("library/b", "1")
			time.Sleep(time.Hour)
			w.wantEqual(w.tag("team/up/a", signatureTag(first)), signature.Digest)
			w.wantOutput("verify team/in", "team/up/b 1 extra", "1 the same, 0 different")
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
		w.wantOutput("create team/in far:app team/app")
		w.wantOutput("run team/in --detach")
		time.Sleep(150 * time.Second) // a copy that has begun waits two minutes for the limit
		w.wantOutput("status", "failing", "too many requests")
		for range 12 {
			w.remote.Refill()
			time.Sleep(5 * time.Minute)
		}
		w.wantEqual(w.tag("team/app", "z-good"), good.Digest)
		w.wantEqual(w.tag("team/app", "half"), half.Digest)
		w.wantEqual(w.tag("team/app", "a-liar")+w.tag("team/app", "hollow"), "")
		w.wantOutput("status team/in", "corrupt", "incomplete at the source")
		clearFault()
	})
}

func TestPullMirrorReportsMissingCatalogOrRepository(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.remote.Fail("GET", "_catalog", 0, remotetest.Status(403))
		w.wantOutput("create team/all far: team/**")
		w.wantFailure("run team/all", "specify one repository instead")
		w.wantOutput("create team/one far:alpine team/alpine")
		w.wantFailure("run team/one", "1 tag failed")
		w.wantOutput("status team/one", "(tag list)", "not found")
		im := w.remote.AddImage("alpine", "3", []byte("3"))
		time.Sleep(5 * time.Minute)
		w.wantEqual(w.tag("team/alpine", "3"), im.Digest)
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
		w.wantOutput("create team/in team/far: team/** --overwrite always")
		w.wantFailure("run team/in", "1 copied", "2 tags failed")
		w.wantOutput("status team/in", "protected by rule releases", "frozen")
		w.wantEqual(w.tag("team/app", "v1"), ours.Digest)
		w.wantEqual(w.remote.Count("GET", theirs.Digest.String())+w.remote.Count("GET", cold.Digest.String()), 0)

		w.do(`set_quota {project: "team" quota {bytes: 10000}}`)
		w.remote.AddImage("team/app", "large", []byte(strings.Repeat("x", 20000)))
		w.wantFailure("run team/in")
		w.wantOutput("status team/in", "quota")
		w.wantEqual(w.tag("team/app", "large"), "")
		w.do(`set_freeze {repositories: "team/cold"}`)
		time.Sleep(20 * time.Minute)
		w.wantEqual(w.tag("team/cold", "v1"), cold.Digest)
	})
}

func TestMirrorsExcludeProxyRepositories(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.do(`set_proxy {proxy {repositories: "team/hub/**" remote: "far" allow: "**"}}`)
		w.wantFailure("create team/in far:app team/hub/app", "pull-through cache")
		w.remote.AddImage("team/hub/app", "v1", []byte("1"))
		w.remote.AddImage("team/app", "v1", []byte("2"))
		w.wantOutput("create team/in far: team/**")
		w.wantFailure("run team/in", "1 copied", "1 tag failed")
		w.wantOutput("status team/in", "does not accept pushes")

		im := w.image("fetched")
		w.wantOutput("create team/out team/** far:out/**")
		waitForMirrors()
		into := w.v2.Pusher().Into("team/hub/fetched", push.Caller{Envelope: &metav1.Envelope{Actor: meta.Fetcher()}})
		_, err := into.Manifest(w.t.Context(), "", im.MediaType, im.Body, []string{"v1"}, nil)
		w.must(err)
		waitForMirrors()
		w.wantOutput("run team/out", "1 the same")
		w.wantEqual(w.remote.Count("", "out/hub"), 0)
	})
}

func TestProjectMirrorIsConfinedToProject(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		secret := w.push("hr/app:v1", "salaries")
		w.wantOutput("create all ** far:copy/** --no-events")
		w.as = "ann"
		w.wantFailure("create hr/x hr/** team/far:", "may not")
		w.wantFailure("create x ** team/far:", "may not")
		w.wantFailure("create team/x team/** far:", "only an admin of ** can push")
		for _, line := range []string{"status all", "run all", "verify all", "pause all", "remove all --yes"} {
			w.wantFailure(line, "not found in your projects")
		}
		out, _ := w.cli("status")
		w.wantEqual(out, "")

		// The remote names a layer of another project, and does not have it.
		w.remote.AddImage("app", "v1", []byte("salaries"))
		w.remote.Remove("app", secret.Layers[0].Digest.String())
		w.wantOutput("create team/in far:app team/app")
		w.wantFailure("run team/in")
		if _, err := w.registry.StatBlob(w.t.Context(), "team/app", secret.Layers[0].Digest); err == nil {
			t.Error("the mirror has fetched a layer from another project")
		}
		for _, command := range []string{
			`mount_blob {repository: "team/app" from: "hr/app" digest: "` + escapeBytes(metaDigest(secret.Layers[0].Digest).Bytes()) + `"}`,
			`delete_tag {repository: "hr/app" tag: "v1"}`,
		} {
			if _, err := w.try(`envelope {mirror: "team/in"} %s`, command); meta.KindOf(err) != metav1.Kind_KIND_DENIED {
				t.Errorf("%s: %v", command, err)
			}
		}

		w.wantOutput("create team/out team/** team/far:out/**")
		w.as = "root"
		w.do(`disable_subject {subject: "user:ann" disabled: true}`)
		w.push("team/web:v1", "1")
		w.wantRemoteTags("out/web", "")
		w.wantOutput("status team/out", "stopped", "its creator no longer has the required permissions")
		w.do(`disable_subject {subject: "user:ann"}`)
		w.wantRemoteTags("out/web", "v1")
	})
}

func TestRecreatedRobotDoesNotInheritMirror(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		const rules = `sections: "rules" policy {rules {name: "root" who: ["user:root", "robot:ci"] role: "admin" repositories: "**"}}`
		w.do(`apply_policy {revision: 1 %s}`, rules)
		w.do(`envelope {actor {subject: "robot:ci"}} create_mirror {name: "ci" rule {repositories: "**" remote: "far" remote_repositories: "**"}}`)
		w.wantOutput("status ci", "active")
		w.do(`apply_policy {revision: 2 %s forget_robots: "ci"}`, strings.Replace(rules, `, "robot:ci"`, "", 1))
		w.do(`apply_policy {revision: 3 %s}`, rules)
		w.wantOutput("status ci", "stopped", "was removed")
	})
}

func TestStaleMirrorProgressIsRejected(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.wantOutput("create dr ** far:")
		v := w.State().View()
		made := v.Index()
		v.Close()
		waitForMirrors()
		if _, err := w.try(`advance_mirror {name: "dr" revision: %d progress {failing: 1}}`, made); meta.KindOf(err) != metav1.Kind_KIND_CONFLICT {
			t.Errorf("got %v, expected a conflict", err)
		}
	})
}
