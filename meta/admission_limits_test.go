package meta

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var (
	signedProdPulls = strings.Replace(signedProd, `signers: "ci"}`, `signers: "ci" refuse_pulls: true}`, 1)
	cleanProdPulls  = cleanWith("refuse_pulls: true")
)

func (c *admissionFixture) signedIndex(children ...Digest) Digest {
	index := c.indexOf(children...)
	c.sign(index, "ci")
	c.examine(app, index)
	return index
}

func (c *admissionFixture) images(n int) (all []Digest) {
	for i := range n {
		all = append(all, c.image(fmt.Sprint("platform ", i)))
	}
	return all
}

// tagMany gives an image n tags that sort before "prod".
func (c *admissionFixture) tagMany(d Digest, n int) {
	var tags []string
	for i := range n {
		if tags = append(tags, fmt.Sprint("a", i)); len(tags) == MaxTags || i == n-1 {
			c.must(c.put(app, d, tags...))
			tags = nil
		}
	}
}

func TestAPlatformIsPulledUnderTheTagsOfItsIndexes(t *testing.T) {
	c := newAdmissionFixture(t, signedProdPulls)
	revoked, good, dev := c.image("revoked"), c.image("good"), c.image("dev")
	index := c.signedIndex(good, c.indexOf(revoked))
	c.must(c.move(index))
	c.must(c.put(app, c.indexOf(dev), "dev"))
	c.must(c.revoke("IMAGE", revoked.Bytes(), ""))
	c.pulls("", revoked, "denied")
	c.pulls("prod", index, "quiet")
	c.pulls("", good, "quiet")
	c.pulls("", dev, "quiet")

	c.policy(cleanProdPulls)
	c.pulls("", c.scan(revoked, vulnerability("CVE-1", "high", "2")), "denied")
	c.pulls("", c.scan(dev, vulnerability("CVE-1", "high", "2")), "quiet")
	c.must(c.exempt(`id: "CVE-1" repositories: "a/**" digest: ` + quoted(index.Bytes())))
	c.pulls("", revoked, "quiet") // the exemption of an index covers nested platforms
}

//test:no-replay
//test:norace
func TestOtherTagsDoNotHideARuleFromAPullByDigest(t *testing.T) {
	for n, withoutProd := range map[int]string{100: "quiet", 1500: "quiet", tagsAtPull + 1: "denied"} {
		c := newAdmissionFixture(t, "")
		d := c.scan(c.image("one"), vulnerability("CVE-1", "high", "2"))
		c.tagMany(d, n)
		c.policy(cleanProdPulls)
		c.pulls("", d, withoutProd)
		c.policy("")
		c.must(c.move(d))
		c.policy(cleanProdPulls)
		c.pulls("", d, "denied")
		c.pulls("", c.scan(d), "quiet")
	}
}

func TestARevokedPlatformIsFoundInALargeIndex(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	platforms := c.images(maxPlatforms + 10)
	index := c.signedIndex(platforms...)
	c.must(c.move(index))
	var last Digest
	for _, d := range platforms {
		last = max(last, d)
	}
	c.must(c.revoke("IMAGE", last.Bytes(), ""))
	c.expect(c.put(app, index, "prod-2"), "denied", "was revoked")
}

func TestAnIndexThatCannotBeSearchedForRevocationsIsDenied(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	c.expect(c.move(c.signedIndex(c.indexOf(c.stored(c.manifest(MediaTypeIndex, `"manifests":[],"Manifests":[%s]`, descriptorJSON(MediaTypeImage, c.image("hidden"))))))), "denied", "capitals")

	var nested []Digest
	for _, d := range c.images(maxPlatforms) {
		nested = append(nested, c.indexOf(d))
	}
	c.expect(c.move(c.signedIndex(nested...)), "denied", "too many")
}

func TestAnIndexCannotListAPlatformAsABlob(t *testing.T) {
	c := newAdmissionFixture(t, cleanProd)
	listing := func(d Digest) Digest {
		index := c.manifest(MediaTypeIndex, `"manifests":[%s]`, descriptorJSON(tarLayer, d))
		c.pushed[index].Blobs = [][]byte{d.Bytes()}
		return c.stored(index)
	}
	c.must(c.move(listing(digestOf("a layer of a build cache"))))
	c.expect(c.move(listing(c.image("hidden"))), "denied", "media type of a blob")
}

func TestAPlatformOfManyIndexesKeepsItsSignatureAndItsRevocation(t *testing.T) {
	c := newAdmissionFixture(t, signedProdPulls)
	platform := c.image("platform")
	var last Digest
	for i := range maxCovering + 10 {
		last = max(last, c.indexOf(platform, c.attestation(fmt.Sprint(i))))
	}
	c.sign(last, "ci")
	c.examine(app, last)
	c.must(c.move(platform))
	c.pulls("", platform, "quiet")
	c.must(c.move(c.release("next")))
	c.must(c.revoke("KEY", sumOf("ci"), ""))
	c.expect(c.move(platform), "denied", "revoked")
}

