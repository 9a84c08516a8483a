package meta

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const signatures = metav1.Examination_EXAMINATION_SIGNATURES

func TestSignaturePolicyAppliesToEveryTagMove(t *testing.T) {
	ways := map[string]func(*admissionFixture, Digest) error{
		"push":              (*admissionFixture).move,
		"one of many tags":  func(c *admissionFixture, d Digest) error { return c.put(app, d, "dev", "prod-1") },
		"promotion":         func(c *admissionFixture, d Digest) error { return c.promote(d, app) },
		"promotion to afar": func(c *admissionFixture, d Digest) error { return c.promote(d, "a/other") },
		"restore": func(c *admissionFixture, d Digest) error {
			return c.text(`restore_content {repository: %q life: %d tags {tag: "prod" digest: %s}}`, app, c.view().life(app).Created, quoted(d.Bytes()))
		},
		"adoption": func(c *admissionFixture, d Digest) error {
			c.must(c.text(`adopt_store {name: "old"}`))
			return c.text(`adopt_content {store: "old" repository: %q tags {name: "prod" now {digest: %s date: 1}}}`, app, quoted(d.Bytes()))
		},
	}
	examined := func(key string, change func(*admissionFixture, Digest, *metav1.Judgement)) func(*admissionFixture, Digest) {
		return func(c *admissionFixture, d Digest) {
			change(c, d, c.signed[c.sign(d, key)])
			c.examine(app, d)
		}
	}
	nothing := func(*admissionFixture, Digest, *metav1.Judgement) {}
	for name, image := range map[string]struct {
		prepare func(*admissionFixture, Digest)
		want    []string
	}{
		"signed":     {examined("ci", nothing), []string{"ok"}},
		"by its tag": {func(c *admissionFixture, d Digest) { c.cosign(d, "ci"); c.examine(app, d) }, []string{"ok"}},
		"unsigned":   {func(*admissionFixture, Digest) {}, []string{"denied", "signature policy r", "no signature", "`pontoon ", " a/app@sha256:"}},
		"by another": {examined("qa", nothing), []string{"denied", "other signers"}},
		"unexamined": {func(c *admissionFixture, d Digest) { c.sign(d, "ci") }, []string{"pending", "still being verified or scanned, try again", "!no signature"}},
		"expired": {examined("ci", func(_ *admissionFixture, _ Digest, j *metav1.Judgement) {
			j.Result, j.Until = metav1.SignatureResult_SIGNATURE_RESULT_EXPIRED, 1
		}), []string{"denied", "has expired"}},
		"to be judged again": {examined("ci", func(c *admissionFixture, _ Digest, j *metav1.Judgement) { j.Until = c.wall }), []string{"pending"}},
		"revoked": {examined("ci", func(c *admissionFixture, _ Digest, j *metav1.Judgement) {
			c.must(c.revoke("SIGNATURE", j.GetSignature(), ""))
		}),
			[]string{"denied", "signature sha256:", "revoked (leaked)"}},
		"revoked key":   {examined("ci", func(c *admissionFixture, _ Digest, _ *metav1.Judgement) { c.must(c.revoke("KEY", sumOf("ci"), "")) }), []string{"denied", "key sha256:"}},
		"revoked image": {examined("ci", func(c *admissionFixture, d Digest, _ *metav1.Judgement) { c.must(c.revoke("IMAGE", d.Bytes(), "")) }), []string{"denied", "image sha256:"}},
	} {
		t.Run(name, func(t *testing.T) {
			for way, move := range ways {
				t.Log(way)
				c := newAdmissionFixture(t, signedProd)
				d := c.image("one")
				image.prepare(c, d)
				before := c.rowsIn(rangeTag, rangeManifest)
				err := move(c, d)
				if c.expect(err, image.want[0], image.want[1:]...); (c.rowsIn(rangeTag, rangeManifest) == before) != (err != nil) {
					t.Errorf("%s: %v, and the rows say otherwise", way, err)
				}
			}
		})
	}
}

