package proxy_test

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/blobs/remotetest"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// TestProjectAdminManagesOnlyOwnProxies verifies that a project admin cannot use the cluster's remote and its
// credentials, claim a namespace, or configure another project.
func TestProjectAdminManagesOnlyOwnProxies(t *testing.T) {
	run(t, func(w *testCluster) {
		w.applyPolicy(&metav1.Policy{Rules: []*metav1.Rule{{Name: "a", Who: []string{"user:ann"}, Role: "admin", Repositories: []string{"team/**"}}}})
		w.must(w.propose(&metav1.Command{Kind: &metav1.Command_PutRemote{PutRemote: &metav1.PutRemote{Remote: &metav1.Remote{Name: "team/own", Url: remotetest.URL}}}}))
		w.must(w.setProxy(func(p *metav1.Proxy) {
			p.Repositories, p.Remote, p.Namespaces = "team/ns/**", "team/own", []string{"a.io"}
		}))
		set := func(pattern, remote, ns string) *metav1.Command {
			p := &metav1.Proxy{Repositories: pattern, Remote: remote, Allow: []string{"**"}, Namespaces: strings.Fields(ns)}
			return &metav1.Command{Kind: &metav1.Command_SetProxy{SetProxy: &metav1.SetProxy{Proxy: p}}}
		}
		remove := func(pattern string) *metav1.Command {
			return &metav1.Command{Kind: &metav1.Command_RemoveProxy{RemoveProxy: &metav1.RemoveProxy{Repositories: pattern}}}
		}
		for _, c := range []struct {
			command *metav1.Command
			want    string
		}{
			{set("team/a/**", "hub", ""), "KIND_UNKNOWN"},
			{set("team/a/**", "", ""), "KIND_INVALID"},
			{set("team/a/**", "team/own", "docker.io"), "KIND_DENIED"},
			{set("other/**", "team/own", ""), "KIND_DENIED"},
			{set("**", "team/own", ""), "KIND_DENIED"},
			{remove("hub/**"), "KIND_DENIED"},
			{remove("team/ns/**"), "KIND_DENIED"},
			{&metav1.Command{Kind: &metav1.Command_FollowTag{FollowTag: &metav1.FollowTag{Repository: "team/app", Tag: "v1"}}}, "KIND_DENIED"},
			{set("team/a/**", "team/own", ""), "KIND_UNSPECIFIED"},
			{set("team/a/**", "team/own", ""), "KIND_CONFLICT"},
			{&metav1.Command{Kind: &metav1.Command_RemoveRemote{RemoveRemote: &metav1.RemoveRemote{Name: "team/own"}}}, "KIND_PRECONDITION"},
			{remove("team/a/**"), "KIND_UNSPECIFIED"},
		} {
			c.command.Envelope = &metav1.Envelope{Actor: &metav1.Actor{Name: "user:ann", Subject: "user:ann"}}
			w.equal(c.command.String(), meta.KindOf(w.propose(c.command)), c.want)
		}
		w.equal("a namespace that is taken", meta.KindOf(w.propose(set("other/**", "hub", "a.io"))), metav1.Kind_KIND_CONFLICT)
		w.must(w.propose(remove("team/ns/**")))
		w.must(w.propose(set("other/**", "hub", "a.io")))
		w.must(w.propose(&metav1.Command{Kind: &metav1.Command_RemoveRemote{RemoveRemote: &metav1.RemoveRemote{Name: "team/own"}}}))
	})
}
