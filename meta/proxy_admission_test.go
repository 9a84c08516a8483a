package meta

import (
	"fmt"
	"slices"
	"strings"
	"testing"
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
	const (
		cached = "a/c/app"
		admin  = `{proxy {repositories: "a/c/**" allow: "lib/**" `
		lead   = "as=user:lead " + admin
		own    = `remote: "a/own"`
		hub    = `remote: "hub"`
	)
	for name, c := range map[string]struct {
		steps  []string
		denied bool
	}{
		"project's remote":      {[]string{admin + own}, true},
		"shared remote":         {[]string{lead + hub}, true},
		"operator's cache":      {[]string{admin + hub}, false},
		"unchanged source":      {[]string{admin + hub, lead + hub}, false},
		"changed by project":    {[]string{admin + hub, lead + hub + ` upstream: "other"`}, true},
		"widened by project":    {[]string{admin + hub, lead + hub + ` allow: "**"`}, true},
		"saved by operator":     {[]string{lead + hub, admin + hub}, true},
		"replaced by operator":  {[]string{lead + own, admin + hub}, false},
		"replaced after a pull": {[]string{lead + own, "fetch", admin + hub}, true},
		"operator's is nested":  {[]string{`{proxy {repositories: "a/**" allow: "**" ` + own, admin + hub}, false},
		"deleted":               {[]string{lead + own, "delete"}, true},
		"operator's is deleted": {[]string{admin + hub, "delete"}, false},
		"upgraded":              {[]string{lead + hub, "finalize"}, true},
		"operator's upgraded":   {[]string{admin + hub, "finalize"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s, version := newStoryRunner(t), version12
			if slices.Contains(c.steps, "finalize") {
				version = version11
			}
			s.accept("init version=%d\nterm n=1\nremote name=a/own\nremote name=hub shared", version)
			s.accept("rule name=lead who=user:lead role=admin repos=a/**")
			setPolicy := func() {
				s.accept(`set_verdict_policy {revision: %d policy {%s}}`, s.view().VerdictPolicy().GetRevision(), signedProd+cleanProd)
			}
			for _, step := range c.steps {
				switch step {
				case "delete":
					s.accept("put fetched repo=%s digest=@m\nremove-proxy repos=a/c/**", cached)
				case "fetch":
					s.accept("put fetched repo=%s digest=@m", cached)
				case "finalize":
					setPolicy()
					findings, err := s.view().CheckUpgrade(0)
					if err != nil || strings.Contains(fmt.Sprint(findings), "a/c/**") != c.denied {
						t.Errorf("got the upgrade findings %v, %v", findings, err)
					}
					s.accept("raise_version {version: 12}")
				default:
					s.accept("set_proxy %s} revision: %d}", step, s.view().proxyAt("a/c/").GetSet().GetIndex())
				}
			}
			setPolicy()
			v := s.view()
			pull, err := v.JudgePull(cached, "prod", digestOfName("@m"), 0)
			if err != nil || (pull.Denial(true) != nil) != c.denied {
				t.Errorf("got %v, %v", pull, err)
			}
			if v.policyOf(cached).GetGates()[0].GetRefusePulls() != c.denied || v.VerdictPolicy().GetGates()[0].GetRefusePulls() {
				t.Errorf("got the rules %v", v.policyOf(cached))
			}
		})
	}
}

func TestAProjectAdminCannotStopThePullsOfTheOperatorsCache(t *testing.T) {
	s := newStoryRunner(t)
	s.accept("init version=12\nterm n=1\nremote name=hub shared\nrule name=lead who=user:lead role=admin repos=a/**")
	s.accept(`set_verdict_policy {policy {%s}}`, signedProd)
	set := func(as, prefix, allow string, denied bool) {
		t.Helper()
		got := s.runEntry([]string{fmt.Sprintf(`set_proxy %s{proxy {repositories: "%s**" remote: "hub" allow: %q} revision: %d}`,
			as, prefix, allow, s.view().proxyAt(prefix).GetSet().GetIndex())})
		if strings.Contains(got, "denied") != denied {
			t.Errorf("%s%s with %s: got %s", as, prefix, allow, got)
		}
	}
	const lead = "as=user:lead "
	set("", "a/c/", "lib/**", false)
	set(lead, "a/c/", "**", true)
	set(lead, "a/c/", "lib/app", false)
	s.accept("put fetched repo=a/c/lib/app digest=@m\nremove-proxy repos=a/c/**")
	set(lead, "a/c/", "lib/**", true)
	set(lead, "a/own/", "lib/**", false)
	set(lead, "a/own/", "**", false)
}

func TestOnlyARegistryAdminTakesOverAFilledCache(t *testing.T) {
	s := newStoryRunner(t)
	s.accept("init version=12\nterm n=1\nremote name=a/own\nremote name=hub shared\nrule name=lead who=user:lead role=admin repos=a/**")
	for _, prefix := range []string{"a/c", "a/c/nested", "a/c/deleted"} {
		s.accept(`set_proxy as=user:lead {proxy {repositories: "%s/**" remote: "hub" allow: "**"}}`, prefix)
		s.accept("put fetched repo=%s/app digest=@m", prefix)
	}
	s.accept("remove-proxy repos=a/c/deleted/**")
	for _, c := range []struct {
		as, remote string
		ofProject  bool
	}{{"as=user:lead ", "hub", true}, {"", "a/own", true}, {"", "hub", false}} {
		got := s.runEntry([]string{fmt.Sprintf(`set_proxy %s{proxy {repositories: "a/c/**" remote: %q allow: "**"} revision: %d take_over: true}`,
			c.as, c.remote, s.view().proxyAt("a/c/").GetSet().GetIndex())})
		for repository, want := range map[string]bool{"a/c/app": c.ofProject, "a/c/deleted/app": c.ofProject, "a/c/nested/app": true} {
			if s.view().inProjectProxy(repository) != want {
				t.Errorf("%v: %s: expected %v for %s", c, got, want, repository)
			}
		}
	}
}
