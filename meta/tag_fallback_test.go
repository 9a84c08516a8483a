package meta

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// cosignCopy tags an index and its platform as `cosign copy` does.
func (c *admissionFixture) cosignCopy() (index, platform Digest) {
	platform = c.image("one")
	index = c.indexOf(platform)
	c.must(c.put(app, platform, tagsOfSubject(platform)[0]))
	c.must(c.put(app, index, tagsOfSubject(index)[0], "prod"))
	return index, platform
}

// runRetention applies a rule to the tag prod.
func (c *admissionFixture) runRetention(rule string) {
	c.must(c.text(`set_retention {policy {rules {name: "r" repositories: "a/**" tags: "prod" %s}}}`, rule))
	c.wall += 2 * units.Day
	c.must(c.text(`begin_run {repositories: "**"}`))
	run := c.view().Index()
	r, err := c.view().Retention()
	c.must(err)
	plan, err := r.Judge(app, func() error { return nil })
	c.must(err)
	for _, step := range plan.Commands(run) {
		c.must(c.do(&metav1.Command{Kind: &metav1.Command_ExpireTags{ExpireTags: step}}))
	}
}

func (c *admissionFixture) wantRows(manifests, tags int) {
	c.Helper()
	if m, n := c.rowsIn(rangeManifest), c.rowsIn(rangeTag); m != manifests || n != tags {
		c.Errorf("got %d manifests and %d tags, want %d and %d", m, n, manifests, tags)
	}
}

func TestASelfTagIsDeletedAndRestoredWithItsImage(t *testing.T) {
	c := newAdmissionFixture(t, "")
	c.cosignCopy()
	c.runRetention("delete_after: 0")
	c.wantRows(0, 0)
	c.must(c.restore())
	c.wantRows(2, 3)
}

func TestASelfTagDoesNotHideAReplacedImage(t *testing.T) {
	c := newAdmissionFixture(t, "")
	index, _ := c.cosignCopy()
	c.must(c.move(c.build("two")))
	var listed []Image
	_, err := c.view().WalkImages(&TagCursor{}, ListedImages, "", func(string) bool { return true }, 99, func(image Image) error {
		listed = append(listed, image)
		return nil
	})
	if err != nil || len(listed) != 2 || !slices.Contains(listed, Image{Repository: app, Digest: index, Untagged: true}) {
		t.Errorf("got %v, %v", listed, err)
	}
	byDigest := c.build("never had another tag")
	c.must(c.put(app, byDigest, tagsOfSubject(byDigest)[0]))
	c.runRetention("delete_replaced: 0")
	c.wantRows(2, 2)
}

func TestAProtectedSelfTagKeepsItsImage(t *testing.T) {
	c := newAdmissionFixture(t, "")
	c.cosignCopy()
	c.must(c.text(`apply_policy {sections: "protect" policy {protections {name: "p" repositories: "**" tags: "sha256-*" delete: "nobody"}}}`))
	c.runRetention("delete_after: 0")
	c.wantRows(2, 2)
}

func TestASelfTagKeepsItsImageBeforeVersion12(t *testing.T) {
	c := newAdmissionFixtureOfVersion(t, version11)
	index, _ := c.cosignCopy()
	c.runRetention("delete_after: 0")
	c.wantRows(2, 2)
	c.policy(twoSigners + `requirements {name: "r" repositories: "a/**" signers: "ci" refuse_pulls: true}`)
	findings, err := c.view().CheckUpgrade(c.wall)
	for _, want := range []string{"sha256-DIGEST in these repositories: " + app, app + "@" + index.String()} {
		if err != nil || !strings.Contains(fmt.Sprint(findings), want) {
			t.Errorf("got %v, %v; want %q", findings, err, want)
		}
	}
}

func TestASelfTagCountsAsTheDigest(t *testing.T) {
	c := newAdmissionFixture(t, twoSigners+signedPulls)
	d := c.imageOf("application/vnd.cncf.flux.config.v1+json", "application/vnd.cncf.flux.content.v1.tar+gzip", "flux", "")
	tag := tagsOfSubject(d)[0]
	c.must(c.put(app, d, tag))
	if c.view().InUse(app, d) {
		t.Error("the artifact is in use")
	}
	if c.view().Proxies().ages(&Proxied{Repository: app}).isExempt(d) {
		t.Error("the artifact is exempt from a minimum age")
	}
	c.pulls(tag, d, "denied")
}
