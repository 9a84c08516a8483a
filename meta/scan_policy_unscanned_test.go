package meta

import (
	"errors"
	"strings"
	"testing"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

var failClosed = cleanWith("refuse_pulls: true deny_unscanned: true")

func (c *admissionFixture) outcome(d Digest, outcome metav1.ScanOutcome) Digest {
	c.report(c.planned(d, outcome)...)
	return d
}

func TestUnscannedImageIsDeniedOnlyIfConfigured(t *testing.T) {
	const failed, unscannable = metav1.ScanOutcome_SCAN_OUTCOME_FAILED, metav1.ScanOutcome_SCAN_OUTCOME_UNSCANNABLE
	for name, happens := range map[string]func(*admissionFixture, Digest){
		"no scanner": func(c *admissionFixture, _ Digest) { c.must(c.text(`set_scanners {}`)) },
		"no scanner for this": func(c *admissionFixture, _ Digest) {
			c.must(c.text(`set_scanners {scanners {name: "s" repositories: "b/**"}}`))
		},
		"scanner down": func(c *admissionFixture, _ Digest) {
			c.must(c.text(`set_scanners {scanners {name: "s" trouble: "refused"}}`))
		},
		"second scanner down": func(c *admissionFixture, d Digest) {
			c.scan(d)
			c.must(c.text(`set_scanners {scanners {name: "s"} scanners {name: "t" trouble: "refused"}}`))
		},
		"scan failed":              func(c *admissionFixture, d Digest) { c.outcome(d, failed) },
		"unassessed":               func(c *admissionFixture, d Digest) { c.assess(d, "fedora 40") },
		"unassessed, then failed":  func(c *admissionFixture, d Digest) { c.outcome(c.assess(d, "fedora 40"), failed) },
		"unsupported":              func(c *admissionFixture, d Digest) { c.outcome(d, unscannable) },
		"unsupported, then failed": func(c *admissionFixture, d Digest) { c.outcome(c.outcome(d, unscannable), failed) },
	} {
		t.Run(name, func(t *testing.T) {
			c := newAdmissionFixture(t, failClosed)
			if name == "second scanner down" { // pulls do not wait for a scanner that is newer than the image
				c.must(c.text(`set_scanners {scanners {name: "s"} scanners {name: "t"}}`))
			}
			d := c.image("one")
			index := c.indexOf(d)
			happens(c, d)
			for _, each := range []Digest{d, index} {
				c.expect(c.move(each), "denied", "it is not scanned", "!verdict exempt")
				c.pulls("prod", each, "denied")
			}
			c.expect(c.promote(d, "a/other"), "denied", "it is not scanned")

			c.policy(cleanWith("deny_unscanned: true"))
			c.pulls("prod", d, "warned")

			c.policy(cleanProdPulls)
			c.must(c.move(d))
			pushed, err := c.view().FailOpenWarning(app, []string{"dev", "prod"}, d, c.wall)
			pull, pullErr := c.view().JudgePull(app, "", d, c.wall)
			if c.must(errors.Join(err, pullErr, pull.Refusal)); !strings.Contains(pushed, "fails open") || pull.FailOpen != pushed {
				t.Errorf("the push has the warning %q, and the pull %q", pushed, pull.FailOpen)
			}
		})
	}
}

func TestDenyUnscannedAdmitsScannedAndExemptImages(t *testing.T) {
	c := newAdmissionFixture(t, failClosed)
	d := c.outcome(c.scan(c.image("one")), metav1.ScanOutcome_SCAN_OUTCOME_FAILED)
	c.must(c.text(`set_scanners {scanners {name: "s" trouble: "refused"}}`))
	chart := c.stored(c.imageOf("application/vnd.cncf.helm.config.v1+json", "application/x-tar", "chart", ""))
	for _, each := range []Digest{d, c.indexOf(d, c.attestation("sbom")), chart} {
		c.must(c.move(each))
		c.pulls("prod", each, "quiet")
	}
	c.pulls(tagsOfSubject(d)[1], c.cosign(d, "ci"), "quiet")
}

func TestAPullOfAnUnscannedImageRequestsItsScan(t *testing.T) {
	c := newAdmissionFixture(t, failClosed)
	d := c.image("one")
	v := c.view()
	p, err := v.JudgePull(app, "prod", d, c.wall)
	c.must(err)
	c.expect(p.Refusal, "pending")
	rejection, _ := errors.AsType[*Error](p.Refusal)
	if wanted, err := v.Unasked(rejection); err != nil || len(wanted) != 1 || Digest(wanted[0].GetDigest()) != d {
		t.Errorf("got %v, %v", wanted, err)
	}
	c.pulls("prod", c.scan(d), "quiet")
}

func TestAnUnscannedPlatformBlocksATagMoveButNotThePullOfAnotherPlatform(t *testing.T) {
	c := newAdmissionFixture(t, "")
	good, failed, absent := c.scan(c.image("good")), c.outcome(c.image("failed"), metav1.ScanOutcome_SCAN_OUTCOME_FAILED), c.build("absent")
	settings := DefaultSettings()
	settings.SparseImages, settings.SparseIndexes = true, true
	c.must(c.Configure(t.Context(), settings))
	index := c.indexOf(good, failed)
	c.must(c.move(index))
	c.policy(failClosed)
	c.pulls("prod", index, "quiet")
	c.pulls("", good, "quiet")
	c.pulls("", failed, "denied")
	c.pulls("prod", c.indexOf(failed, absent), "quiet") // as in a pull-through cache
	c.expect(c.put(app, index, "prod-2"), "denied", "failed to scan it")
	c.expect(c.move(c.indexOf(good, absent)), "denied", absent.String()[:19]+" is not in the repository")
}

// At version 9, Apply must agree with nodes that know neither the option nor the stricter limits.
func TestTagMovesKeepTheirResultsBeforeVersion10(t *testing.T) {
	c := newAdmissionFixture(t, failClosed+signedProd)
	failed, omitted := c.outcome(c.release("failed"), metav1.ScanOutcome_SCAN_OUTCOME_FAILED), c.release("omitted")
	steps := c.planned(omitted, metav1.ScanOutcome_SCAN_OUTCOME_DONE)
	steps[0].Report.Omitted = 1
	c.report(steps...)
	v := c.view()
	before, err := v.Suppose()
	c.must(err)
	before.system = &metav1.System{Version: version9}
	for _, d := range []Digest{failed, omitted} {
		c.expect(v.MayMove(app, "prod", d, c.wall), "denied")
		c.must(before.MayMove(app, "prod", d, c.wall))
	}
	c.must(v.SupportsVerdictPolicy(v.VerdictPolicy()))
	c.expect(before.SupportsVerdictPolicy(v.VerdictPolicy()), "unsupported", "version 10")
	if got := before.NatureOf([]byte("{}")); got != metav1.ManifestNature_MANIFEST_NATURE_UNSPECIFIED {
		t.Errorf("a node would log the nature %v", got)
	}
}
