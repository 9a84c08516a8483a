package meta

import (
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestPushPermissionExemptsNobodyInACache(t *testing.T) {
	for _, cached := range []bool{false, true} {
		c := newAdmissionFixture(t, twoSigners+signedPulls)
		want := "ok"
		if cached {
			c.by, want = Fetcher(), "denied"
			c.must(c.text(`set_proxy {proxy {repositories: "a/**" allow: "**"}}`))
			pull, err := c.view().JudgePull(app, "v1", c.build("uncached"), c.wall)
			c.must(err)
			c.expect(pull.Denial(true), want)
		}
		d := c.image("unsigned")
		pull, err := c.view().JudgePull(app, "", d, c.wall)
		c.must(err)
		c.expect(pull.Denial(false), "denied")
		c.expect(pull.Denial(true), want)
		c.expect(Promotion{From: app, Digest: d}.CheckSource(c.view(), true, c.wall), want)
	}
}

func TestAProjectAdminCannotBypassAPolicyWithACache(t *testing.T) {
	s := newStoryRunner(t)
	s.accept("init version=12\nterm n=1\nremote name=a/own\nremote name=a/other\nrule name=lead who=user:lead role=admin repos=a/**")
	setPolicy := func(rules string) {
		s.accept(`set_verdict_policy {revision: %d policy {%s}}`, s.view().VerdictPolicy().GetRevision(), rules)
	}
	const lead = "proxy as=user:lead repos=a/c/** remote="
	for _, rules := range []string{cleanProd, signedProd} {
		setPolicy(rules)
		s.reject("denied proxy: cache a/c/**: would bypass", lead+"a/own")
	}
	s.accept("proxy repos=a/c/** remote=a/own")
	for remote, want := range map[string]metav1.Kind{"a/own": metav1.Kind_KIND_UNSPECIFIED, "a/other": metav1.Kind_KIND_DENIED} {
		v := s.view()
		c := s.command(lead + remote)
		c.GetSetProxy().Revision = v.proxyAt("a/c/").GetSet().GetIndex()
		if _, err := v.Try(c); KindOf(err) != want {
			t.Errorf("update with %s: got %v", remote, err)
		}
	}
	setPolicy(twoSigners + signedPulls)
	s.accept("proxy as=user:lead repos=a/d/** remote=a/own")
}