func TestTagCannotRollBackAfterSignaturesAreDeleted(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	d := c.image("old")
	for i := range maxFormer + 1 {
		signature := c.note(c.bundle(d, fmt.Sprint(i), ""), d, "ci")
		c.signed[signature].Signature = sumOf(fmt.Sprint(i))
		if c.examine(app, d); i == 0 {
			c.must(c.move(d))
		}
		c.remove(signature)
	}
	c.examine(app, d)
	c.must(c.move(c.release("new")))
	c.must(c.revoke("SIGNATURE", sumOf("0"), ""))
	c.expect(c.move(d), "denied")
}

//test:no-replay
//test:norace
func TestPullIsDeniedWhenPolicyCheckReachesALimit(t *testing.T) {
	c := newAdmissionFixture(t, "")
	many := c.indexOf(c.images(maxPlatforms + 1)...)
	twoFaced := c.stored(c.manifest(MediaTypeIndex, `"manifests":[%s],"Manifests":[]`, descriptorJSON(MediaTypeImage, c.image("one"))))
	c.policy(cleanProdPulls)
	c.pulls("prod", many, "denied")
	c.pulls("prod", twoFaced, "denied")

	// Each platform has one exempt vulnerability, so the others in its class are read one by one.
	c.policy(cleanWith("refuse_pulls: true grace_days: 7"))
	old := vulnerability("CVE-old", "high", "9")
	c.scan(c.image("first seen"), old)
	c.wall += 8 * units.Day
	c.must(c.exempt(`id: "CVE-old" repositories: "**"`))
	platforms := c.images(3)
	for _, d := range platforms {
		c.scan(d, append(vulnerabilities(maxFindingsRead/3+1), old)...)
	}
	c.pulls("prod", platforms[0], "quiet")
	c.pulls("prod", c.indexOf(platforms...), "denied")
}

func TestOmittedVulnerabilitiesDenyIfTheyMayViolatePolicy(t *testing.T) {
	for severity, want := range map[string]string{"critical": "denied", "high": "ok", "low": "ok"} {
		c := newAdmissionFixture(t, cleanWith("ignore_unfixed: true"))
		d := c.image("one")
		steps := c.planned(d, metav1.ScanOutcome_SCAN_OUTCOME_DONE, vulnerability("CVE-1", severity, ""))
		steps[0].Report.Omitted = 1
		c.report(steps...)
		c.expect(c.move(d), want)
	}
}

func TestSignatureTagCannotHideImageBehindLimitOrEscape(t *testing.T) {
	c := newAdmissionFixture(t, signedOrNoPull)
	subject := c.release("subject")
	tags := tagsOfSubject(subject)
	var referrers []Digest
	var last, bare Digest
	for i := range maxPlatforms + 1 {
		referrers = append(referrers, c.bundle(c.build("another"), fmt.Sprint(i), ""))
		last = max(last, referrers[i])
	}
	for i := 0; bare <= last; i++ { // an index stores its children in digest order
		bare = c.build(fmt.Sprint(i))
	}
	c.pulls(tags[0], c.indexOf(referrers...), "quiet")
	c.pulls(tags[0], c.indexOf(append(referrers, c.stored(bare))...), "denied")
	layer := strings.Replace(descriptorJSON(tarLayer, subject), ".tar", `\u002etar`, 1)
	c.pulls(tags[1], c.stored(c.manifest(MediaTypeImage, `"config":%s,"layers":[%s]`, descriptorJSON(imageConfigs[0], subject), layer)), "denied")
}

func TestADenialSuggestsOnlyCommandsThatCanWork(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	c.expect(c.move(c.build("not stored")), "denied", "Push it under another tag", "!policy explain")
	stored := c.image("stored")
	c.expect(c.move(stored), "denied", "`pontoon policy explain a/app@"+stored.String()+" --tag prod`")
	c.expect(c.promote(stored, "a/other"), "denied", "`pontoon promote a/app@"+stored.String()+" a/other:prod --dry-run`", "!policy explain")

	c.policy(cleanProd + `gates {name: "h" repositories: "a/**" tags: "prod" severity: SEVERITY_LOW ignore_unfixed: true}`)
	c.scan(stored, append(vulnerabilities(12), vulnerability("CVE-low", "low", "2"), vulnerability("CVE-unfixed", "low", ""))...)
	var ids []string
	for _, f := range vulnerabilities(12) {
		ids = append(ids, f.GetId())
	}
	c.expectBlocking(stored, append(ids, "CVE-low")...)
	c.expectBlocking(c.scan(stored, vulnerabilities(101)...))
}
