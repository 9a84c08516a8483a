package meta

import (
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

func (c *admissionFixture) releaseIndex(platforms ...Digest) Digest {
	index := c.indexOf(platforms...)
	c.sign(index, "ci")
	c.examine(app, index)
	return index
}

func TestRevokingAnIndexRevokesItsSignedPlatforms(t *testing.T) {
	c := newAdmissionFixture(t, twoSigners+signedPulls)
	own, shared := c.release("own"), c.release("shared")
	c.releaseIndex(shared)
	c.must(c.revoke("IMAGE", c.releaseIndex(own, shared).Bytes(), ""))
	c.pulls("", own, "denied")
	c.pulls("", shared, "quiet")
	c.expect(c.move(own), "denied", "revoked")
	c.expect(c.promote(own, "b/app"), "denied", "revoked")
}

func TestARevocationOutlastsTheTagThatAPolicySelects(t *testing.T) {
	c := newAdmissionFixture(t, twoSigners+strings.Replace(signedPulls, "}", ` tags: "prod"}`, 1))
	platform, unreleased := c.image("bad"), c.release("unreleased")
	bad := c.releaseIndex(platform)
	c.must(c.move(bad))
	c.must(c.move(c.release("fix")))
	c.must(c.revoke("KEY", sumOf("ci"), ""))
	c.pulls("", bad, "denied")
	c.pulls("", platform, "denied")
	c.pulls("", unreleased, "quiet")

	before, err := c.view().Suppose()
	c.must(err)
	before.system = &metav1.System{Version: version11}
	findings, err := before.CheckUpgrade(c.wall)
	c.must(err)
	if len(findings) != 2 || !strings.Contains(findings[0].Message, bad.String()) || !strings.Contains(findings[1].Message, app+":prod") {
		t.Errorf("got the upgrade findings %v", findings)
	}
}

func TestOnlyAnAttachedSignatureIsExemptFromPolicies(t *testing.T) {
	c := newAdmissionFixture(t, twoSigners+signedPulls)
	image, attestation := c.image("app"), c.attestation("provenance")
	c.pulls("", attestation, "denied")
	c.indexOf(image, attestation)
	for _, d := range []Digest{attestation, c.cosign(image, "ci"), c.cosign(image, "qa")} {
		c.pulls("", d, "quiet")
	}
}

func TestCleanupKeepsTheIndexThatSignsATaggedPlatform(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	platform := c.image("amd64")
	index := c.releaseIndex(platform)
	c.must(c.put(app, index, "dev"))
	c.must(c.move(platform))
	expectRemoved := func(tags string, want int) {
		t.Helper()
		r, err := c.view().Retention()
		c.must(err)
		r.Policy = &metav1.RetentionPolicy{Rules: []*metav1.RetentionRule{
			{Name: "r", Repositories: []string{app}, Tags: []string{tags}, DeleteAfter: new(int64), DeleteReplaced: new(int64)},
		}}
		plan, err := r.Judge(app, func() error { return nil })
		c.must(err)
		got := 0
		for _, command := range plan.Commands(1) {
			got += len(command.GetTags())
		}
		if got != want {
			t.Errorf("a rule for %s deletes %d tags and images, want %d", tags, got, want)
		}
	}
	expectRemoved("dev", 0)
	expectRemoved("*", 2)
	c.must(c.text(`delete_tag {repository: %q tag: "dev"}`, app))
	for range 3 {
		c.wall += units.Day
		c.must(c.text(`tidy {}`))
	}
	expectRemoved("dev", 0)
	if garbage, _, _, _, err := c.view().Untagged(UntaggedCursor{}, 10, 10); len(garbage) > 0 || err != nil {
		t.Errorf("gc.untagged deletes %d manifests, %v", len(garbage), err)
	}
}
