package meta

import (
	"strings"
	"testing"
)

// repositoryWithHistory returns a state in which a/old has 300 history entries before those of the images that the robot has pushed:
// released was prod, and own was dev-own.
func repositoryWithHistory(t *testing.T, version int) *storyRunner {
	s := smallRepository(t, version)
	s.accept(`rule name=ci who=user:ci role=maintainer repos=** tags=dev-*
		put as=user:ci repo=a/old digest=@released tags=dev-own
		put as=user:ci repo=a/old digest=@own tags=dev-own
		put repo=a/old digest=@released tags=prod
		put repo=a/old digest=@m tags=prod,dev-own`)
	for i := range 301 {
		s.accept("put repo=a/old digest=@build%d tags=dev-1", i)
	}
	s.expireTrash()
	return s
}

func (s *storyRunner) expireTrash() {
	s.clock += 201 * hour
	for more := true; more; {
		more = strings.Contains(s.accept("tidy"), "more=true")
	}
}

func (s *storyRunner) wantFormerTagsApply(repository string) {
	s.t.Helper()
	s.reject("denied", "delete-manifest as=user:ci digest=@released repo="+repository)
	s.accept("delete-manifest as=user:ci digest=@own repo=%s", repository)
	s.accept("delete-manifest as=user:ci digest=@build7 repo=%s", repository)
}

func TestFormerTagsAreIndexedAfterAnUpgrade(t *testing.T) {
	s := repositoryWithHistory(t, version11)
	s.accept("raise_version {version: %d}", version12)
	for range 2 {
		s.reject("conflict", "delete-manifest as=user:ci repo=a/old digest=@released")
		if chores, err := s.view().Chores(); len(chores) == 0 {
			t.Fatalf("no chore continues the backfill: %v", err)
		}
		s.accept("tidy")
	}
	s.wantFormerTagsApply("a/old")
}

func TestFormerTagsMoveAndEndWithTheirRepository(t *testing.T) {
	s := repositoryWithHistory(t, NewestVersion)
	s.accept(`start_rename {from: "a/old" repository: "b/new"}`)
	for more := true; more; {
		more = strings.Contains(s.accept(`continue_rename {from: "a/old" repository: "b/new" limit: 300}`), "more=true")
	}
	s.wantFormerTagsApply("b/new")
	s.accept("delete-repo repo=b/new limit=1000")
	s.expireTrash()
	s.expireTrash()
	if left := rowsOf(s.view(), rangeHistory, rangeFormerTag); len(left) > 0 {
		t.Errorf("%d rows of the history are left", len(left))
	}
}
