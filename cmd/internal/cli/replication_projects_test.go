package cli

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

func TestMoreMirrorsThanWorkersAllMakeProgress(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		var down atomic.Bool
		w.setRemote(http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
			if down.Load() {
				rw.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			w.remote.ServeHTTP(rw, r)
		}))
		w.push("p0/app:old", "old")
		for i := range 410 {
			w.do(`create_mirror {name: "p%d/dr" rule {repositories: "p%[1]d/**" remote: "far" remote_repositories: "p%[1]d/**" events: true}}`, i)
		}
		w.wantOutput("create team/manual team/** far: --no-events")
		time.Sleep(15 * time.Second)
		w.wantRemoteTags("p0/app", "old")
		for _, i := range []int{0, 205, 409} {
			w.wantPromptCopy(fmt.Sprintf("p%d/app:new", i))
		}
		w.push("team/app:asked", "asked")
		w.wantOutput("run team/manual")
		w.wantRemoteTags("team/app", "asked")

		down.Store(true)
		w.push("p7/app:late", "late")
		time.Sleep(20 * time.Second)
		w.wantEqual(w.status("p7/dr").GetState(), "failing")
		down.Store(false)
		time.Sleep(2 * time.Minute)
		w.wantRemoteTags("p7/app", "late")
	})
}

func TestMirrorNamesMayOmitTheProject(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.do(`put_remote {remote {name: "team/standby" url: "https://standby.example.com"}}`)
		w.wantOutput("create dr other/** far:", "created replication rule other/dr")
		w.as = "ann"
		w.wantOutput("create dr team/** standby:", "created replication rule team/dr", "team/standby:")
		w.wantOutput("update dr --tag v*", "updated replication rule team/dr")
		w.wantOutput("pause dr --project team")
		w.wantOutput("show dr", "team/dr", "paused")
		w.wantFailure("show other/dr --project team", "not in the project team")
		w.as = "root"
		w.wantFailure("pause dr", "other/dr, team/dr")
		if list, err := w.cli("list --project other"); err != nil || !strings.Contains(list, "other/dr") || strings.Contains(list, "team/dr") {
			t.Errorf("got %s, %v", list, err)
		}
	})
}

func TestMirrorUpdateDoesNotSwitchToTheProjectsRemoteOfTheSameName(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.do(`put_remote {remote {name: "standby" url: "https://standby.example.com"}}`)
		w.do(`put_remote {remote {name: "team/standby" url: "https://other.example.com"}}`)
		w.wantOutput("create team/dr team/** standby: --paused")
		w.as = "ann"
		w.wantFailure("update team/dr --tag v*", "uses a registry-wide remote")
	})
}
