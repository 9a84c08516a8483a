package cli

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
)

var plainRegistry remotetest.Options

func TestPushMirrorCopiesMatchingTagsAndThenIdles(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		for _, reference := range []string{"team/app:v1", "team/app:v1-rc", "team/app:dev", "team/deep/er:v1", "teams/app:v1", "hr/app:v1"} {
			w.push(reference, "base "+reference)
		}
		w.wantOutput("create team/dr team/** far:copy/of/** --tag v* --except-tag *-rc", "team/** to far:copy/of/**")
		w.wantRemoteTags("copy/of/app", "v1")
		large := w.builder.AddImage("studio", "", slices.Repeat([][]byte{[]byte("again")}, 600)...) // its body is a blob here
		index := w.publish(w.builder.AddIndex("studio", "", w.image("amd64").Descriptor, large.Descriptor), "team/app", "v2")
		w.push("team/app:v2-rc", "rc")
		w.push("hr/app:v2", "secret")
		w.wantRemoteTags("copy/of/app", "v1 v2")
		w.wantEqual(w.remote.Tag("copy/of/app", "v2"), index.Digest)
		w.wantEqual(w.remote.Tags("copy/of/deep/er"), "[v1]")
		w.wantEqual(w.remote.Count("", "/v2/copy/of/"), w.remote.Count("", "")-1)
		w.wantEqual(w.remote.Count("GET", "/manifests/"), 0)
		w.wantOutput("verify team/dr", "3 the same, 0 different")
		w.wantOutput("status team/dr", "active 0 0s 0", "3 copied")

		writes, requests := w.writes.Load(), w.remote.Count("", "")
		time.Sleep(10 * time.Minute)
		w.wantEqual(w.writes.Load()-writes, 0)
		w.wantEqual(w.remote.Count("", "")-requests, 0)
		puts := w.remote.Count("PUT", "")
		w.wantOutput("run team/dr", "0 copied", "3 the same")
		w.wantEqual(w.remote.Count("PUT", ""), puts)
	})
}

func TestPushMirrorCopiesLatestDigestsAfterOutage(t *testing.T) {
	for name, fault := range map[string]remotetest.Fault{
		"down": remotetest.Down(), "500": remotetest.Status(500), "page": remotetest.HTML(200), "401": remotetest.Status(401), "429": remotetest.Limit(20 * time.Second),
	} {
		t.Run(name, func(t *testing.T) {
			withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
				w.wantOutput("create dr ** far:")
				waitForMirrors()
				clearFault := w.remote.Fail("", "", 0, fault)
				first := w.push("team/app:latest", "first")
				last := w.push("team/app:latest", "last")
				w.push("team/app:v1", "v1")
				time.Sleep(10 * time.Minute)
				w.restartLeader()
				time.Sleep(10 * time.Minute)
				w.wantOutput("status", "failing 3 20m0s 0", "warning: dr: ")
				w.wantContains(w.advice(), "replication rule dr is 20m0s behind; it is failing")
				w.wantEqual(w.m.Figures().Lag, 20*time.Minute)
				if n := w.remote.Count("", ""); n > 100 {
					t.Errorf("%d requests in 20 minutes", n)
				}
				clearFault()
				w.wantRemoteTags("team/app", "latest v1")
				w.wantEqual(w.remote.Tag("team/app", "latest"), last.Digest)
				w.wantEqual(w.remote.Has("team/app", first.Layers[0].Digest), false)
				w.wantEqual(w.advice(), "")
			})
		})
	}
}

func TestMirrorRetriesFailedTagWithoutBlockingOthers(t *testing.T) {
	for _, status := range []int{400, 403, 500} {
		withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
			clearFault := w.remote.Fail("PUT", "/manifests/bad", 0, remotetest.Status(status))
			w.push("team/app:bad-before", "1")
			w.push("team/app:before", "2")
			w.wantOutput("create dr ** far:")
			waitForMirrors()
			w.push("team/app:bad", "3")
			w.push("team/app:good", "4")
			w.wantRemoteTags("team/app", "before good")
			w.wantOutput("status dr", "active 0 0s 2", "team/app bad ", fmt.Sprint(status))
			w.wantContains(w.advice(), "has failed tags (2)")
			w.wantFailure("run dr", "2 tags failed")
			w.restartLeader()
			time.Sleep(20 * time.Minute)
			if n := w.remote.Count("PUT", "/manifests/bad"); n > 30 {
				t.Errorf("%d tries", n)
			}
			clearFault()
			if status == 403 {
				w.wantOutput("run dr")
			} else {
				time.Sleep(20 * time.Minute)
			}
			w.wantRemoteTags("team/app", "bad bad-before before good")
			w.wantEqual(w.status("dr").GetFailed(), 0)
		})
	}
}