func TestSignaturePolicyChecksOnlyMatchingTagMoves(t *testing.T) {
	c := newAdmissionFixture(t, "")
	old, d := c.image("old"), c.build("new")
	c.must(c.move(old))
	c.policy(signedProd)
	c.must(c.move(old)) // a job that is run again
	c.expect(c.move(d), "denied", "Push it under another tag", "sign it", "pontoon promote a/app@"+d.String()+" a/app:prod")
	c.must(c.put(app, d, "dev"))
	c.must(c.put("b/app", d, "prod"))
	c.policy(strings.Replace(signedProd, `tags: "prod*"`, "", 1))
	c.expect(c.put(app, d, "any"), "denied")
	c.cosign(d, "ci")
	c.expect(c.put(app, d, "any"), "pending")
}

func TestContentAddedAfterSigningIsDeniedImmediately(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	d := c.build("one")
	c.sign(d, "ci")
	if err := c.move(d); KindOf(err) != metav1.Kind_KIND_DENIED || !IsNewAtGate(err) {
		t.Errorf("got %v", err)
	}
}

func TestStaleVerificationResultIsPending(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	d := c.image("one")
	state := func(kind string, examined bool) {
		t.Helper()
		v := c.view()
		c.expect(v.MayMove(app, "prod", d, c.wall), kind)
		if got, _ := v.Examined(app, d); got != examined {
			t.Errorf("examined: got %v", got)
		}
	}
	state("denied", true)
	c.sign(d, "qa")
	c.examine(app, d)
	state("denied", true)
	signature := c.sign(d, "ci") // the signature arrives later
	state("pending", false)
	c.examine(app, d)
	c.sign(d, "stranger")
	state("ok", false)
	c.examine(app, d)
	c.bundle(d, "daily", `,"annotations":{"dev.sigstore.bundle.predicateType":"https://cosign.sigstore.dev/attestation/vuln/v1"}`)
	state("ok", true)
	c.policy(strings.Replace(signedProd, `pem: "ci"`, `pem: "next"`, 1))
	state("pending", false)
	c.policy(strings.NewReplacer(`name: "ci"`, `name: "build"`, `signers: "ci"`, `signers: "build"`).Replace(signedProd))
	state("ok", true)
	c.remove(signature)
	state("denied", false)
	c.cosign(d, "ci")
	c.examine(app, d)
	state("ok", true)
	c.must(c.text(`delete_tag {repository: %q tag: %q}`, app, tagsOfSubject(d)[1])) // its manifest stays
	state("denied", false)
}

func TestInvalidSignaturesDoNotHideFirstOrLastSignature(t *testing.T) {
	c := newAdmissionFixture(t, twoSigners+`requirements {name: "r" repositories: "**" tags: "prod" signers: ["ci", "qa"] all: true}`)
	d := c.release("one")
	for i := range 2 * MaxSignatures {
		c.sign(d, fmt.Sprint(i))
	}
	c.examine(app, d)
	c.expect(c.move(d), "denied", "too many referrers")
	if why := c.firstRuling(d).Why; !strings.Contains(why, "signature by qa,") {
		t.Errorf("the full reason is %q", why)
	}
	c.sign(d, "qa")
	c.examine(app, d)
	c.must(c.move(d))
}

func TestAnySignerSufficesWithinItsScope(t *testing.T) {
	for where, want := range map[string]string{"": "ok", `repositories: "a/*"`: "ok", `repositories: "b/*"`: "denied", `except: "a/app"`: "denied"} {
		c := newAdmissionFixture(t, `signers {name: "qa" key {pem: "qa"}} signers {name: "ci" key {pem: "ci"} `+where+`}
			requirements {name: "r" repositories: "**" tags: "prod" signers: ["qa", "ci"]}`)
		c.expect(c.move(c.release("one")), want)
	}
}

func TestTheSignatureOfAnIndexCoversItsPlatforms(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	amd, arm, attestation := c.image("amd"), c.release("arm"), c.attestation("sbom")
	index := c.indexOf(c.indexOf(amd), arm, attestation)
	c.expect(c.move(c.indexOf(arm)), "denied") // a platform's signature does not cover an index
	c.sign(index, "ci")
	c.expect(c.move(amd), "pending")
	c.examine(app, index)
	c.expect(c.move(attestation), "denied")
	c.must(c.put(app, amd, "prod-amd"))
	c.must(c.move(index))
	c.must(c.revoke("IMAGE", amd.Bytes(), ""))
	c.expect(c.move(amd), "denied", "revoked")
}

