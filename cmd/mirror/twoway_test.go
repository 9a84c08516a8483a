package mirror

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

// ring is Pontoons of which each has the next as its remote, a second away. The clock of each is a minute behind the one before.
type ring struct {
	all  []*world
	puts atomic.Int64
}

func newRing(t *testing.T, n int) *ring {
	r := &ring{}
	for i := range n {
		r.all = append(r.all, newWorld(t, plain, -time.Duration(i)*time.Minute))
	}
	for i, w := range r.all {
		w.reach(http.HandlerFunc(func(rw http.ResponseWriter, req *http.Request) {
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

// rests checks that all agree on a tag and that nobody writes it again, also not in a run. It answers the digest.
func (r *ring) rests(t *testing.T) string {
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

// twoWays are the rules of the first cluster, and those of the others.
var twoWays = map[string][2]string{
	"both push":        {"** far:", "** far:"},
	"both push always": {"** far: --overwrite always", "** far: --overwrite always"},
	"with schedules":   {"** far: --schedule *~*~*~*~*", "** far: --schedule *~*~*~*~*"},
	"both pull":        {"far: ** --schedule *~*~*~*~* --overwrite always", "far: ** --schedule *~*~*~*~* --overwrite always"},
	"one does both":    {"** far:;far: ** --schedule *~*~*~*~*", ""},
}

func (r *ring) create(rules [2]string) {
	for i, w := range r.all {
		for n, rule := range strings.FieldsFunc(rules[min(i, 1)], func(c rune) bool { return c == ';' }) {
			w.says(fmt.Sprintf("create m%d %s", n, rule))
		}
	}
}

func TestTwoWayRulesComeToRestAlsoWhenBothSidesMoveATagAtOnce(t *testing.T) {
	for name, rules := range twoWays {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRing(t, 2)
				a, b := r.all[0], r.all[1]
				r.create(rules)
				first := a.push("team/app:latest", "first")
				a.equal(r.rests(t), first.Digest)
				a.push("team/app:latest", "x")
				b.push("team/app:latest", "y")
				a.equal(r.rests(t) != first.Digest.String(), true)
				if strings.Contains(name, "both pull") { // by "always", whoever runs first has the say
					return
				}
				moved := a.push("team/app:latest", "z")
				for b.tag("team/app", "latest") != moved.Digest {
					time.Sleep(time.Second / 10)
				}
				b.push("team/app:latest", "first") // back, at once, and by a clock that is behind
				a.equal(r.rests(t), first.Digest)
			})
		})
	}
}

func TestARingOfThreeAgreesWhateverIsWrittenWhen(t *testing.T) {
	for seed := range uint64(6) {
		synctest.Test(t, func(t *testing.T) {
			r, dice := newRing(t, 3), rand.New(rand.NewPCG(seed, 0))
			r.create(twoWays[[]string{"both push", "both push always"}[seed%2]])
			for range 12 {
				r.all[dice.IntN(3)].push("team/app:latest", fmt.Sprint(dice.IntN(4)))
				time.Sleep(time.Duration(dice.IntN(4)) * time.Second)
			}
			r.rests(t)
		})
	}
}

func TestADeletionThatComesBackSparesTheTagThatWasPushedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRing(t, 2)
		a, b := r.all[0], r.all[1]
		r.create([2]string{"** far: --delete", "** far: --delete"})
		im := a.push("team/app:latest", "1")
		r.rests(t)
		b.says("pause m0")
		a.remove("team/app", "latest")
		a.equal(r.rests(t), "")
		a.says("pause m0")
		a.push("team/app:latest", "1")
		b.says("resume m0")
		settle()
		a.says("resume m0")
		a.equal(r.rests(t), im.Digest)
	})
}

func TestOnlyAlwaysGoesOverALaterWriteInAnotherPontoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRing(t, 2)
		a, b := r.all[0], r.all[1]
		a.push("team/app:latest", "earlier")
		time.Sleep(2 * time.Minute)
		b.push("team/app:latest", "later")
		a.says("create older ** far: --no-events")
		a.says("run older", "1 kept")
		a.fails("verify older", "latest differs", " there -")
		a.says("create always ** far: --no-events --overwrite always")
		a.says("run always", "1 copied")
	})
}

func TestAWriterWhoseClockIsYearsAheadHoldsATagForAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRing(t, 2)
		a, b := r.all[0], r.all[1]
		ahead, im := http.Header{meta.HeaderWritten: {fmt.Sprint(time.Now().AddDate(9, 0, 0).UnixNano())}}, b.push("team/app:v1", "1")
		b.must(b.door.With(ahead).PutManifest(t.Context(), "team/app", "latest", remote.Manifest{MediaType: im.MediaType, Body: im.Body}))
		a.says("create m ** far:")
		time.Sleep(time.Hour)
		ours := a.push("team/app:latest", "2")
		settle()
		a.equal(b.tag("team/app", "latest"), ours.Digest)
	})
}

func TestTwoWaysWithARegistryThatTellsNoTimesLoseNoWrite(t *testing.T) {
	inWorld(t, plain, func(w *world) {
		w.far.AddImage("team/app", "latest", []byte("1"))
		w.says("create out ** far: --paused")
		w.says("create in far: **")
		w.says("run in")
		theirs := w.far.AddImage("team/app", "latest", []byte("2"))
		w.says("resume out")
		settle()
		w.equal(w.far.Tag("team/app", "latest"), theirs.Digest)
		w.says("run in")
		w.equal(w.tag("team/app", "latest"), theirs.Digest)

		mend := w.far.Fail("PUT", "", 0, remotetest.Status(500))
		ours := w.push("team/app:latest", "3")
		w.says("run in", "1 kept")
		mend()
		settle()
		w.equal(w.far.Tag("team/app", "latest"), ours.Digest)
	})
}
