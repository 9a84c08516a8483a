package meta

import (
	"fmt"
	"slices"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func newDays(t *testing.T, version int) *storyRunner {
	s := newStoryRunner(t)
	s.must(fmt.Sprintf("init version=%d\nterm n=1 keep=100h", version))
	return s
}

// store pushes the image @m-NAME, with one layer, to a repository.
func (s *storyRunner) store(repository, name string, size int) {
	s.must(fmt.Sprintf("push repo=%s id=u%[4]d digest=@%[2]s size=%[3]d\nput repo=%[1]s digest=@m-%[2]s blobs=@%[2]s tags=v1", repository, name, size, s.index))
}

func (s *storyRunner) pull(repository, name string, n int64) {
	pulls := []*metav1.PullCount{{Repository: repository, Digest: s.digest("@m-" + name).Bytes(), Count: n}}
	s.accepted(&metav1.Command{Kind: &metav1.Command_AddPulls{AddPulls: &metav1.AddPulls{Pulls: pulls}}})
}

func measureDay(number int64) *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_MeasureDay{MeasureDay: &metav1.MeasureDay{Number: number}}}
}

func (s *storyRunner) wantDay(project string, number int64, want string) {
	s.t.Helper()
	v := s.state.View()
	defer v.Close()
	d, err := v.Days().Of(project, number)
	if got := fmt.Sprint(d.GetMeasured(), d.GetUsed(), d.GetHeld(), d.GetPulls()); got != want || err != nil {
		s.t.Errorf("day %d of %s: got %s, %v, expected %s", number, project, got, err, want)
	}
}

func (s *storyRunner) dayRows() (n int) {
	v := s.state.View()
	defer v.Close()
	v.scan(prefixKey(nil, rangeDay), nil, func(_, _ []byte) bool {
		n++
		return true
	})
	return n
}

func (s *storyRunner) dayDue(number int64) bool {
	v := s.state.View()
	defer v.Close()
	due, err := v.Days().Due(number)
	if err != nil {
		s.t.Fatal(err)
	}
	return due
}

func TestDailyUsageSumsPullsAndRecordsFinalSize(t *testing.T) {
	s := newDays(t, version9)
	s.store("p/a", "a", 70)
	s.store("p/b", "a", 70)
	s.store("q/a", "b", 5)
	s.pull("p/a", "a", 2)
	s.clock = 2 * hour
	s.pull("p/a", "a", 3)
	s.pull("p/b", "a", 1)
	s.pull("q/a", "b", 9)
	s.pull("q/a", "gone", 100)
	s.accepted(&metav1.Command{Kind: &metav1.Command_DeleteManifest{DeleteManifest: &metav1.DeleteManifest{Repository: "q/a", Digest: s.digest("@m-b").Bytes()}}})
	s.wantDay("p", 0, "false 0 0 [2 0 4]")

	s.clock = day
	s.pull("p/a", "a", 1)
	s.accepted(measureDay(0))
	s.store("p/a", "c", 1000)
	s.accepted(measureDay(0)) // from a deposed leader
	s.wantDay("p", 0, "true 70 0 [2 0 4]")
	s.wantDay("q", 0, "true 0 5 [0 0 9]")
	s.wantDay("new", 0, "true 0 0 []")
	s.wantDay(AllProjects, 0, "true 70 5 [2 0 13]")
	s.wantDay("p", 1, "false 0 0 [1]")
}

func TestManyProjectsAreMeasuredInStepsAndEachOnce(t *testing.T) {
	s := newDays(t, version9)
	const projects = cleanupStep + 3
	for i := range projects {
		s.store(fmt.Sprintf("p%03d/a", i), "a", 10)
	}
	s.pull("p001/a", "a", 1)
	s.accepted(measureDay(0))
	if s.wantDay(AllProjects, 0, "false 0 0 [1]"); s.dayRows() != cleanupStep+1 || !s.dayDue(0) {
		t.Errorf("after one step: %d rows, due: %v", s.dayRows(), s.dayDue(0))
	}
	s.accepted(measureDay(0))
	s.wantDay(AllProjects, 0, fmt.Sprintf("true %d 0 [1]", 10*projects))
	s.wantDay("p202", 0, "true 10 0 []")
}

func TestRecordingADayDeletesAtMostOneOldDay(t *testing.T) {
	s := newDays(t, version9)
	s.store("p/a", "a", 70)
	s.must("put repo=empty/a digest=@m-e")
	s.pull("p/a", "a", 1)
	s.pull("empty/a", "e", 1)
	for number := range int64(DaysKept) {
		s.accepted(measureDay(number))
	}
	s.wantDay("empty", 0, "true 0 0 [1]")
	s.wantDay("p", DaysKept, "false 0 0 []")

	s.accepted(measureDay(100 * DaysKept))
	s.wantDay("p", 100*DaysKept, "true 70 0 []")
	s.wantDay("p", 0, "false 0 0 []")
	s.wantDay("p", 1, "true 70 0 []")
	if n := s.dayRows(); n != 2*DaysKept {
		t.Errorf("got %d rows, expected one of p and one of all for each day", n)
	}
}

func TestNoDayIsDueBeforeTheFirstProjectOrTwice(t *testing.T) {
	s := newDays(t, version9)
	s.clock = 5 * day
	due := []bool{s.dayDue(4)}
	s.store("p/a", "a", 70)
	due = append(due, s.dayDue(4), s.dayDue(5))
	s.accepted(measureDay(5))
	if due = append(due, s.dayDue(5), s.dayDue(6)); !slices.Equal(due, []bool{false, false, true, false, true}) {
		t.Errorf("due: %v", due)
	}
}

func TestDailyUsageIsNotRecordedBeforeUpgrade(t *testing.T) {
	s := newDays(t, version9-1)
	s.store("p/a", "a", 70)
	s.pull("p/a", "a", 1)
	results, err := s.apply(measureDay(0))
	if err != nil || results[0].GetRefusal().GetKind() != metav1.Kind_KIND_UNSUPPORTED || s.dayRows() > 0 || s.dayDue(0) {
		t.Errorf("got %v, %v, %d rows, due: %v", results, err, s.dayRows(), s.dayDue(0))
	}
}

func TestTheLargestProjectsComeFirstAndAllAreInTheSum(t *testing.T) {
	s := newDays(t, version9)
	for i, size := range []int{3, 9, 1, 7} {
		s.store(fmt.Sprintf("p%d/a", i), fmt.Sprint(i), size)
	}
	v := s.state.View()
	defer v.Close()
	all, largest, err := v.Days().Weights(2)
	if got := fmt.Sprint(all, largest, err); got != "{** 20 0} [{p1 9 0} {p3 7 0}] <nil>" {
		t.Error(got)
	}
}

// daysLog returns a log with pulls, which measures a day and the later day that reuses its slot.
func daysLog(t testing.TB) []LogEntry {
	s := &storyRunner{t: t, state: newState(t), names: map[string]string{}}
	s.must("init version=9\nterm n=1\npush repo=p/a id=u1 digest=@a size=70\nput repo=p/a digest=@m-a blobs=@a\nput repo=q/a digest=@m-e")
	s.clock = 3 * hour
	s.pull("p/a", "a", 2)
	s.pull("q/a", "e", 1)
	s.accepted(measureDay(0), measureDay(DaysKept))
	s.pull("p/a", "a", 3)
	s.accepted(measureDay(1))
	return s.log
}
