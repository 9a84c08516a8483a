package console

import (
	"errors"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/api/admin"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestAnImageOpenedByDigestShowsOnlyTheRulesThatApplyToIt(t *testing.T) {
	const warning = "does not pass a signature or vulnerability policy"
	s := newImageFixture(t)
	dev := s.plain("shop/app", "dev", "dev-1")
	index, platform, _ := s.index("shop/app", "prod", "prod-1")
	sbom, chart := s.artifact("shop/app", "application/spdx+json", &index), s.chart("shop/app", "1.0.0")
	for revision, tags := range [][]string{{"prod-*"}, nil} {
		s.command(&metav1.Command{Kind: &metav1.Command_SetVerdictPolicy{SetVerdictPolicy: &metav1.SetVerdictPolicy{
			Revision: uint64(revision),
			Policy: &metav1.VerdictPolicy{
				Signers:      []*metav1.Signer{{Name: "release", Kind: &metav1.Signer_Key{Key: &metav1.KeySigner{Pem: "key"}}}},
				Requirements: []*metav1.Requirement{{Name: "signed", Repositories: []string{"shop/**"}, Tags: tags, Signers: []string{"release"}}},
			},
		}}})
		for reference, warns := range map[string]bool{
			"dev-1": tags == nil, dev.Digest.String(): tags == nil, chart.Digest.String(): tags == nil, sbom.Digest.String(): false,
			"prod-1": true, index.Digest.String(): true, platform.Digest.String(): true,
		} {
			for _, page := range []testPage{s.get(shopApp.ImageURL(reference)), s.get(shopApp.SecurityURL(reference))} {
				if warns {
					page.has(warning)
				} else {
					page.lacks(warning)
				}
			}
		}
	}
}

func createCache(s *imageFixture, pattern string) {
	remote := &metav1.Remote{Name: "hub", Url: "https://upstream.example"}
	s.command(&metav1.Command{Kind: &metav1.Command_PutRemote{PutRemote: &metav1.PutRemote{Remote: remote}}})
	proxy := &metav1.Proxy{Repositories: pattern, Remote: "hub", Allow: []string{"**"}}
	s.command(&metav1.Command{Kind: &metav1.Command_SetProxy{SetProxy: &metav1.SetProxy{Proxy: proxy}}})
}

func TestAnEmptyPageSuggestsNoPushThatWouldBeDenied(t *testing.T) {
	freeze := func(s *imageFixture, pattern string) {
		set := &metav1.SetFreeze{Repositories: pattern, Reason: "audit", Ttl: int64(time.Hour)}
		s.command(&metav1.Command{Kind: &metav1.Command_SetFreeze{SetFreeze: set}})
	}
	for want, deny := range map[string]func(*imageFixture, string){"docker pull": createCache, "cannot be added": freeze} {
		s := newImageFixture(t)
		deny(s, "**")
		s.get("/ui/").has(want)

		s = newImageFixture(t)
		s.command(&metav1.Command{Kind: &metav1.Command_CreateProject{CreateProject: &metav1.CreateProject{Project: "hub"}}})
		s.get("/ui/projects/hub").has("docker push")
		deny(s, "hub/**")
		s.get("/ui/projects/hub").has(want)
		s.get("/ui/projects/hub").lacks("docker push")
	}
	newHarness(t, func(c *admin.Config) { c.ReadOnly = errors.New("read-only") }).get("/ui/").has("cannot be added")
}

func TestAnAnonymousVisitorLearnsThatAProjectIsACache(t *testing.T) {
	s := imageFixtureOn(t, newLoginHarness)
	s.command(&metav1.Command{Kind: &metav1.Command_CreateProject{CreateProject: &metav1.CreateProject{Project: "hub", Public: true}}})
	createCache(s, "hub/**")
	s.get("/ui/projects/hub").has("This is a pull-through cache", "docker pull")
}

func TestAUserWithoutARoleIsNotAdvisedToPush(t *testing.T) {
	g := newLoginHarness(t)
	g.grant("user:ann", "admin", "shop/**")
	g.logIn("ben").get(home).lacks("docker push")
	g.command(`create_project {project: "hub" public: true}`)
	g.get("/ui/projects/hub").has("you need a role")
}

func TestARepositorySuggestsLatestBeforeANewerTag(t *testing.T) {
	s := newImageFixture(t)
	s.plain("shop/app", "a", "latest")
	s.plain("shop/app", "b", "dev")
	page := s.get("/ui/repositories/shop/app")
	page.has("shop/app:latest")
	page.lacks("shop/app:dev")
}
