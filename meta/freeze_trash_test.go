package meta

import (
	"strings"
	"testing"
)

func TestTheTrashOutlastsAFreeze(t *testing.T) {
	for _, end := range []string{"freeze repos=a/**", "tidy"} {
		s := newStoryRunner(t)
		expectAfter := func(hours int64, want string) {
			t.Helper()
			s.clock += hours * hour
			s.accept("tidy")
			if got := s.runEntry([]string{"content?"}); !strings.Contains(got, want) {
				t.Errorf("%s: after %d more hours: got %s, expected %s", end, hours, got, want)
			}
		}
		s.accept("init version=12\nterm n=1 keep=2h")
		s.accept("put repo=a/x digest=@m tags=v1\nput repo=a/y digest=@n tags=v1\nput repo=b/x digest=@o tags=v1")
		s.accept("delete-manifest repo=a/x digest=@m\ndelete-repo repo=a/y limit=10\ndelete-manifest repo=b/x digest=@o")
		s.accept("freeze repos=a/** ttl=100h why=audit")
		expectAfter(3, "held=[@m @n]")
		expectAfter(96, "held=[@m @n]")
		if end == "tidy" {
			s.clock += hour
		}
		s.accept("%s\nput repo=a/x digest=@later tags=v2\ndelete-manifest repo=a/x digest=@later", end)
		expectAfter(23, "held=[@m @n]")
		s.accept("restore repo=a/x tag=v1")
		expectAfter(1, "live=[@m] held=[]")
		if v := s.view(); v.hasPrefix(prefixKey(nil, rangeEndedFreeze)) {
			t.Error("the ended freeze is still stored")
		}
	}
}