func TestVerificationRequestIsStoredUntilCompleted(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	d := c.image("one")
	c.must(c.put("a/other", d)) // with a verification result that has no signature
	c.examine("a/other", d)
	c.sign(d, "ci")
	plan, err := Promotion{From: app, Digest: d, Repository: "a/other", Tag: "prod"}.Plan(c.view())
	c.must(err)
	wanted := c.ask(&metav1.Command{Kind: &metav1.Command_PromoteContent{PromoteContent: plan.Steps[0]}}, signatures)
	if len(wanted) != 1 || wanted[0].GetRepository() != app || Digest(wanted[0].GetDigest()) != d {
		t.Fatalf("wanted: %v", wanted)
	}
	if c.examine(app, d); len(c.wanted(signatures)) > 0 {
		t.Error("a verdict has not ended the wish")
	}
	c.must(c.promote(d, "a/other"))
	c.must(c.promote(d, "a/third"))
	c.must(c.put("a/third", d, "prod-2")) // the verification result was copied
}

func TestTagCanRollBackUnlessSignatureIsRevoked(t *testing.T) {
	withoutCI := `signers {name: "qa" key {pem: "qa"}} requirements {name: "r" repositories: "a/**" tags: "prod*" signers: "qa"}`
	for name, after := range map[string]struct {
		happens func(*admissionFixture, Digest)
		want    string
	}{
		"its signer has left":  {func(c *admissionFixture, d Digest) { c.policy(withoutCI); c.examine(app, d) }, "ok"},
		"the examiner is away": {func(c *admissionFixture, _ Digest) { c.policy(withoutCI) }, "ok"},
		"it has a finding": {func(c *admissionFixture, d Digest) {
			c.policy(signedProd + cleanProd)
			c.scan(d, vulnerability("CVE-1", "critical", "2"))
		}, "ok"},
		"a stranger's key is revoked": {func(c *admissionFixture, d Digest) {
			c.policy(withoutCI)
			c.sign(d, "stranger")
			c.examine(app, d)
			c.must(c.revoke("KEY", sumOf("stranger"), ""))
		}, "ok"},
		"its key is revoked":   {func(c *admissionFixture, _ Digest) { c.must(c.revoke("KEY", sumOf("ci"), "")) }, "denied"},
		"the image is revoked": {func(c *admissionFixture, d Digest) { c.must(c.revoke("IMAGE", d.Bytes(), "")) }, "denied"},
		"that is lifted": {func(c *admissionFixture, _ Digest) {
			c.must(c.revoke("KEY", sumOf("ci"), ""))
			c.must(c.revoke("KEY", sumOf("ci"), "lift: true"))
		}, "ok"},
		"its key leaves the policy, and is revoked later": {func(c *admissionFixture, d Digest) {
			c.policy(withoutCI)
			c.examine(app, d)
			c.examine(app, d)
			c.must(c.revoke("KEY", sumOf("ci"), ""))
		}, "denied"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, trashed := range []bool{false, true} {
				c := newAdmissionFixture(t, signedProd)
				old := c.release("old")
				c.must(c.move(old))
				c.must(c.move(c.release("new")))
				after.happens(c, old)
				if !trashed {
					c.expect(c.move(old), after.want)
					continue
				}
				if c.remove(old); c.view().verdict(app, old) != nil {
					t.Error("the verdict has outlived its image")
				}
				err := c.restore()
				if c.expect(err, after.want); err != nil {
					c.expect(err, after.want, "revoked (leaked)", "!"+newContentPrefix)
				}
			}
		})
	}
}

func TestRollbackIsLimitedToSameTagAndTrashWindow(t *testing.T) {
	c := newAdmissionFixture(t, "")
	old := c.image("old")
	c.must(c.move(old))
	c.must(c.move(c.image("new")))
	c.policy(signedProd)
	c.expect(c.put(app, old, "prod-2"), "denied")
	c.expect(c.move(c.image("third")), "denied")
	c.must(c.view().MayMove(app, "prod", old, c.wall))
	c.wall += 7 * units.Day
	c.expect(c.move(old), "denied")
}

func TestTheTagsOfAProxyFollowItsUpstream(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	c.must(c.text(`put_remote {remote {name: "hub" url: "https://hub.invalid"}}`))
	c.must(c.text(`set_proxy {proxy {repositories: "a/**" remote: "hub" allow: "**"}}`))
	c.by = Fetcher()
	d := c.image("one")
	c.must(c.text(`follow_tag {repository: %q tag: "prod" digest: %s}`, app, quoted(d.Bytes())))
	c.pulls("prod", d, "warned")
}

