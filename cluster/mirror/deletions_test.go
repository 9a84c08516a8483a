package mirror_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
)

func TestMirrorUpdateDoesNotReplicateSkippedDeletions(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.pushMany("team/app", "v", 2)
		w.create("team/dr", pushRule("team/**", "far:", withDeletions))
		waitForMirrors()
		w.update("team/dr", exceptTags("v0"))
		waitForMirrors()
		w.remove("team/app", "v0")
		waitForMirrors()
		w.update("team/dr", exceptTags())
		w.wantRemoteTags("team/app", "v0 v1")
	})
}

func TestMirrorReplicatesDeletionsByPatternAndOfAbandonedRepositories(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.pushMany("team/app", "v", 2)
		w.pushMany("team/old", "v", 5)
		w.create("dr", pushRule("**", "far:", withDeletions))
		waitForMirrors()
		const user = `envelope {actor {name: "root" method: "socket"}}`
		run := w.do(user + `begin_run {repositories: "**" once: true}`)
		w.must(w.View(t.Context(), meta.Read{}, func(v *meta.View) error {
			row, err := v.Tag("team/app", "v0")
			w.do(user+`expire_tags {run: %d repository: "team/app" judged: %[1]d tags {tag: "v0" digest: %+q revision: %d}}`,
				run, row.GetDigest(), row.GetRevision())
			return err
		}))
		w.wantRemoteTags("team/app", "v1")

		w.do(user + `delete_repository {repository: "team/old" limit: 1 patience: 1}`)
		waitForMirrors()
		w.do(`envelope {actor {name: "system:tidy" method: "system"}} tidy {}`)
		w.wantRemoteTags("team/old", "")
	})
}

func TestMirrorRunKeepsPendingDeletionOfListedTag(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.pushMany("team/app", "v", 80)
		w.create("dr", pushRule("**", "far:", withDeletions))
		waitForMirrors()
		clearFault := w.remote.Fail(http.MethodDelete, "", 0, remotetest.Status(http.StatusForbidden))
		w.remote.Fail(http.MethodHead, "/manifests/v0", 1, remotetest.Slow(5*time.Second))
		w.startRun("dr")
		time.Sleep(3 * time.Second)
		w.remove("team/app", "v9") // the last of the list
		waitForMirrors()
		clearFault()
		time.Sleep(5 * time.Minute)
		w.wantEqual(w.remote.Tag("team/app", "v9"), "")
	})
}
