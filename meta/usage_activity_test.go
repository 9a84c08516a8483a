package meta

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// activity returns the pulls and the last push of a repository and of its project.
func (s *storyRunner) activity(repository string) (pulls, lastPush [2]int64) {
	v := s.state.View()
	defer v.Close()
	row, use := v.repository(repository), v.usage(ProjectOf(repository))
	return [2]int64{row.GetPulls(), use.GetPulls()}, [2]int64{row.GetLastPush(), use.GetLastPush()}
}

func TestTotalsCountImagesButNotPlatformsOrSignatures(t *testing.T) {
	s := newStoryRunner(t)
	s.play("init version=10\nterm n=1\nput repo=a/other digest=@o\ntick by=1h\nput repo=a/app digest=@amd\nput repo=a/app digest=@index children=@amd tags=v1")
	_, first := s.activity("a/app")
	s.play("tick by=1h\nput repo=a/app digest=@sig subject=@index\nput repo=a/app digest=@cosign tags=sha256-" + digestOf("index").String()[7:] + ".sig")
	for _, name := range []string{"app digest=@index", "app digest=@amd", "app digest=@sig", "app digest=@cosign", "other digest=@o"} {
		s.must("pulls n=3 repo=a/" + name)
	}
	if pulls, last := s.activity("a/app"); pulls != [2]int64{3, 6} || last != first || last[0] == 0 || last[0] != last[1] {
		t.Errorf("got pulls %v and last pushes %v, expected 3 and 6, and %v", pulls, last, first)
	}
	s.must("put repo=a/app digest=@amd tags=v2\ndelete-manifest repo=a/app digest=@index\ndelete-repo repo=a/other limit=100")
	if pulls, last := s.activity("a/app"); pulls != [2]int64{3, 3} || last[1]-first[1] < int64(time.Hour) {
		t.Errorf("got pulls %v and last pushes %v, expected 3 and 3, and an hour after %v", pulls, last, first)
	}
}

func TestUpgradeComputesTotalsWhilePullsContinue(t *testing.T) {
	const images = cleanupStep + 10
	s := newStoryRunner(t)
	s.play("init version=9\nterm n=1\ntick by=1h")
	pullAll := func() {
		var entry []string
		for i := range images {
			entry = append(entry, fmt.Sprintf("pulls repo=a/r%d digest=@m n=1", i))
		}
		s.runEntry(entry)
	}
	for i := range images {
		s.must(fmt.Sprintf("put repo=a/r%d digest=@m tags=v1", i))
	}
	pullAll()
	if pulls, last := s.activity("a/r99"); pulls != [2]int64{} || last != [2]int64{} {
		t.Errorf("version 9 wrote %v and %v", pulls, last)
	}
	s.must("raise-version to=10")
	rounds := int64(1)
	for ; len(s.pendingCleanup()) > 0 && rounds < 10; rounds++ {
		s.must("tidy")
		pullAll()
	}
	if pulls, last := s.activity("a/r99"); rounds != 5 || pulls != [2]int64{rounds, rounds * images} || last[0] == 0 || last[1] == 0 {
		t.Errorf("after %d rounds: got pulls %v and last pushes %v", rounds, pulls, last)
	}
}

// play is like must, and also accepts lines that advance the clock.
func (s *storyRunner) play(story string) {
	s.t.Helper()
	for line := range strings.SplitSeq(story, "\n") {
		if strings.HasPrefix(line, "tick ") {
			s.runEntry([]string{line})
		} else {
			s.must(line)
		}
	}
}
