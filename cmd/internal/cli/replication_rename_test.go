package cli

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
)

// rename renames a small repository. It calls between while pushes are paused, and again before the old rows are deleted.
func (rig *mirrorRig) rename(from, to string, between func()) {
	rig.do(`start_rename {from: %q repository: %q}`, from, to)
	for _, limit := range []int{1, 300, 300} {
		rig.do(`continue_rename {from: %q repository: %q limit: %d}`, from, to, limit)
		between()
	}
}

func TestMirrorCopiesARenamedRepositoryAndKeepsTheOldCopy(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.push("team/app:v1", "1")
		w.push("team/app:v2", "2")
		w.wantOutput("create dr ** far: --delete")
		w.wantRemoteTags("team/app", "v1 v2")
		w.rename("team/app", "shop/app", waitForMirrors)
		w.wantRemoteTags("shop/app", "v1 v2")
		w.wantOutput("status dr", "(rename)")
		w.wantOutput("run dr")
		w.remove("shop/app", "v1")
		w.wantRemoteTags("shop/app", "v2")
		w.wantRemoteTags("team/app", "v1 v2")
	})
}

func TestMirrorDoesNotRetryAnObsoleteDeletionAfterARename(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.push("team/app:v1", "1")
		w.push("team/app:v2", "2")
		w.wantOutput("create dr ** far: --delete")
		w.wantRemoteTags("team/app", "v1 v2")
		clearFault := w.remote.Fail("DELETE", "", 0, remotetest.Status(http.StatusForbidden))
		w.remove("team/app", "v1")
		w.remove("team/app", "v2")
		waitForMirrors()
		w.push("team/app:v1", "1")
		w.do(`trim_events {before: 1000000 limit: 1000}`)
		w.rename("team/app", "shop/app", func() {})
		clearFault()
		w.wantOutput("run dr")
		w.wantRemoteTags("team/app", "v1")
	})
}

func TestRunsDuringARenameDeleteNothingOnAnotherCluster(t *testing.T) {
	inBothDirections(t, func(source, target, owner *mirrorRig) {
		im := source.push(appRepository+":v1", "1")
		owner.runMirror()
		source.rename(appRepository, "team/new", owner.runMirror)
		target.wantEqual(target.tag(appRepository, "v1"), im.Digest)
		target.wantEqual(target.tag("team/new", "v1"), im.Digest)
	})
}

// The steps are those of "Repeat a rename on a replication target" in the manual.
func TestRepeatingARenameLosesNothingWithTwoWayDeletions(t *testing.T) {
	for _, overwrite := range []string{"older", "always"} {
		inPair(t, 0, func(source, target *mirrorRig) {
			sites := []*mirrorRig{source, target}
			for _, site := range sites {
				site.wantOutput(pushMirror + " --delete --overwrite " + overwrite)
			}
			want := map[string]remotetest.Image{"v1": source.push("team/app:v1", "1")}
			source.push("team/app:latest", "1")
			target.push("team/app:local", "5")
			waitForMirrors()
			source.rename("team/app", "team/new", waitForMirrors)
			want["latest"] = source.push("team/new:latest", "2")
			want["local"] = target.push("team/new:local", "6")
			want["v3"] = target.push("team/new:v3", "3")
			want["v4"] = target.push("team/app:v4", "4")

			source.runMirror()
			target.wantFailure("run team/dr") // the source denies copies to the old name
			for _, site := range sites {
				site.wantOutput("pause team/dr")
			}
			target.rename("team/new", "team/new-copy", waitForMirrors)
			target.do(`remove_alias {name: "team/new"}`)
			target.rename("team/app", "team/new", waitForMirrors)
			source.runMirror()
			target.runMirror()
			target.do(`delete_repository {repository: "team/new-copy" limit: 100}`)
			waitForMirrors()
			for _, site := range sites {
				site.wantOutput("verify team/dr")
				for tag, im := range want {
					site.wantEqual(site.tag("team/new", tag), im.Digest)
				}
			}
		})
	}
}

func TestAPullMirrorRetriesNoCopyThroughAnAlias(t *testing.T) {
	inPair(t, 0, func(source, target *mirrorRig) {
		pinned := source.push(appRepository+":v1", "pinned")
		source.pin(appRepository, pinned)
		source.push(appRepository+":v1", "1")
		target.setRemote(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.Contains(r.URL.Path, "/blobs/") {
				w.WriteHeader(http.StatusForbidden)
				return
			}
			source.v2.ServeHTTP(w, r)
		}))
		target.wantOutput(pullMirror)
		target.wantFailure("run team/dr")

		source.rename(appRepository, "other/app", func() {})
		target.setRemote(source.v2)
		time.Sleep(10 * time.Minute)
		target.wantEqual(target.tag(appRepository, "v1"), "")
		target.wantEqual(target.tag(appRepository, pinned.Digest.String()), "")
	})
}

func TestARenamedRepositoryReplacesTheCopyOfItsPredecessor(t *testing.T) {
	for name, vacate := range map[string]func(*mirrorRig){
		"deleted": func(rig *mirrorRig) { rig.do(`delete_repository {repository: %q limit: 100}`, appRepository) },
		"renamed": func(rig *mirrorRig) {
			rig.rename(appRepository, "team/legacy", func() {})
			rig.do(`remove_alias {name: %q}`, appRepository)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBothDirections(t, func(source, target, owner *mirrorRig) {
				successor := source.push("team/next:latest", "successor")
				time.Sleep(time.Minute)
				source.push(appRepository+":latest", "predecessor")
				owner.runMirror()
				vacate(source)
				source.rename("team/next", appRepository, func() {})
				owner.runMirror()
				target.wantEqual(target.tag(appRepository, "latest"), successor.Digest)
			})
		})
	}
}
