package meta

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (s *storyRunner) accepted(commands ...*metav1.Command) {
	s.t.Helper()
	results, err := s.apply(commands...)
	for _, r := range results {
		err = errors.Join(err, FromRefusal(r.GetRefusal()))
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// Each step is limited in size, and the tag is restored last. The restore is planned while the deletion is still in
// progress.
func TestLargeIndexIsDeletedAndRestoredInSteps(t *testing.T) {
	if testing.Short() {
		t.Skip("takes seconds: make test has it")
	}
	const platforms, signed = 2000, maxStep + 10
	s := newStoryRunner(t)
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
		if after, _, tagged := count(); max(after-before, before-after) > cleanupStep || tagged != last {
			t.Fatalf("%s: from %d manifests to %d, with the tag: %t", kindName(c), before, after, tagged)
		}
	}
	s.query("plan? repo=r")
	step(s.command("expire-tags"), false)
	step(s.command("tidy"), false)
	_, a := s.parseLine("restore repo=r tag=t")
	steps := a.restore()
	for len(s.pendingCleanup()) > 0 {
		step(s.command("tidy"), false)
	}
	if manifests, tags, _ := count(); manifests+tags != 0 {
		t.Fatalf("%d manifests and %d tags have not followed their index", manifests, tags)
	}
	for i, c := range steps {
		step(c, i == len(steps)-1)
	}
	if manifests, tags, _ := count(); manifests != platforms+signed+1 || tags != signed+1 || len(s.pendingCleanup()) > 0 {
		t.Errorf("%d manifests and %d tags are back, with chores: %v", manifests, tags, s.pendingCleanup())
	}
}

var errUnreadable = errors.New("unreadable")

// flakySource fails one read, after a given number of reads.
type flakySource struct {
	rowSource
	after int
}

func (f *flakySource) get(key, buf []byte) ([]byte, bool, error) {
	if f.after--; f.after == -1 {
		return nil, false, errUnreadable
	}
	return f.rowSource.get(key, buf)
}

func (f *flakySource) scan(low, high []byte, fn func(key, value []byte) bool) error {
	if f.after--; f.after == -1 {
		return errUnreadable
	}
	return f.rowSource.scan(low, high, fn)
}

// TestRetentionDeletesNothingOnReadError fails each read of a retention plan, and of the command that follows it.
func TestRetentionDeletesNothingOnReadError(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=6\nterm n=1\nput repo=r digest=@a tags=pinned\nput repo=r digest=@b tags=pulled\nput repo=r digest=@c tags=goes")
	s.clock += 2 * hour
	s.must("retain tags=* pulled=1h\nbegin-run")
	s.query("plan? repo=r")
	s.must("pin repo=r digest=@a ttl=1h\npulls repo=r digest=@b n=1")
	for name, try := range map[string]func(*flakySource) (removes bool, err error){
		"judgement": func(f *flakySource) (bool, error) {
			v := s.state.View()
			defer v.Close()
			f.rowSource, v.src = v.src, f
			j, err := judgementOf(v, "r")
			return len(j.Commands(1)) > 0, err
		},
		"command": func(f *flakySource) (bool, error) {
			node := &storyRunner{t: t, state: replay(t, s.log, func(n int) int { return n }), index: s.index, clock: s.clock}
			node.state.execute = func(t *txn, c *metav1.Command) (*metav1.Result, error) {
				f.rowSource, t.src = t.src, f
				return t.execute(c)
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

// trashLog returns a log that upgrades from version 5 to 6, deletes and restores.
func trashLog(t testing.TB) []LogEntry {
	return storyLog(t, `
init version=5
term n=1 keep=3h windows=**:tmp:0s,q/**::2h
origin node=n1 boot=b1
push repo=p/a id=u1 digest=@a size=50
put repo=p/a digest=@amd blobs=@a optional=@b tags=tmp,old
delete-tag repo=p/a tag=old for-ever
rule name=cluster who=user:ann role=pinner repos=** from=n1/b1/1/1
raise-version to=6
rule name=cluster who=user:ann role=pinner repos=**
quota project=* bytes=100000 tags=9 held=10
push repo=p/a id=u2 digest=@b size=20
tidy
push repo=p/a id=u3 digest=@c size=100000
save repo=p/a id=u3 attempt=a offset=3 pieces=u3/a:3
cancel repo=p/a id=u3
open repo=p/a id=u4
put repo=p/a digest=@large id=u4 at=u4/a size=70000 tags=latest
put repo=p/a digest=@index children=@amd tags=latest,tmp
put repo=p/a digest=@index children=@amd tags=latest
put repo=p/a digest=@sbom subject=@amd type=application/spdx
put repo=p/a digest=@sig tags=@index.sig
put repo=p/a digest=@runs tags=prod
pulls repo=p/a digest=@amd n=1
tick by=2h
begin-cycle untagged
delete-untagged repo=p/a manifests=@large
tidy project=p
retain tags=* pulled=1h
begin-run
plan? repo=p/a
pin repo=p/a digest=@runs ttl=1h as=user:ann
expire-tags from=n1/b1/2/1
end-run
restore repo=p/a tag=latest
delete-repo repo=p/a limit=100 from=n1/b1/3/1
tick by=1h
delete-repo repo=p/a limit=2
delete-repo repo=p/a limit=100
link done
condemn blobs=@a,@b,@large
restore-repo repo=p/a
restore repo=p/a tag=latest
restore-repo repo=p/a done
empty repo=p/a tag=prod
mount repo=q/a source=p/a digest=@a
put repo=q/a digest=@amd blobs=@a optional=@b tags=t
delete-manifest repo=p/a digest=@index for-ever
delete-repo repo=q/a limit=100
quota project=* gone
tick by=3h
tidy
`)
}

func TestSignatureIsRestoredAsOfTheTargetIndex(t *testing.T) {
	// The image is pushed at index 3, and its signatures at 4, 5 and 6.
	for to, want := range map[int]string{0: "@s6", 3: "@s6", 4: "@s4", 5: "@s5", 6: "@s6"} {
		s := newStoryRunner(t)
		s.must("init version=6\nterm n=1 keep=1h\nput repo=r digest=@m tags=v1")
		for i := 4; i <= 6; i++ {
			s.must(fmt.Sprintf("put repo=r digest=@s%d tags=@m.sig", i))
		}
		s.must("delete-manifest repo=r digest=@m\ndelete-manifest repo=r digest=@s6")
		s.must(fmt.Sprint("restore repo=r tag=v1 to=", to))
		v := s.state.View()
		if got := Digest(v.tag("r", s.tag("@m.sig")).GetDigest()); got != s.digest(want) {
			t.Errorf("back to %d: got %s, expected %s", to, s.abbreviate(got.String()), want)
		}
		v.Close()
	}
}

func TestAPlanSeesThePullsThatApplySeesWithoutALookupForEachTag(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=6\nterm n=1\nretain tags=* pulled=1s")
	for i := range 40 {
		s.clock += hour
		s.must(fmt.Sprintf("put repo=r digest=@p%d\nput repo=r digest=@i%[1]d children=@p%[1]d tags=i%[1]d", i))
		s.must(fmt.Sprintf("put repo=r digest=@n%d children=@i%[1]d tags=n%d", i/2, i))
		if i%3 == 0 {
			s.must(fmt.Sprintf("pulls repo=r n=1 digest=@%c%d", "pin"[i/3%3], i/2))
		}
		if i == 20 {
			s.accepted(&metav1.Command{Kind: &metav1.Command_AddPulls{AddPulls: &metav1.AddPulls{Lost: true}}})
		}
	}
	s.must("pin repo=r digest=@p1 ttl=1h")
	v := s.state.View()
	defer v.Close()
	src := v.src
	v.src = &flakySource{src, 60}
	j, err := judgementOf(v, "r")
	if v.src = src; err != nil || len(j.Verdicts) != 80 {
		t.Fatalf("%d verdicts: %v", len(j.Verdicts), err)
	}
	var pinned []string
	for _, got := range j.Verdicts {
		if want := lastPull(repositoryRows{&v.rows, "r"}, Digest(got.Image), v.retentionState().GetPullsLost()).time; max(got.Pulled, 0) != want {
			t.Errorf("%s: pulled at %d, expected %d", got.Name, got.Pulled, want)
		}
		if strings.Contains(got.Reason, "pinned") {
			pinned = append(pinned, got.Name)
		}
	}
	if fmt.Sprint(pinned) != "[i1 n2 n3]" {
		t.Errorf("pinned are %v", pinned)
	}
}

// A restore of the cluster advances its clock by a day, which must not count toward any age.
func TestClusterRestoreDoesNotAgeTagsAndNeedsNewPlan(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=6\nterm n=1\nretain tags=*\nput repo=r digest=@m tags=old")
	s.clock += 3 * hour
	for _, life := range []string{"second", "third"} {
		s.must("put repo=r digest=@m tags=before-" + life)
		saved := s.command("begin-run")
		s.state = (&world{t: t, simStore: &simStore{}, cluster: life, epoch: life}).restoredFrom(exported(t, s.state))
		v := s.state.View()
		s.index, s.clock = v.Index(), v.ClusterTime()
		v.Close()
		scheduled := s.command("begin-run scheduled")
		results, err := s.apply(saved, scheduled)
		if err != nil || !strings.Contains(showResult(results[0]), "create a new plan") || !strings.Contains(showResult(results[1]), "retention is paused") {
			t.Fatalf("a saved plan and the schedule: %v, %v", results, err)
		}
		s.must("begin-run")
		s.accepted(scheduled)
	}
	v := s.state.View()
	defer v.Close()
	r, _ := v.Retention()
	r, _ = r.Once(&metav1.RetentionRule{Name: "once", Repositories: []string{"**"}, Tags: []string{"*"}, DeleteAfter: new(int64(2 * hour))})
	j, err := r.Judge("r", func() error { return nil })
	if err != nil || len(j.Verdicts) != 3 {
		t.Fatal(j, err)
	}
	for _, got := range j.Verdicts {
		if got.Remove != (got.Name == "old") {
			t.Errorf("%s: %s", got.Name, got.Reason)
		}
	}
}

func TestSignatureExemptionFromTagQuotaIsBounded(t *testing.T) {
	t.Parallel()
	s := newStoryRunner(t)
	s.must("init version=6\nterm n=1\nquota project=p tags=1\nput repo=p/a digest=@m0 tags=v1")
	for i := range minSpareTags + 1 {
		out := s.runEntry([]string{fmt.Sprintf("put repo=p/a digest=@m%d tags=@m%d.sig", i+1, i)})
		if strings.HasPrefix(out, "quota") != (i == minSpareTags) {
			t.Fatalf("signature %d: %s", i+1, out)
		}
	}
}
