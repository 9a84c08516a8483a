package meta

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (s *teller) accepted(commands ...*metav1.Command) {
	s.t.Helper()
	results, err := s.apply(commands...)
	for _, r := range results {
		err = errors.Join(err, FromRefusal(r.GetRefusal()))
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// TestAnIndexOfThousandsGoesAndComesBackInSteps, each bounded, and its tag is the last to come. The restore is planned while
// the removal is still under way.
func TestAnIndexOfThousandsGoesAndComesBackInSteps(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	const platforms, signed = 2000, maxStep + 10
	s := newTeller(t)
	s.must("init version=6\nterm n=1 keep=1h\nretain tags=*\nbegin-run")
	var children []string
	var pushes []*metav1.Command
	for i := range platforms {
		children, pushes = append(children, fmt.Sprint("@", i)), append(pushes, s.command(fmt.Sprint("put repo=r digest=@", i)))
		if i < signed {
			pushes = append(pushes, s.command(fmt.Sprintf("put repo=r digest=@s%d tags=@%d.sig", i, i)))
		}
	}
	s.accepted(append(pushes, s.command("put repo=r digest=@index tags=t children="+strings.Join(children, ",")))...)
	clear(s.names)
	count := func() (manifests, tags int64, tagged bool) {
		v := s.state.View()
		defer v.Close()
		return v.repository("r").GetManifests(), v.repository("r").GetTags(), v.tag("r", "t") != nil
	}
	step := func(c *metav1.Command, last bool) {
		before, _, _ := count()
		s.accepted(c)
		if after, _, tagged := count(); max(after-before, before-after) > choreStep || tagged != last {
			t.Fatalf("%s: from %d manifests to %d, with the tag: %t", kindName(c), before, after, tagged)
		}
	}
	s.look("plan? repo=r")
	step(s.command("expire-tags"), false)
	step(s.command("tidy"), false)
	_, a := s.words("restore repo=r tag=t")
	steps := a.restore()
	for len(s.chores()) > 0 {
		step(s.command("tidy"), false)
	}
	if manifests, tags, _ := count(); manifests+tags != 0 {
		t.Fatalf("%d manifests and %d tags have not followed their index", manifests, tags)
	}
	for i, c := range steps {
		step(c, i == len(steps)-1)
	}
	if manifests, tags, _ := count(); manifests != platforms+signed+1 || tags != signed+1 || len(s.chores()) > 0 {
		t.Errorf("%d manifests and %d tags are back, with chores: %v", manifests, tags, s.chores())
	}
}

var errUnreadable = errors.New("unreadable")

// flakySource fails one read, after so many.
type flakySource struct {
	source
	after int
}

func (f *flakySource) get(key, buf []byte) ([]byte, bool, error) {
	if f.after--; f.after == -1 {
		return nil, false, errUnreadable
	}
	return f.source.get(key, buf)
}

func (f *flakySource) scan(low, high []byte, fn func(key, value []byte) bool) error {
	if f.after--; f.after == -1 {
		return errUnreadable
	}
	return f.source.scan(low, high, fn)
}

// TestWhatCannotBeReadIsAnErrorAndNoRemoval fails each read of a judgement, and of the command that follows it.
func TestWhatCannotBeReadIsAnErrorAndNoRemoval(t *testing.T) {
	s := newTeller(t)
	s.must("init version=6\nterm n=1\nput repo=r digest=@a tags=pinned\nput repo=r digest=@b tags=pulled\nput repo=r digest=@c tags=goes")
	s.clock += 2 * hour
	s.must("retain tags=* pulled=1h\nbegin-run")
	s.look("plan? repo=r")
	s.must("pin repo=r digest=@a ttl=1h\npulls repo=r digest=@b n=1")
	for name, try := range map[string]func(*flakySource) (removes bool, err error){
		"judgement": func(f *flakySource) (bool, error) {
			v := s.state.View()
			defer v.Close()
			f.source, v.src = v.src, f
			j, err := judgementOf(v, "r")
			return len(j.Commands(1)) > 0, err
		},
		"command": func(f *flakySource) (bool, error) {
			node := &teller{t: t, state: replay(t, s.log, func(n int) int { return n }), index: s.index, clock: s.clock}
			node.state.decide = func(t *txn, c *metav1.Command) (*metav1.Result, error) {
				f.source, t.src = t.src, f
				return t.judge(c)
			}
			_, err := node.apply(s.command("expire-tags"))
			return hashOf(node.state) != hashOf(s.state), err
		},
	} {
		for n, failed := 0, true; failed; n++ {
			f := &flakySource{after: n}
			removes, err := try(f)
			if failed = f.after < 0; errors.Is(err, errUnreadable) != failed || removes == failed {
				t.Fatalf("%s, read %d, failed %t: removes %t, %v", name, n, failed, removes, err)
			}
		}
	}
}