func TestMirrorRunRecoversFromFailureListOverflow(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.wantOutput("create dr ** far:")
		waitForMirrors()
		clearFault := w.remote.Fail("", "/manifests/bad", 0, remotetest.Status(400))
		w.pushMany("team/app", "bad", meta.MaxSetbacks+5)
		w.push("team/app:good", "1")
		w.wantRemoteTags("team/app", "good")
		w.wantOutput("status", "active 0 0s 1000+")
		clearFault()
		time.Sleep(time.Hour)
		w.wantEqual(len(w.remote.Tags("team/app")), meta.MaxSetbacks+6)
		w.wantOutput("status dr", "active 0 0s 0 ", "(failures)")
	})
}

func TestMirrorDeletePauseAndResume(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.push("team/app:v1", "1")
		clearFault := w.remote.Fail("", "", 0, remotetest.Hang())
		w.wantOutput("create dr ** far:")
		w.wantFailure("run dr", "is failing")
		w.wantFailure("verify dr", "unavailable")
		if _, err := w.try(`remove_remote {name: "far"}`); err == nil {
			t.Error("the remote of a mirror was removed")
		}
		w.wantOutput("remove dr --yes", "removed")
		time.Sleep(2 * time.Second)
		requests := w.remote.Count("", "")
		clearFault()
		w.wantRemoteTags("team/app", "")
		w.wantEqual(w.remote.Count("", ""), requests)

		w.wantOutput("create dr ** far: --paused")
		w.wantFailure("run dr", "replication resume dr")
		w.wantFailure("verify dr", "team/app v1 missing")
		w.wantRemoteTags("team/app", "")
		w.wantOutput("resume dr")
		w.wantRemoteTags("team/app", "v1")
		w.wantOutput("pause dr")
		w.push("team/app:v2", "2")
		w.wantRemoteTags("team/app", "v1")
		w.wantOutput("resume dr")
		w.wantRemoteTags("team/app", "v1 v2")
		w.wantOutput("remove dr --yes")
		w.do(`remove_remote {name: "far"}`)
	})
}

func TestMirrorRunsDoNotOverlapAndResumeOnNewLeader(t *testing.T) {
	const tags = 200
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.pushMany("team/app", "v", tags)
		w.remote.Fail("PUT", "/manifests/v", 0, remotetest.Slow(4*time.Second))
		w.remote.Fail("HEAD", "/manifests/v", 0, remotetest.Slow(time.Millisecond)) // so that the tags are copied in order
		w.wantOutput("create dr ** far: --schedule @hourly")
		time.Sleep(time.Minute)
		start := w.status("dr").GetRunning().GetBegun().AsTime()
		w.wantOutput("run dr --detach")
		w.wantOutput("run dr --detach")
		w.push("team/app:urgent", "1")
		time.Sleep(70 * time.Second)
		w.restartLeader()
		request := w.remote.Count("HEAD", "/manifests/v10")
		time.Sleep(10 * time.Second)
		w.wantEqual(w.status("dr").GetRunning().GetBegun().AsTime(), start)
		w.wantEqual(w.remote.Count("HEAD", "/manifests/v10"), request)
		w.wantEqual(w.remote.Tag("team/app", "urgent") != "", true)
		time.Sleep(10 * time.Minute)
		w.wantOutput("status dr", "(request): 0 copied (0 B), 201 the same")
		w.wantEqual(w.remote.Count("HEAD", "/manifests/urgent"), 2+1) // for its event before and after the copy, and in one run
		if n := w.remote.Count("PUT", "/manifests/v"); n > tags+4 {
			t.Errorf("%d tags were put", n)
		}
		time.Sleep(time.Hour)
		w.wantOutput("status dr", "(schedule)")
	})
}

