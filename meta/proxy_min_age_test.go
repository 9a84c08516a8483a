package meta

import (
	"fmt"
	"strings"
	"testing"
)

const minAgeProxy = `set_proxy {proxy {repositories: "hub/**" remote: "hub" allow: "**" min_age: 3600000000000}}`

func TestSightingsAndUpstreamTagsExpire(t *testing.T) {
	s := newStoryRunner(t)
	s.must("init version=10\nterm n=1\nremote name=hub\n" + minAgeProxy + "\nput repo=hub/a digest=@kept fetched\nput repo=hub/a digest=@gone fetched")
	var escaped strings.Builder
	for _, b := range s.digest("@kept").Bytes() {
		fmt.Fprintf(&escaped, `\x%02x`, b)
	}
	s.must(`note_upstream_tag fetched {repository: "hub/a" tag: "v1" digest: "` + escaped.String() + `"}`)
	rowsAfter := func(wait string) string {
		s.runEntry([]string{"tick by=" + wait})
		s.must("tidy")
		v := s.state.View()
		defer v.Close()
		return fmt.Sprint(v.sighting("hub/a", s.digest("@kept")) != nil, v.sighting("hub/a", s.digest("@gone")) != nil, v.upstreamTag("hub/a", "v1") != nil)
	}
	if got := rowsAfter("4800h"); got != "true true true" {
		t.Errorf("after 200 days: %s", got)
	}
	s.must("evict repo=hub/a digest=@gone fetched")
	if got := rowsAfter("4800h"); got != "true true false" {
		t.Errorf("200 days after the eviction: %s", got)
	}
	if got := rowsAfter("4800h"); got != "true false false" {
		t.Errorf("400 days after the eviction: %s", got)
	}
}
