package meta

import (
	"fmt"
	"strings"
	"testing"
)

func TestDeletionsInACacheCanBeUndone(t *testing.T) {
	s := newStoryRunner(t)
	expect := func(line, want string) {
		t.Helper()
		if got := s.runEntry([]string{line}); !strings.Contains(got, want) {
			t.Fatalf("%s: got %q, expected %q", line, got, want)
		}
	}
	s.must("init version=12\nterm n=1 keep=100h\nremote name=hub\n" + `set_proxy {proxy {repositories: "hub/**" remote: "hub" allow: "**"}}`)
	s.must("put repo=hub/a digest=@a tags=v1 fetched\nretain tags=*")
	expect("plan? repo=hub/a", "remove=true")
	s.must("begin-run\nexpire-tags")
	expect("delete-repo repo=hub/a limit=10 fetched", "has images in the trash")
	s.must("restore repo=hub/a tag=v1")
	expect("content?", "tags=[v1] live=[@a]")

	s.must("delete-repo repo=hub/a limit=10\nrestore-repo repo=hub/a\nrestore repo=hub/a tag=v1\nrestore-repo repo=hub/a done")
	expect("content?", "tags=[v1] live=[@a]")

	// The upstream moves the tag, and then removes it.
	s.must("put repo=hub/a digest=@b tags=v1 fetched")
	expect("restore repo=hub/a tag=v1", "denied")
	s.must("follow repo=hub/a tag=v1 before=@b fetched")
	expect("restore repo=hub/a tag=v1", "denied")
}

func TestARestoreFromADeletedCacheKeepsAWithdrawal(t *testing.T) {
	for _, end := range []string{"tidy", "delete-repo repo=hub/a limit=10\nput repo=hub/a digest=@b tags=v2 fetched"} {
		s := newStoryRunner(t)
		s.must("init version=12\nterm n=1 keep=100h\nremote name=hub\n" + `set_proxy {proxy {repositories: "hub/**" remote: "hub" allow: "**"}}`)
		s.must("put repo=hub/a digest=@a tags=v1 fetched")
		v := s.state.View()
		restore := fmt.Sprintf("restore repo=hub/a tag=v1 life=%d", v.life("hub/a").Created)
		v.Close()
		s.must("delete-repo repo=hub/a limit=10\nput repo=hub/a digest=@a tags=v1 fetched\nfollow repo=hub/a tag=v1 before=@a fetched\n" + end)
		if got := s.runEntry([]string{restore}); !strings.Contains(got, "denied") {
			t.Errorf("after %q: got %q, expected a denial", end, got)
		}
	}
}
