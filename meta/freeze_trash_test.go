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

func TestTheTrashQuotaEvictsNothingThatAFreezeKeeps(t *testing.T) {
	s := newStoryRunner(t)
	s.accept("init version=12\nterm n=1 keep=1000h grace=1h")
	images := [][2]string{{"p/a", "@frozen"}, {"p/b", "@older"}, {"p/b", "@newer"}}
	for _, im := range images {
		s.accept("push repo=%s id=%s digest=%s-layer size=10", im[0], im[1][1:], im[1])
		s.accept("put repo=%s digest=%s blobs=%[2]s-layer tags=prod\nput repo=%[1]s digest=@next tags=prod", im[0], im[1])
	}
	s.runEntry([]string{"tick by=30h"})
	s.accept("begin-cycle untagged")
	for _, im := range images {
		s.accept("delete-untagged repo=%s manifests=%s", im[0], im[1])
	}
	expectAfter := func(hours int64, want string) {
		t.Helper()
		s.clock += hours * hour
		s.accept("tidy\ntidy project=p")
		if got := s.runEntry([]string{"content?"}); !strings.Contains(got, want) {
			t.Errorf("after %d more hours: got %s, expected %s", hours, got, want)
		}
		if chores, err := s.view().Chores(); len(chores) > 0 || err != nil {
			t.Errorf("got the chores %v, %v", chores, err)
		}
	}
	s.accept("freeze repos=p/a ttl=100h why=audit\nquota project=p held=12")
	expectAfter(0, "held=[@frozen @newer]")
	expectAfter(50, "held=[@frozen @newer]")
	s.accept("freeze repos=p/a")
	expectAfter(23, "held=[@frozen @newer]")
	s.accept("push repo=p/b id=later digest=@later-layer size=10")
	expectAfter(1, "held=[@newer]")
}

func TestTheTrashExpiresAfterOneDayBetweenFreezes(t *testing.T) {
	for _, frozen := range []int64{1, 8, 14, 22} {
		s := newStoryRunner(t)
		s.accept("init version=12\nterm n=1 keep=30m")
		s.accept("put repo=a/x digest=@m tags=v1\nput repo=a/y digest=@n tags=v1")
		s.accept("delete-manifest repo=a/x digest=@m\ndelete-repo repo=a/y limit=10")
		for h, unfrozen := int64(0), 0; unfrozen < 50; h++ {
			if got := s.runEntry([]string{"content?"}); unfrozen < 24 && !strings.Contains(got, "held=[@m @n]") {
				t.Fatalf("frozen for %dh a day: after %dh: got %s", frozen, h, got)
			}
			switch {
			case h%24 >= frozen:
				unfrozen++
			case h%12 == 0: // renews the longer freezes
				s.accept("freeze repos=a/** ttl=%dh why=nightly", frozen-h%24)
			}
			s.clock += hour
			s.accept("tidy")
		}
		if v := s.view(); v.hasPrefix(prefixKey(nil, rangeHeld)) || v.hasPrefix(prefixKey(nil, rangeLife)) {
			t.Errorf("frozen for %dh a day: the trash has not expired", frozen)
		}
	}
}
