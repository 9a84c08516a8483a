package meta

import (
	"fmt"
	"strings"
	"testing"
)

func TestUpstreamListingsExistOnlyWithTheirContent(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=10\nterm n=1\nremote name=hub\nproxy repos=hub/** remote=hub\nput repo=hub/a digest=@m fetched\nput repo=team/a digest=@m")
	record := func(repository, subject, response string) string {
		var packed []byte
		if subject != "" {
			packed = s.digest(subject).Bytes()
		}
		return fmt.Sprintf("record_upstream {repository: %q subject: %s %s}", repository, quoted(packed), response)
	}
	for _, c := range []struct {
		command, want string
		rows          int
	}{
		{record("team/a", "", `list: "x"`), "has no cached content", 0},
		{record("hub/b", "", `list: "x"`), "has no cached content", 0},
		{record("hub/a", "@other", `list: "x"`), "is not in repository", 0},
		{record("hub/a", "@m", `absent_tag: "v1"`), "expected a fallback or cosign tag", 0},
		{record("hub/a", "@m", fmt.Sprintf("list: %q", strings.Repeat("x", 64<<10+1))), "at most 65536", 0},
		{record("hub/a", "", `list: "x"`), "ok", 1},
		{record("hub/a", "@m", `list: "x"`), "ok", 2},
		{"delete-manifest repo=hub/a digest=@m", "ok", 1},
		{`delete_repository {repository: "hub/a" limit: 100}`, "ok", 0},
	} {
		got := s.runEntry([]string{c.command})
		v, rows := s.state.View(), 0
		v.scan(prefixKey(nil, rangeUpstreamListing), nil, func(_, _ []byte) bool { rows++; return true })
		v.Close()
		if !strings.Contains(got, c.want) || rows != c.rows {
			t.Errorf("%.100s: got %s and %d rows, expected %s and %d", c.command, got, rows, c.want, c.rows)
		}
	}
}

func TestAnUpstreamsDenialReturnsFromTheTrash(t *testing.T) {
	s := newStoryRunner(t)
	s.accept("init version=12\nterm n=1 keep=100h\nremote name=hub\nproxy repos=hub/** remote=hub\nput repo=hub/a digest=@m tags=v1 fetched")
	s.accept(`record_upstream {repository: "hub/a" subject: %s denial: "revoked"}`, quoted(s.digest("@m").Bytes()))
	s.accept("remove-proxy repos=hub/**\ndelete-repo repo=hub/a limit=10")
	s.accept("restore-repo repo=hub/a\nrestore repo=hub/a tag=v1\nrestore-repo repo=hub/a done")
	if s.view().Proxies().UpstreamDenial("hub/a", s.digest("@m")) == nil {
		t.Error("the restored image is not denied")
	}
	s.accept("delete-repo repo=hub/a limit=10")
	s.expireTrash()
	if s.view().hasPrefix(prefixKey(nil, rangeUpstreamListing)) {
		t.Error("the denial outlasts the trash")
	}
}
