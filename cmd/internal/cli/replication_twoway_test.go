package cli

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/remote"
	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
)

// mirrorRing is a ring of registries, each with the next as its remote, one second away. Each clock is a minute behind the
// previous one.
type mirrorRing struct {
	all  []*mirrorRig
	puts atomic.Int64
}

func newMirrorRing(t *testing.T, n int) *mirrorRing {
	r := &mirrorRing{}
	for i := range n {
		r.all = append(r.all, newMirrorRig(t, plainRegistry, -time.Duration(i)*time.Minute))
	}
	for i, w := range r.all {
		w.setRemote(http.HandlerFunc(func(rw http.ResponseWriter, req *http.Request) {
			if req.Method != http.MethodHead && req.Method != http.MethodGet {
				r.puts.Add(1)
			}
			select {
			case <-time.After(time.Second):
				r.all[(i+1)%n].v2.ServeHTTP(rw, req)
			case <-req.Context().Done():
			}
		}))
	}
	return r
}

// wantConverged checks that all registries agree on a tag and that none rewrites it, even in a full run. It returns the
// digest.
func (r *mirrorRing) wantConverged(t *testing.T) string {
	t.Helper()
	time.Sleep(5 * time.Minute)
	agreed, puts := r.all[0].tag("team/app", "latest"), r.puts.Load()
	for range 2 {
		time.Sleep(time.Minute)
		for i, w := range r.all {
			if got := w.tag("team/app", "latest"); got != agreed {
				t.Fatalf("cluster %d has %q, the first had %q", i, got, agreed)
			}
		}
	}
	if more := r.puts.Load() - puts; more > 0 {
		t.Fatalf("%d further writes", more)
	}
	return agreed.String()
}

// twoWayRules has pairs of mirror rules: one for the first cluster, and one for the others.
var twoWayRules = map[string][2]string{
	"both push":        {"** far:", "** far:"},
	"both push always": {"** far: --overwrite always", "** far: --overwrite always"},
	"with schedules":   {"** far: --schedule *~*~*~*~*", "** far: --schedule *~*~*~*~*"},
	"both pull":        {"far: ** --schedule *~*~*~*~* --overwrite always", "far: ** --schedule *~*~*~*~* --overwrite always"},
	"one does both":    {"** far:;far: ** --schedule *~*~*~*~*", ""},
}

func (r *mirrorRing) create(rules [2]string) {
	for i, w := range r.all {
		for n, rule := range strings.FieldsFunc(rules[min(i, 1)], func(c rune) bool { return c == ';' }) {
			w.wantOutput(fmt.Sprintf("create m%d %s", n, rule))
		}
	}
}

func TestTwoWayMirrorsConvergeAfterConcurrentWrites(t *testing.T) {
	for name, rules := range twoWayRules {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newMirrorRing(t, 2)
				a, b := r.all[0], r.all[1]
				r.create(rules)
				first := a.push("team/app:latest", "first")
				a.wantEqual(r.wantConverged(t), first.Digest)
				a.push("team/app:latest", "x")
				b.push("team/app:latest", "y")
				a.wantEqual(r.wantConverged(t) != first.Digest.String(), true)
				if strings.Contains(name, "both pull") { // with "always", the mirror that runs first wins
					return
				}
				moved := a.push("team/app:latest", "z")
				for b.tag("team/app", "latest") != moved.Digest {
					time.Sleep(time.Second / 10)
				}
				b.push("team/app:latest", "first") // move the tag back immediately, on a clock that is behind
				a.wantEqual(r.wantConverged(t), first.Digest)
			})
		})
	}
}

func TestMirrorRingConvergesAfterRandomWrites(t *testing.T) {
	for seed := range uint64(6) {
		synctest.Test(t, func(t *testing.T) {
			r, rng := newMirrorRing(t, 3), rand.New(rand.NewPCG(seed, 0))
			r.create(twoWayRules[[]string{"both push", "both push always"}[seed%2]])
			for range 12 {
				r.all[rng.IntN(3)].push("team/app:latest", fmt.Sprint(rng.IntN(4)))
				time.Sleep(time.Duration(rng.IntN(4)) * time.Second)
			}
			r.wantConverged(t)
		})
	}
}

func TestEchoedDeletionKeepsRecreatedTag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newMirrorRing(t, 2)
		a, b := r.all[0], r.all[1]
		r.create([2]string{"** far: --delete", "** far: --delete"})
		im := a.push("team/app:latest", "1")
		r.wantConverged(t)
		b.wantOutput("pause m0")
		a.remove("team/app", "latest")
		a.wantEqual(r.wantConverged(t), "")
		a.wantOutput("pause m0")
		a.push("team/app:latest", "1")
		b.wantOutput("resume m0")
		waitForMirrors()
		a.wantOutput("resume m0")
		a.wantEqual(r.wantConverged(t), im.Digest)
	})
}

func TestOnlyOverwriteAlwaysReplacesNewerTag(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newMirrorRing(t, 2)
		a, b := r.all[0], r.all[1]
		a.push("team/app:latest", "earlier")
		time.Sleep(2 * time.Minute)
		b.push("team/app:latest", "later")
		a.wantOutput("create older ** far: --no-events")
		a.wantOutput("run older", "1 not overwritten")
		a.wantFailure("verify older", "latest differs", " there -")
		a.wantOutput("create always ** far: --no-events --overwrite always")
		a.wantOutput("run always", "1 copied")
	})
}

