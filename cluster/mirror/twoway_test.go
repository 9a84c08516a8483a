package mirror_test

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
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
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

// ringRules has the rules of the first cluster, and the rules of each other cluster.
type ringRules [2][]*metav1.CreateMirror

func onAll(rule *metav1.CreateMirror) ringRules { return ringRules{{rule}, {rule}} }

var twoWayRules = map[string]ringRules{
	"both push":        onAll(pushRule("**", "far:")),
	"both push always": onAll(pushRule("**", "far:", overwriteAlways)),
	"with schedules":   onAll(pushRule("**", "far:", everyMinute)),
	"both pull":        onAll(pullRule("far:", "**", everyMinute, overwriteAlways)),
	"one does both":    {{pushRule("**", "far:"), pullRule("far:", "**", everyMinute)}, nil},
}

func (r *mirrorRing) create(rules ringRules) {
	for i, w := range r.all {
		for n, rule := range rules[min(i, 1)] {
			w.create(fmt.Sprint("m", n), rule)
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
		r.create(onAll(pushRule("**", "far:", withDeletions)))
		im := a.push("team/app:latest", "1")
		r.wantConverged(t)
		b.pause("m0")
		a.remove("team/app", "latest")
		a.wantEqual(r.wantConverged(t), "")
		a.pause("m0")
		a.push("team/app:latest", "1")
		b.resume("m0")
		waitForMirrors()
		a.resume("m0")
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
		a.create("older", pushRule("**", "far:", withoutEvents))
		a.wantEqual(a.run("older").GetKept(), 1)
		a.wantEqual(a.wantDifferent("older", "latest differs").GetDifferences()[0].GetNewer(), "there")
		a.create("always", pushRule("**", "far:", withoutEvents, overwriteAlways))
		a.wantEqual(a.run("always").GetCopied(), 1)
	})
}

func TestFutureWriteTimeBlocksMirrorForAtMostAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newMirrorRing(t, 2)
		a, b := r.all[0], r.all[1]
		ahead, im := http.Header{meta.HeaderWritten: {fmt.Sprint(time.Now().AddDate(9, 0, 0).UnixNano())}}, b.push("team/app:v1", "1")
		b.must(b.registry.With(ahead).PutManifest(t.Context(), "team/app", "latest", remote.Manifest{MediaType: im.MediaType, Body: im.Body}))
		a.create("m", pushRule("**", "far:"))
		time.Sleep(time.Hour)
		ours := a.push("team/app:latest", "2")
		waitForMirrors()
		a.wantEqual(b.tag("team/app", "latest"), ours.Digest)
	})
}

func TestTwoWayMirrorsWithoutWriteTimesLoseNoWrite(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		w.remote.AddImage("team/app", "latest", []byte("1"))
		w.create("out", pushRule("**", "far:", paused))
		w.create("in", pullRule("far:", "**"))
		w.run("in")
		theirs := w.remote.AddImage("team/app", "latest", []byte("2"))
		w.resume("out")
		waitForMirrors()
		w.wantEqual(w.remote.Tag("team/app", "latest"), theirs.Digest)
		w.run("in")
		w.wantEqual(w.tag("team/app", "latest"), theirs.Digest)

		clearFault := w.remote.Fail("PUT", "", 0, remotetest.Status(500))
		ours := w.push("team/app:latest", "3")
		w.wantEqual(w.run("in").GetKept(), 1)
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
	for names, rules := range map[[2]string][2]*metav1.CreateMirror{
		{"m", "m"}:     {pushRule("**", "far:a/**"), pushRule("**", "far:b/**")},
		{"b/m", "a/m"}: {pullRule("far:**", "b/**", everyMinute), pullRule("far:**", "a/**", everyMinute)},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newMirrorRing(t, 2)
			a, b := r.all[0], r.all[1]
			a.create(names[0], rules[0])
			b.create(names[1], rules[1])
			a.push("team/app:v1", "1")
			b.push("team/app:v1", "1")
			time.Sleep(10 * time.Minute)
			a.wantEqual(a.repositories(a.registry), "[b/a/team/app b/team/app team/app]")
			b.wantEqual(b.repositories(b.registry), "[a/b/team/app a/team/app team/app]")
			a.wantVerified(names[0])
		})
	}
}

func TestPushAndPullMirrorsWithPrefixesConverge(t *testing.T) {
	for prefix, want := range map[struct{ there, here string }]string{
		{there: "a/"}:             "[a/app app]",
		{here: "b/"}:              "[app b/app]",
		{there: "a/", here: "b/"}: "[app b/a/app]",
	} {
		withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
			w.create("out", pushRule("**", "far:"+prefix.there+"**"))
			in := prefix.here + "in"
			w.create(in, pullRule("far:**", prefix.here+"**", everyMinute))
			w.push("app:v1", "1")
			time.Sleep(10 * time.Minute)
			w.wantEqual(w.repositories(w.registry), want)
			w.wantVerified("out")
			w.wantVerified(in)
		})
	}
}

func TestSlowPullMirrorKeepsNewerPush(t *testing.T) {
	withMirrorRig(t, plainRegistry, func(w *mirrorRig) {
		theirs := w.remote.AddImage("team/app", "latest", []byte("theirs"))
		w.remote.Fail(http.MethodGet, theirs.Layers[0].Digest.String(), 1, remotetest.Slow(10*time.Second))
		w.create("out", pushRule("**", "far:"))
		w.create("in", pullRule("far:", "**", schedule("@daily")))
		time.Sleep(7 * time.Second)
		ours := w.push("team/app:latest", "ours")
		waitForMirrors()
		w.wantEqual(w.remote.Tag("team/app", "latest"), ours.Digest)
		w.wantEqual(w.tag("team/app", "latest"), ours.Digest)
	})
}