func TestPullsOfUnsignedImages(t *testing.T) {
	c := newAdmissionFixture(t, "")
	bare := c.image("bare")
	c.must(c.move(bare))
	c.policy(signedProd)
	c.pulls("prod", bare, "warned")
	c.pulls("", bare, "warned") // containerd resolves the tag by HEAD
	c.pulls("dev", bare, "quiet")
	c.pulls("", c.image("untagged"), "quiet")

	strict := twoSigners + `requirements {name: "r" repositories: "a/**" signers: "ci" refuse_pulls: true}`
	c.policy(strict)
	c.pulls("", bare, "denied")
	amd, attestation := c.image("amd"), c.attestation("sbom")
	index := c.indexOf(amd, attestation)
	signature, tagged := c.sign(index, "ci"), c.cosign(index, "qa")
	c.pulls("", index, "pending")
	c.examine(app, index)
	for _, d := range []Digest{index, amd, attestation, signature, tagged} {
		c.pulls("", d, "quiet")
	}
	c.pulls("", c.stored(c.imageOf(imageConfigs[0], tarLayer, "disguised", `,"artifactType":"application/x","subject":`+descriptorJSON(MediaTypeImage, index))), "denied")
	c.policy(strings.Replace(strict, `pem: "ci"`, `pem: "ci and its successor"`, 1))
	c.pulls("", amd, "quiet")
	c.must(c.revoke("KEY", sumOf("ci"), ""))
	c.pulls("", amd, "pending")
}

func TestAdmissionPolicyPermissions(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	c.must(c.text(`apply_policy {end_initial: true sections: "rules" policy {rules {name: "root" who: "user:root" role: "admin" repositories: "**"}
		rules {name: "lead" who: "user:lead" role: "admin" repositories: "a/**"}}}`))
	as := func(user string) { c.by = &metav1.Actor{Subject: "user:" + user} }
	as("root")
	c.must(c.revoke("KEY", sumOf("root's"), ""))
	for _, command := range []string{"put_verdict", "put_report", "set_scanners", "want_examinations"} {
		c.expect(c.text("%s {}", command), "denied", "only a node")
	}
	as("lead")
	c.expect(c.text(`set_verdict_policy {revision: 1}`), "denied")
	c.expect(c.revoke("KEY", sumOf("root's"), "lift: true"), "denied", "admin of **")
	c.must(c.revoke("KEY", sumOf("ci"), ""))
	c.must(c.exempt(`id: "CVE-1" repositories: "a/app"`))
	c.expect(c.exempt(`id: "CVE-1" repositories: "**"`), "denied")
	as("dev")
	c.expect(c.revoke("KEY", sumOf("qa"), ""), "denied")
	c.by = nil
	d := c.build("one")
	c.must(c.put("b/app", d))
	if r, _ := c.view().Revocation("b/app", d, &metav1.Judgement{Keys: [][]byte{sumOf("ci")}}); r != nil {
		t.Errorf("a project's admin has revoked for another: %v", r)
	}
}

func TestAdmissionPolicyValidationAndRevisions(t *testing.T) {
	c := newAdmissionFixture(t, signedProd)
	for policy, words := range map[string]string{
		`signers {name: "x"}`:   "expected a key",
		twoSigners + twoSigners: "twice",
		`requirements {name: "r" repositories: "**" signers: "x"}`:    `no signer named "x"`,
		`requirements {name: "r" repositories: "**"}`:                 "signers: got 0",
		`gates {name: "g" repositories: "**"}`:                        "severity",
		`gates {name: "g" severity: SEVERITY_LOW}`:                    "repositories: got 0",
		`gates {name: "G" repositories: "**" severity: SEVERITY_LOW}`: "lower-case",
	} {
		c.expect(c.text(`set_verdict_policy {revision: 1 policy {%s}}`, policy), "invalid", words)
	}
	c.expect(c.text(`set_verdict_policy {}`), "conflict")
	c.policy(signedProd)
	again, err := Open(imported(t, c.State()))
	closed(t, err)
	v := again.View()
	if v.VerdictPolicy().GetRevision() != 1 || !v.Gated(app, "prod") {
		t.Errorf("after no change and a restart: %v", v.VerdictPolicy())
	}
	v.Close()
	closed(t, again.Close())
}
