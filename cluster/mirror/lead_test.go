package mirror_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestMirrorToSharedRemoteStopsWhenCreatorIsDemoted(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.create("team/out", pushRule("team/**", "far:"))
		w.create("team/own", pushRule("team/**", "team/far:own/**"))
		w.do(`apply_policy {sections: "rules" revision: 1 policy {
			rules {name: "ann" who: "user:ann" role: "admin" repositories: "**"}
			rules {name: "root" who: "user:root" role: "admin" repositories: "team/**"}}}`)
		w.push("team/app:v1", "1")
		w.wantRemoteTags("own/app", "v1")
		w.wantRemoteTags("team/app", "")
		w.wantState("team/out", "stopped", "only an admin of ** can push")
	})
}

func TestRecreatedRobotDoesNotInheritMirror(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		const rules = `sections: "rules" policy {rules {name: "root" who: ["user:root", "robot:ci"] role: "admin" repositories: "**"}}`
		w.do(`apply_policy {revision: 1 %s}`, rules)
		w.do(`envelope {actor {subject: "robot:ci"}} create_mirror {name: "ci" rule {repositories: "**" remote: "far" remote_repositories: "**"}}`)
		w.wantState("ci", "active")
		w.do(`apply_policy {revision: 2 %s forget_robots: "ci"}`, strings.Replace(rules, `, "robot:ci"`, "", 1))
		w.do(`apply_policy {revision: 3 %s}`, rules)
		w.wantState("ci", "stopped", "was removed")
	})
}

func TestStaleMirrorProgressIsRejected(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.create("dr", pushRule("**", "far:"))
		v := w.State().View()
		made := v.Index()
		v.Close()
		waitForMirrors()
		if _, err := w.try(`advance_mirror {name: "dr" revision: %d progress {failing: 1}}`, made); meta.KindOf(err) != metav1.Kind_KIND_CONFLICT {
			t.Errorf("got %v, expected a conflict", err)
		}
	})
}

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
		w.create("team/manual", pushRule("team/**", "far:", withoutEvents))
		time.Sleep(15 * time.Second)
		w.wantRemoteTags("p0/app", "old")
		for _, i := range []int{0, 205, 409} {
			w.wantPromptCopy(fmt.Sprintf("p%d/app:new", i))
		}
		w.push("team/app:asked", "asked")
		w.run("team/manual")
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

func TestMirrorsShareTheReadingOfOtherEvents(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		allocations := func(first, end int) float64 {
			for i := first; i < end; i++ {
				w.do(`create_mirror {name: "p%d/dr" rule {repositories: "p%[1]d/**" remote: "far" remote_repositories: "p%[1]d/**" events: true}}`, i)
			}
			v := w.State().View()
			defer v.Close()
			return testing.AllocsPerRun(1, func() {
				if _, err := w.m.Notices(v); err != nil {
					t.Error(err)
				}
			})
		}
		if few, many := allocations(0, 20), allocations(20, 200); many > 12*few {
			t.Errorf("the status of 20 mirrors needs %.0f allocations, and that of 200 needs %.0f", few, many)
		}
	})
}