func TestMirrorComparesAllTagsAfterEventsAreTrimmed(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.push("team/app:gone", "1")
		w.push("team/app:moved", "2")
		w.wantOutput("create dr ** far: --delete")
		w.wantRemoteTags("team/app", "gone moved")
		clearFault := w.remote.Fail("", "", 0, remotetest.Down())
		w.remove("team/app", "gone")
		moved := w.push("team/app:moved", "3")
		w.push("team/app:new", "4")
		w.do(`trim_events {before: 1000000 limit: 1000}`)
		waitForMirrors()
		w.wantContains(w.advice(), "events were trimmed")
		w.wantOutput("status", "failing 0+")
		clearFault()
		w.wantRemoteTags("team/app", "gone moved new")
		w.wantEqual(w.remote.Tag("team/app", "moved"), moved.Digest)
		w.wantOutput("status", "active 0 0s", "events were trimmed")
		w.wantOutput("verify dr", "team/app gone extra", "2 the same, 0 different, 1 only at the target")
	})
}

func TestMirrorOverwriteModes(t *testing.T) {
	for choice, moves := range map[string]bool{"older": true, "always": true, "never": false} {
		withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
			w.remote.AddImage("team/app", "v1", []byte("theirs"))
			ours := w.push("team/app:v1", "ours")
			w.wantOutput("create dr ** far: --no-events --overwrite "+choice, "has no schedule")
			w.wantRemoteTags("team/app", "v1")
			w.wantEqual(w.remote.Count("", ""), 0)
			w.wantOutput("run dr", map[bool]string{true: "1 copied", false: "1 not overwritten"}[moves])
			w.wantEqual(w.remote.Tag("team/app", "v1") == ours.Digest, moves)
			w.wantEqual(w.remote.Has("team/app", ours.Layers[0].Digest), moves)
		})
	}
}

func TestMirrorReplicatesOnlyUserDeletionsByTag(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.pushMany("team/app", "v", 5)
		whole := w.push("team/app:whole", "1")
		w.wantOutput("create team/with team/app far:with --delete --except-tag v4", "with deletions")
		w.wantOutput("create team/without team/app far:without")
		w.wantOutput("status", "far:with YES", "far:without no")
		waitForMirrors()
		w.remote.AddManifest("with", "theirs", whole.MediaType, whole.Body)
		w.remote.AddManifest("with", "v4", whole.MediaType, whole.Body)

		w.remove("team/app", "v0")
		w.remove("team/app", "v4")
		w.remove("team/app", whole.Digest.String())
		w.remove("team/app", "v1")
		w.push("team/app:v1", "it comes back")
		w.do(`envelope {actor {name: "system:any" method: "system"}} delete_tag {repository: "team/app" tag: "v2"}`)
		run := w.do(`begin_run {repositories: "**"}`)
		w.must(w.View(w.t.Context(), meta.Read{}, func(v *meta.View) error {
			row, err := v.Tag("team/app", "v3")
			w.do(`envelope {actor {name: "root" method: "socket"}} expire_tags {run: %d repository: "team/app" judged: %[1]d tags {tag: "v3" digest: "%s" revision: %d}}`,
				run, escapeBytes(row.GetDigest()), row.GetRevision())
			return err
		}))
		w.wantEqual(w.tag("team/app", "v3"), "")
		w.wantOutput("run team/with")
		w.wantRemoteTags("with", "theirs v1 v2 v3 v4")
		w.wantRemoteTags("without", "v0 v1 v2 v3 v4 whole")
		w.wantEqual(w.remote.Count(http.MethodDelete, ""), 2)
	})
}

func TestMirrorNeverDeletesByDigest(t *testing.T) {
	withMirrorRig(t, remotetest.Options{NoTagDelete: true}, func(w *mirrorRig) {
		w.pushMany("team/app", "v", 2)
		w.wantOutput("create dr ** far: --delete")
		waitForMirrors()
		w.remove("team/app", "v0")
		w.wantRemoteTags("team/app", "v0 v1")
		w.wantEqual(w.remote.Count(http.MethodDelete, "sha256:"), 0)
		w.wantOutput("status dr", "v0 (deletion)", "does not support deleting a tag by name")
		w.wantOutput("forget dr --yes", "cleared 1 failure")
		w.wantEqual(w.advice(), "")
	})
}

