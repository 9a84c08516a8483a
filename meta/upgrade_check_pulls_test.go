package meta

import (
	"fmt"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func TestTheUpgradeCheckNamesPullsThatWillBeDenied(t *testing.T) {
	for name, prepare := range map[string]func(*admissionFixture) (revoked Digest, want string){
		"index": func(c *admissionFixture) (Digest, string) {
			platform := c.image("amd64")
			index := c.releaseIndex(platform)
			c.must(c.move(index))
			return platform, "that succeed now: " + app + "@" + index.String()
		},
		"self tag": func(c *admissionFixture) (Digest, string) {
			d := c.imageOf("application/vnd.cncf.flux.config.v1+json", "application/vnd.cncf.flux.content.v1.tar+gzip", "flux", "")
			c.must(c.put(app, d, tagsOfSubject(d)[0]))
			c.sign(d, "ci")
			c.examine(app, d)
			c.must(c.move(d))
			return d, "that succeed now: " + app + ":" + tagsOfSubject(d)[0]
		},
		"evicted": func(c *admissionFixture) (Digest, string) {
			c.by = Fetcher()
			c.must(c.text(`set_proxy {proxy {repositories: "a/**" allow: "**"}}`))
			return digestOf("evicted"), "after their eviction: a/**"
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newAdmissionFixtureOfVersion(t, version11)
			c.signed = map[Digest]*metav1.Judgement{}
			c.policy(signedProdPulls)
			d, want := prepare(c)
			expect := func(named bool) {
				findings, err := c.view().CheckUpgrade(c.wall)
				if err != nil || strings.Contains(fmt.Sprint(findings), want) != named {
					t.Errorf("revoked %v: got %v, %v", named, findings, err)
				}
			}
			expect(false)
			c.must(c.revoke("IMAGE", d.Bytes(), ""))
			expect(true)
		})
	}
}
