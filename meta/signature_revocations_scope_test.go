package meta

import (
	"cmp"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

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

func TestARevocationOutlastsItsIndex(t *testing.T) {
	for _, steps := range []string{
		"revoke delete", "revoke purge", "delete revoke", "delete revoke expire", "revoke purge rename",
		"delete expire revoke", "purge revoke", "purge rename revoke",
	} {
		t.Run(steps, func(t *testing.T) {
			c := newAdmissionFixture(t, twoSigners+strings.Replace(signedPulls, "}", ` tags: "prod"}`, 1))
			own, shared, repository := c.release("own"), c.release("shared"), app
			c.releaseIndex(shared)
			inner := c.indexOf(own, shared)
			index := c.releaseIndex(inner)
			c.must(c.move(index))
			for step := range strings.FieldsSeq(steps) {
				switch step {
				case "revoke":
					c.must(c.revoke("IMAGE", index.Bytes(), ""))
				case "delete":
					c.remove(index)
					c.remove(inner)
				case "purge":
					c.must(c.put(app, own, "amd64"))
					c.must(c.text(`delete_manifest {repository: %q digest: %s for_ever: true}`, app, quoted(index.Bytes())))
				case "expire":
					c.wall += 8 * units.Day
					c.must(c.text(`tidy {}`))
				case "rename":
					repository = "a/new"
					c.must(c.text(`start_rename {from: %q repository: %q}`, app, repository))
					for i := 0; i < 20 && !renameEnded(c.view().rename(app)); i++ {
						c.must(c.text(`continue_rename {from: %q repository: %q limit: 1000}`, app, repository))
					}
				}
			}
			c.expect(c.put(repository, own, "prod"), "denied", "revoked")
			c.must(c.put(repository, shared, "prod"))
			if strings.HasPrefix(steps, "delete") {
				c.pulls("", own, "denied")
				c.expect(c.promote(own, "a/other"), "denied", "revoked")
			}
		})
	}
}

func TestAPlatformThatIsDeletedKeepsOnlyItsRevokedIndexes(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	for _, revoked := range []bool{false, true} {
		platform := c.image("platform")
		index := c.indexOf(platform)
		c.remove(index)
		want := 0
		if revoked {
			c.must(c.revoke("IMAGE", index.Bytes(), ""))
			want = 1
		}
		c.remove(platform)
		c.wall += 8 * units.Day
		c.must(c.text(`tidy {}`))
		if got := c.rowsIn(rangeRevokedChild); got != want {
			t.Errorf("got %d rows, want %d", got, want)
		}
	}
}

func TestARevokedSignatureConcernsOnlyThePoliciesOfItsTagsAndSigner(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	replicate := func(d Digest) error { return c.view().CheckNotRevoked(app, d, c.wall) }
	tested, released := c.image("tested"), c.release("released")
	c.sign(tested, "qa")
	c.examine(app, tested)
	c.must(c.revoke("KEY", sumOf("qa"), ""))
	c.must(c.revoke("KEY", sumOf("ci"), ""))
	c.must(replicate(tested))
	c.expect(replicate(released), "denied")
	c.must(c.revoke("IMAGE", tested.Bytes(), ""))
	c.expect(replicate(tested), "denied")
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
	if len(findings) != 3 || !strings.Contains(findings[0].Message, bad.String()) || !strings.Contains(findings[1].Message, bad.String()) ||
		!strings.Contains(findings[2].Message, app+":prod") {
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

func TestARevocationOutlastsARestoreIntoAReusedName(t *testing.T) {
	for _, kind := range []string{"IMAGE", "KEY"} {
		c := newAdmissionFixture(t, twoSigners+strings.Replace(signedPulls, "}", ` tags: "prod"}`, 1))
		platform := c.image("bad")
		bad, life := c.releaseIndex(platform), c.view().life(app)
		c.must(c.put(app, bad, "dev", "prod"))
		c.must(c.text(`delete_tag {repository: %q tag: "prod"}`, app))
		c.must(c.revoke(kind, map[string][]byte{"IMAGE": bad.Bytes(), "KEY": sumOf("ci")}[kind], ""))
		expire := func() {
			c.wall += 8 * units.Day
			c.must(c.text(`tidy {}`))
		}
		c.must(c.text(`delete_repository {repository: %q limit: 1000}`, app))
		c.image("next")
		steps, err := c.view().History().RestoreInto(c.view().lastValues(life, "dev")[0], Point{}, 0)
		c.must(err)
		for _, step := range steps {
			c.must(c.do(&metav1.Command{Kind: &metav1.Command_RestoreContent{RestoreContent: step}}))
		}
		c.examine(app, bad)
		for range 3 {
			c.pulls("", bad, "denied")
			c.pulls("", platform, "denied")
			expire()
		}
		c.must(c.rename("a/new"))
		for !renameEnded(c.view().rename(app)) {
			c.must(c.do(RenameStep(app, "a/new")))
		}
		pull, err := c.view().JudgePull("a/new", "", bad, c.wall)
		c.must(err)
		c.expect(pull.Refusal, "denied")
		c.must(c.text(`delete_repository {repository: "a/new" limit: 1000}`))
		expire()
		if n := c.rowsIn(rangeRestoredTag); n > 0 {
			t.Errorf("%d rows outlive their manifests", n)
		}
	}
}

func TestARevocationOutlastsAnEviction(t *testing.T) {
	for _, kind := range []string{"IMAGE", "KEY"} {
		c := newAdmissionFixture(t, signedProdPulls)
		c.by = Fetcher()
		c.must(c.text(`set_proxy {proxy {repositories: "a/**" allow: "**"}}`))
		bad := c.release("bad")
		c.must(c.text(`evict_image {repository: %q digest: %s judged: %d}`, app, quoted(bad.Bytes()), c.view().Index()))
		c.must(c.revoke(kind, map[string][]byte{"IMAGE": bad.Bytes(), "KEY": sumOf("ci")}[kind], ""))
		c.pulls("", c.stored(bad), "denied")
		c.pulls("", c.image("unsigned"), "quiet")
	}
}

func TestAnIndexIsDeniedOnceAllItsPlatformsAreRevoked(t *testing.T) {
	c := newAdmissionFixture(t, signedProdPulls)
	amd, arm, provenance := c.image("amd64"), c.image("arm64"), c.attestation("provenance")
	index := c.releaseIndex(amd, arm, provenance)
	c.must(c.move(index))
	c.must(c.revoke("IMAGE", amd.Bytes(), ""))
	c.pulls("prod", index, "quiet")
	c.must(c.revoke("IMAGE", arm.Bytes(), ""))
	c.pulls("prod", index, "denied")
	c.must(c.move(c.release("fix")))
	c.pulls("", index, "denied")
}

func TestTheSearchForAnImageStaysUnderItsPrefix(t *testing.T) {
	c := newAdmissionFixture(t, twoSigners+signedPulls)
	image := c.image("app")
	for prefix, want := range map[string]string{"": app, app[:2]: app, "other/": ""} {
		if got, err := c.view().RepositoriesWithUnder(image, prefix, 10); err != nil || strings.Join(got, " ") != want {
			t.Errorf("under %q: got %q, %v", prefix, got, err)
		}
	}
}

func TestARevocationOutlastsARestoreRightAfterAnUpgrade(t *testing.T) {
	c, settings := newAdmissionFixtureOfVersion(t, version11), DefaultSettings()
	c.signed = map[Digest]*metav1.Judgement{}
	settings.SparseImages, settings.Trash = true, &metav1.Trash{Keep: 7 * units.Day}
	c.must(c.openTerm(c.Context(), 2, settings))
	c.policy(twoSigners + strings.Replace(signedPulls, "}", ` tags: "prod"}`, 1))
	bad := c.releaseIndex(c.image("bad"))
	life := c.view().life(app)
	c.must(c.put(app, bad, "dev", "prod"))
	c.must(c.text(`delete_tag {repository: %q tag: "prod"}`, app))
	c.must(c.revoke("IMAGE", bad.Bytes(), ""))
	c.must(c.text(`delete_repository {repository: %q limit: 1000}`, app))
	c.image("next")
	c.must(c.text(raiseTo12))
	steps, err := c.view().History().RestoreInto(c.view().lastValues(life, "dev")[0], Point{}, 0)
	c.must(err)
	for _, step := range steps {
		c.must(c.do(&metav1.Command{Kind: &metav1.Command_RestoreContent{RestoreContent: step}}))
	}
	c.must(c.text(`tidy {}`))
	c.examine(app, bad)
	c.pulls("", bad, "denied")
}

func TestARevocationOutlastsTheHistoryOfItsIndex(t *testing.T) {
	for _, revoked := range []string{"index", "platform"} {
		t.Run(revoked, func(t *testing.T) { checkRevocationAfterExpiry(t, revoked) })
	}
}

func checkRevocationAfterExpiry(t *testing.T, revoked string) {
	t.Helper()
	c := newAdmissionFixture(t, twoSigners+strings.Replace(signedPulls, "}", ` tags: "prod"}`, 1))
	platform, shared := c.release("platform"), c.release("shared")
	c.releaseIndex(shared)
	index := c.indexOf(platform, shared)
	signature := c.sign(index, "ci")
	c.examine(app, index)
	c.must(c.move(index))
	c.must(c.revoke("IMAGE", map[string]Digest{"index": index, "platform": platform}[revoked].Bytes(), ""))
	c.remove(signature)
	c.remove(index)
	c.pulls("", platform, "denied")

	for range 100 {
		c.wall += 10 * units.Day
		step, err := new(ExpiryScan).Next(c.view())
		c.must(err)
		c.must(c.text(`tidy {%s}`, prototext.Format(cmp.Or(step, &metav1.Tidy{}))))
	}
	if v := c.view(); len(v.formerTags(v.life(app), index)) > 0 {
		t.Fatal("the history of the index did not expire")
	}
	c.pulls("", platform, "denied")
	c.pulls("", shared, "quiet")
}
