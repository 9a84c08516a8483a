package meta

import (
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// setProxyVerb is the story command that sets a proxy. The argument "fetched" makes the proxy the actor of any command.
func setProxyVerb(c *metav1.Command, a args) {
	p := &metav1.Proxy{Repositories: a.str("repos"), Remote: a.str("remote"), Allow: []string{"**"}, Namespaces: strings.Fields(a.str("ns"))}
	c.Kind = &metav1.Command_SetProxy{SetProxy: &metav1.SetProxy{Proxy: p}}
}

func removeProxyVerb(c *metav1.Command, a args) {
	c.Kind = &metav1.Command_RemoveProxy{RemoveProxy: &metav1.RemoveProxy{Repositories: a.str("repos")}}
}

func followTagVerb(c *metav1.Command, a args) {
	follow := &metav1.FollowTag{Repository: a.str("repo"), Tag: a.str("tag")}
	if a.flag("digest") {
		follow.Digest = a.dig("digest").Bytes()
	}
	if a.flag("before") {
		follow.Before = a.dig("before").Bytes()
	}
	c.Kind = &metav1.Command_FollowTag{FollowTag: follow}
}

func evictImageVerb(c *metav1.Command, a args) {
	c.Kind = &metav1.Command_EvictImage{EvictImage: &metav1.EvictImage{Repository: a.str("repo"), Digest: a.dig("digest").Bytes(), Judged: 1000}}
}

const aProxy = `
init version=8
term n=1 keep=1h
remote name=hub
proxy repos=hub/** remote=hub ns=docker.io
put repo=hub/a digest=@i children=@amd,@arm fetched
put repo=hub/a digest=@amd blobs=@l,@absent fetched
push repo=hub/a id=u digest=@l size=5 fetched
follow repo=hub/a tag=v1 digest=@i fetched
`

func proxyLog(t testing.TB) []LogEntry {
	return storyLog(t, aProxy+`follow repo=hub/a tag=v1 digest=@i fetched
follow repo=hub/a tag=v1 digest=@amd before=@i fetched
follow repo=hub/a tag=v1 before=@amd fetched
evict repo=hub/a digest=@i fetched
remove-proxy repos=hub/**
`)
}

func TestProxyWriteRestrictions(t *testing.T) {
	s := newStoryRunner(t)
	s.must(strings.TrimSpace(aProxy) + "\nput repo=team/a digest=@m")
	for _, c := range [][2]string{
		{"put repo=team/a digest=@n blobs=@absent fetched", "is not a pull-through cache"},
		{"put repo=hubby/a digest=@n fetched", "is not a pull-through cache"},
		{"evict repo=team/a digest=@m fetched", "is not a pull-through cache"},
		{"evict repo=team/a digest=@m", "is in use"},
		{"follow repo=hub/a tag=v1 digest=@amd fetched", "precondition"}, // a late response from the upstream
		{"follow repo=hub/a tag=v2 digest=@arm fetched", "is not in repository"},
		{"follow repo=hub/a tag=amd digest=@amd fetched", "ok"},
		{"evict repo=hub/a digest=@i fetched", "ok"},
		{"delete-manifest repo=hub/a digest=@amd", "ok"}, // it stayed, because it had its own tag
	} {
		if got := s.runEntry([]string{c[0]}); !strings.Contains(got, c[1]) {
			t.Errorf("%s: got %s, expected %s", c[0], got, c[1])
		}
	}
	v := s.state.View()
	defer v.Close()
	var held []bool
	closed(t, v.History().EachHeld(func(_ Life, _ Digest, row *metav1.HeldManifest) error {
		held = append(held, row.GetFetched())
		return nil
	}))
	if len(held) != 1 || !held[0] {
		t.Errorf("the trash has %v, expected what was deleted, marked as fetched", held)
	}
}