func TestMirrorVerifyFindsMissingDifferentAndIncompleteImages(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		images := map[string]remotetest.Image{}
		for _, tag := range strings.Fields("same missing moved hollow unsigned behind") {
			images[tag] = w.push("team/app:"+tag, tag)
		}
		w.wantOutput("create dr ** far: --no-events")
		w.wantOutput("run dr", "6 copied")
		w.remote.Remove("team/app", "missing")
		w.remote.AddImage("team/app", "moved", []byte("theirs"))
		w.remote.Remove("team/app", images["hollow"].Layers[0].Digest.String())
		w.push("team/app:"+signatureTag(images["unsigned"]), "signature")
		w.push("team/app:behind", "newer")
		w.remote.Fail("GET", "/tags/list", 1, remotetest.Before(func() { w.push("team/app:same", "after the index") }))
		writes := w.remote.Count("PUT", "") + w.remote.Count("POST", "")
		w.wantFailure("verify dr", "missing missing", "moved differs", " there -", " here -", "hollow incomplete", "lacks layers (1)", "signatures (1)", "1 the same, 5 different")
		w.wantFailure("verify dr --tags-only", "2 the same, 4 different")
		w.wantEqual(w.remote.Count("PUT", "")+w.remote.Count("POST", ""), writes)
		w.wantOutput("run dr")
		w.wantOutput("verify dr", "6 the same, 0 different")
	})
}

func TestRestorePausesMirrorsAndReportsNewerSide(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.push("team/app:v1", "1")
		w.wantOutput("create dr ** far:")
		waitForMirrors()
		w.stop()
		w.push("team/app:latest", "of the restored moment")
		w.push("team/app:unsent", "2")
		living := w.remote.AddImage("team/app", "latest", []byte("of the living cluster"))
		w.remote.AddImage("team/app", "v2", []byte("too"))
		w.must(w.Close())
		w.must(meta.Restore(w.kv, meta.Restoration{ClusterID: "drill", Epoch: "drill", Life: "drill", NodeID: "drill", Configuration: []byte("drill")}))
		w.open()
		w.restartLeader()
		w.wantRemoteTags("team/app", "latest v1 v2")
		w.wantOutput("status", "paused", "pontoon cluster resume")
		w.wantFailure("run dr", "was restored")
		w.wantFailure("resume dr", "is still paused")
		w.wantEqual(w.m.Figures().Halted, 1)
		newer, err := w.m.Newer(w.t.Context())
		w.must(err)
		w.wantContains(fmt.Sprint(newer), "newer at the target: 2, newer here: 1, identical: 1", "THE TARGET IS AHEAD, for example team/app:")
		w.wantEqual(w.remote.Tag("team/app", "latest"), living.Digest)
		w.do(`resume_webhooks {}`)
		w.wantRemoteTags("team/app", "latest unsent v1 v2")
	})
}

func TestMirrorCreateRejectsInvalidRules(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.wantOutput("create team/taken team/** far:")
		for line, words := range map[string]string{
			"team/taken team/** far:":                        "already exists",
			"other/x team/** far:":                           "expected team/NAME",
			"team/x team/** nowhere:":                        "nowhere",
			"team/x team/** team/**":                         "exactly one",
			"team/x team/app:v1 far:":                        "(see --tag)",
			"team/x team/** https://far.test":                "got a URL",
			"team/x team/** far:one":                         "two patterns that are equal",
			"team/x team/app-* far:b/web-*":                  "two patterns that are equal",
			"team/x team/** far:UPPER/**":                    "matches nothing",
			"team/x team/** far: --tag v1:":                  "matches nothing",
			"team/x team/** far: --tag=":                     "--tag is empty",
			"team/x team/** far: --schedule soon":            "schedule: ",
			"team/x team/** far: --overwrite yes":            "older, always or never",
			"team/x team/** far: --bandwidth fast":           "with their unit",
			"team/x team/** far: --requests NaN":             "requests a second",
			"team/x far: team/** --delete":                   "replicated only from events",
			"team/x team/** far: --delete --no-events":       "replicated only from events",
			"hr/x hr/** team/far:":                           "can be used only for team/**",
			"team/x team/** far: --bandwidth 1B --no-events": "at least 1 KiB",
		} {
			w.wantFailure("create "+line, words)
		}
	})
}

func escapeBytes(b []byte) (text string) {
	for _, c := range b {
		text += fmt.Sprintf(`\x%02x`, c)
	}
	return text
}

func TestMirrorVerifyReportsDeniedLogin(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.wantOutput("create dr ** far: --paused")
		w.remote.Fail("", "", 0, remotetest.Status(http.StatusForbidden))
		_, err := w.cli("verify dr")
		w.wantEqual(strings.HasPrefix(fmt.Sprint(err), "permission_denied"), true)
	})
}
