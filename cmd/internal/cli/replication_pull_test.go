package cli

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/push"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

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
