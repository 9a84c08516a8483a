package cli

import (
	"net/http"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
)

func TestMirrorUpdateKeepsQueuedEventsAndCatchesUp(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		for _, reference := range []string{"team/app:v1", "team/app:v2", "team/app:dev", "team/web:v1"} {
			w.push(reference, reference)
		}
		w.wantOutput("create team/dr team/app far: --tag v* --delete --requests 50")
		w.wantRemoteTags("team/app", "v1 v2")
		w.wantOutput("pause team/dr")
		w.remove("team/app", "v1") // only the event can replicate this
		w.wantOutput("update team/dr --bandwidth 1MiB/s --schedule @daily", "still paused")
		w.wantOutput("resume team/dr")
		w.wantRemoteTags("team/app", "v2")
		w.wantOutput("status team/dr", "YES", "v*", "@daily", "50 per second", "bandwidth", "updated", "(first)")

		w.wantOutput("update team/dr --tag= --source team/** --bandwidth 0 --schedule=", "team/** to far:team/**", "compares all tags")
		w.wantRemoteTags("team/app", "dev v2")
		w.wantRemoteTags("team/web", "v1")
		rule := w.status("team/dr").GetRule()
		w.wantEqual([]any{rule.GetBytesPerSecond(), rule.GetSchedule() == "", rule.GetRequestsPerSecond()}, "[0 true 50]")

		w.wantOutput("update team/dr --target team/far:new/**")
		w.push("team/app:v3", "3")
		w.wantRemoteTags("new/app", "dev v2 v3")
		w.do(`remove_remote {name: "far"}`)
		if _, err := w.try(`remove_remote {name: "team/far"}`); err == nil {
			t.Error("the new remote of a mirror was removed")
		}
	})
}

func TestMirrorUpdateSetsAndClearsOptions(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.wantOutput("create dr ** far: --bandwidth 16KiB/s")
		w.wantOutput("update dr --no-events --except-tag v0")
		rule := w.status("dr").GetRule()
		w.wantEqual([]any{rule.GetEvents(), rule.GetExceptTags()}, "[false [v0]]")
		w.wantOutput("update dr --no-events=false --except-tag=")
		rule = w.status("dr").GetRule()
		w.wantEqual([]any{rule.GetEvents(), rule.GetExceptTags(), rule.GetBytesPerSecond()}, "[true [] 16384]")
	})
}

func TestMirrorUpdateRestartsARunAndDropsExcludedFailures(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.push("team/app:bad", "1")
		w.pushMany("team/app", "v", 100)
		w.remote.Fail(http.MethodPut, "/manifests/bad", 0, remotetest.Status(http.StatusBadRequest))
		w.remote.Fail(http.MethodPut, "/v2/team/app/manifests/v", 0, remotetest.Slow(4*time.Second))
		w.wantOutput("create dr ** far:")
		time.Sleep(time.Minute)
		w.wantEqual(w.status("dr").GetFailed(), 1)
		w.wantOutput("update dr --target far:new/** --except-tag bad")
		waitForMirrors()
		w.wantEqual(len(w.remote.Tags("new/team/app")), 100)
		w.wantEqual(w.advice(), "")
	})
}

func TestMirrorReplicatesOnlyDeletionsAfterTheUpdateThatEnablesThem(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.pushMany("team/app", "v", 3)
		w.wantOutput("create dr ** far:")
		waitForMirrors()
		w.remove("team/app", "v0")
		waitForMirrors()
		w.wantOutput("update dr --delete")
		w.remove("team/app", "v1")
		w.wantRemoteTags("team/app", "v0 v2")
	})
}

func TestMirrorUpdateIsValidatedAndAuthorizedLikeCreate(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.wantOutput("create team/shared team/** far:")
		w.wantOutput("create team/own team/** team/far: --delete")
		w.wantOutput("create all ** far:")
		w.wantFailure("update team/own --source hr/** --target far:", "cannot move to hr/**")
		w.as = "ann"
		for line, words := range map[string]string{
			"all --tag v*":                                "not found in your projects",
			"team/shared --target far:other/**":           "only a registry-wide admin can change",
			"team/own --target far:":                      "only an admin of ** can push",
			"team/own --source **":                        "may not",
			"team/own --source team/far: --target team/a": "between push and pull",
			"team/own --no-events":                        "replicated only from events",
			"team/own --schedule soon":                    "schedule: ",
			"team/own --tag v1:":                          "matches nothing",
			"team/own --target=":                          "--target is empty",
		} {
			w.wantFailure("update "+line, words)
		}
		stale := w.status("team/own").GetRuleRevision()
		w.wantOutput("update team/own --tag v*")
		_, err := w.try(`update_mirror {name: "team/own" rule_revision: %d rule {repositories: "team/**" remote: "far" remote_repositories: "team/**"}}`, stale)
		w.wantEqual(meta.KindOf(err), "KIND_CONFLICT")

		w.as = "root"
		w.do(`disable_subject {subject: "user:ann" disabled: true}`)
		w.wantOutput("status team/own", "stopped")
		w.wantOutput("update team/own")
		w.wantOutput("status team/own", "active")
	})
}