func TestFutureWriteTimeBlocksMirrorForAtMostAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newMirrorRing(t, 2)
		a, b := r.all[0], r.all[1]
		ahead, im := http.Header{meta.HeaderWritten: {fmt.Sprint(time.Now().AddDate(9, 0, 0).UnixNano())}}, b.push("team/app:v1", "1")
		b.must(b.registry.With(ahead).PutManifest(t.Context(), "team/app", "latest", remote.Manifest{MediaType: im.MediaType, Body: im.Body}))
		a.wantOutput("create m ** far:")
		time.Sleep(time.Hour)
		ours := a.push("team/app:latest", "2")
		waitForMirrors()
		a.wantEqual(b.tag("team/app", "latest"), ours.Digest)
	})
}

func TestTwoWayMirrorsWithoutWriteTimesLoseNoWrite(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.remote.AddImage("team/app", "latest", []byte("1"))
		w.wantOutput("create out ** far: --paused")
		w.wantOutput("create in far: **")
		w.wantOutput("run in")
		theirs := w.remote.AddImage("team/app", "latest", []byte("2"))
		w.wantOutput("resume out")
		waitForMirrors()
		w.wantEqual(w.remote.Tag("team/app", "latest"), theirs.Digest)
		w.wantOutput("run in")
		w.wantEqual(w.tag("team/app", "latest"), theirs.Digest)

		clearFault := w.remote.Fail("PUT", "", 0, remotetest.Status(500))
		ours := w.push("team/app:latest", "3")
		w.wantOutput("run in", "1 not overwritten")
		clearFault()
		waitForMirrors()
		w.wantEqual(w.remote.Tag("team/app", "latest"), ours.Digest)
	})
}

func (rig *mirrorRig) repositories(of *remote.Client) (names []string) {
	for name, err := range of.Catalog(rig.t.Context()) {
		rig.must(err)
		names = append(names, name)
	}
	return names
}

func TestMutualPrefixMirrorsConverge(t *testing.T) {
	for _, rules := range [][2]string{
		{"** far:a/**", "** far:b/**"},
		{"far:** b/** --schedule *~*~*~*~*", "far:** a/** --schedule *~*~*~*~*"},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newMirrorRing(t, 2)
			a, b := r.all[0], r.all[1]
			names := map[bool][2]string{false: {"m", "m"}, true: {"b/m", "a/m"}}[strings.HasPrefix(rules[0], "far:")]
			a.wantOutput("create " + names[0] + " " + rules[0])
			b.wantOutput("create " + names[1] + " " + rules[1])
			a.push("team/app:v1", "1")
			b.push("team/app:v1", "1")
			time.Sleep(10 * time.Minute)
			a.wantEqual(a.repositories(a.registry), "[b/a/team/app b/team/app team/app]")
			b.wantEqual(b.repositories(b.registry), "[a/b/team/app a/team/app team/app]")
			a.wantOutput("verify " + names[0])
		})
	}
}

func TestPushAndPullMirrorsWithPrefixesConverge(t *testing.T) {
	for rules, want := range map[[2]string]string{
		{"** far:a/**", "far:** **"}:   "[a/app app]",
		{"** far:**", "far:** b/**"}:   "[app b/app]",
		{"** far:a/**", "far:** b/**"}: "[app b/a/app]",
	} {
		withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
			w.wantOutput("create out " + rules[0])
			in := strings.TrimSuffix(strings.Fields(rules[1])[1], "**") + "in"
			w.wantOutput("create " + in + " " + rules[1] + " --schedule *~*~*~*~*")
			w.push("app:v1", "1")
			time.Sleep(10 * time.Minute)
			w.wantEqual(w.repositories(w.registry), want)
			w.wantOutput("verify out")
			w.wantOutput("verify " + in)
		})
	}
}

func TestSlowPullMirrorKeepsNewerPush(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		theirs := w.remote.AddImage("team/app", "latest", []byte("theirs"))
		w.remote.Fail(http.MethodGet, theirs.Layers[0].Digest.String(), 1, remotetest.Slow(10*time.Second))
		w.wantOutput("create out ** far:")
		w.wantOutput("create in far: ** --schedule @daily")
		time.Sleep(7 * time.Second)
		ours := w.push("team/app:latest", "ours")
		waitForMirrors()
		w.wantEqual(w.remote.Tag("team/app", "latest"), ours.Digest)
		w.wantEqual(w.tag("team/app", "latest"), ours.Digest)
	})
}

func TestMirrorRunKeepsPendingDeletionOfListedTag(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.pushMany("team/app", "v", 80)
		w.wantOutput("create dr ** far: --delete")
		waitForMirrors()
		clearFault := w.remote.Fail(http.MethodDelete, "", 0, remotetest.Status(http.StatusForbidden))
		w.remote.Fail(http.MethodHead, "/manifests/v0", 1, remotetest.Slow(5*time.Second))
		w.do(`steer_mirror {name: "dr" steering: STEERING_RUN}`)
		time.Sleep(3 * time.Second)
		w.remove("team/app", "v9") // the last of the list
		waitForMirrors()
		clearFault()
		time.Sleep(5 * time.Minute)
		w.wantEqual(w.remote.Tag("team/app", "v9"), "")
	})
}

func TestMirrorToSharedRemoteStopsWhenCreatorIsDemoted(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.wantOutput("create team/out team/** far:")
		w.wantOutput("create team/own team/** team/far:own/**")
		w.do(`apply_policy {sections: "rules" revision: 1 policy {
			rules {name: "ann" who: "user:ann" role: "admin" repositories: "**"}
			rules {name: "root" who: "user:root" role: "admin" repositories: "team/**"}}}`)
		w.push("team/app:v1", "1")
		w.wantRemoteTags("own/app", "v1")
		w.wantRemoteTags("team/app", "")
		w.wantOutput("status team/out", "stopped", "only an admin of ** can push")
	})
}
