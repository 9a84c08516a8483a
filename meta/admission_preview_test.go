package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	signedPulls = `requirements {name: "r" repositories: "**" signers: "ci" refuse_pulls: true}`
	cleanPulls  = `gates {name: "g" repositories: "**" severity: SEVERITY_HIGH refuse_pulls: true}`
)

// rangeRecorder records the key ranges that are read.
type rangeRecorder struct {
	rowSource
	read map[byte]bool
}

func (s rangeRecorder) get(key, buf []byte) ([]byte, bool, error) {
	s.read[key[0]] = true
	return s.rowSource.get(key, buf)
}

func (s rangeRecorder) scan(low, high []byte, fn func(key, value []byte) bool) error {
	s.read[low[0]] = true
	return s.rowSource.scan(low, high, fn)
}

func TestAPullReadsOnlyContentAndTheRulesThatPreviewsWatch(t *testing.T) {
	content := []byte{
		rangeRepository, rangeManifest, rangeManifestBody, rangeTag, rangeTagged, rangeChild, rangeReferrer, rangeVerdict, rangeReport,
		rangeFinding, rangeAttachments,
	}
	c := newAdmissionFixture(t, twoSigners+signedPulls+cleanPulls)
	images := []Digest{c.scan(c.release("signed"), vulnerability("CVE-1", "high", "")), c.image("bare")}
	v, read := c.view(), map[byte]bool{}
	v.SkipHotRows()
	v.src = rangeRecorder{v.src, read}
	for _, d := range images {
		_, err := v.JudgePull(app, "", d, c.wall)
		c.must(err)
	}
	for _, r := range keyRanges() {
		if read[r.prefix] && !slices.Contains(slices.Concat(content, pullRuleRanges), r.prefix) {
			t.Errorf("a pull reads the key range %q: add it to pullRuleRanges, or to this test if it describes the image", r.name)
		}
	}
}

func TestThePreviewOfARenamePredictsThePullsOfUntaggedImages(t *testing.T) {
	only := func(pattern, rule string) string { return strings.Replace(rule, "**", pattern, 1) }
	exempt := func(pattern string) func(*admissionFixture, Digest) {
		return func(c *admissionFixture, _ Digest) {
			c.must(c.text(`set_exemption {exemption {name: "e" id: "CVE-1" repositories: %q reason: "r" until: %d}}`, pattern, c.wall+hour))
		}
	}
	for name, test := range map[string]struct {
		policy string
		setup  func(*admissionFixture, Digest)
		want   Compliance
	}{
		"lost policy":      {only("a/**", cleanPulls), nil, Met},
		"gained policy":    {only("b/**", cleanPulls), nil, Unmet},
		"lost exemption":   {cleanPulls, exempt("a/**"), Unmet},
		"gained exemption": {cleanPulls, exempt("b/**"), Met},
		"lost signer":      {strings.Replace(twoSigners, `name: "ci"`, `name: "ci" except: "b/**"`, 1) + signedPulls, nil, Unmet},
		"lost scanner":     {cleanPulls, nil, Met},
		"gained revocation": {twoSigners + signedPulls, func(c *admissionFixture, d Digest) {
			c.must(c.text(`set_revocation {revocation {what: REVOKED_IMAGE id: %s repositories: "b/**" reason: "r"}}`, quoted(d.Bytes())))
		}, Unmet},
	} {
		c := newAdmissionFixture(t, twoSigners)
		if name == "lost scanner" { // before the push, or it would count as a former scanner of the new name
			c.must(c.text(`set_scanners {scanners {name: "s" repositories: "a/**"}}`))
		}
		d := c.scan(c.release("one"), vulnerability("CVE-1", "high", ""))
		c.policy(test.policy)
		if test.setup != nil {
			test.setup(c, d)
		}
		lost, gained, err := c.view().CompareRules(app, "b/app")
		c.must(err)
		direction, kind, _ := strings.Cut(name, " ")
		if rules := map[string][]CoveringRule{"lost": lost, "gained": gained}[direction]; len(rules) != 1 || rules[0].Kind != kind {
			t.Errorf("%s: lost %v, gained %v", name, lost, gained)
		}
		predicted, err := c.view().PreviewPull(Image{Repository: app, Digest: d}, &metav1.StartRename{From: app, Repository: "b/app"}, c.wall)
		c.must(err)
		rejection := c.rename("b/app")
		pull, err := c.view().JudgePull("b/app", "", d, c.wall)
		denial := cmp.Or(rejection, pull.Refusal)
		if err != nil || predicted.Standing != test.want || (denial == nil) != (test.want == Met) {
			t.Errorf("%s: predicted %v, got %v, %v", name, predicted, denial, err)
		}
	}
}

func TestWalkImagesVisitsEachImageOnceWithAnyPageSize(t *testing.T) {
	c := newAdmissionFixture(t, twoSigners)
	tagged, pinned, bare := c.release("tagged"), c.image("pinned"), c.image("bare")
	c.must(c.move(tagged))
	for _, name := range []string{"one", "two"} {
		c.must(c.text(`set_pin {repository: %q digest: %s name: %q ttl: %d}`, app, quoted(pinned.Bytes()), name, hour))
	}
	for set, want := range map[ImageSet][]Digest{
		PinnedImages: {pinned}, TaggedImages: {tagged}, OtherImages: {bare}, ListedImages: {tagged, min(pinned, bare), max(pinned, bare)},
	} {
		for n := 1; n < 9; n++ {
			var got []Digest
			var at TagCursor
			for done := false; !done; {
				var err error
				done, err = c.view().WalkImages(&at, set, "", func(string) bool { return true }, n, func(image Image) error {
					got = append(got, image.Digest)
					return nil
				})
				c.must(err)
			}
			if !slices.Equal(got, want) {
				t.Errorf("set %d in pages of %d: got %v, expected %v", set, n, got, want)
			}
		}
	}
}

func TestThePreviewOfARenamePredictsWhetherARevocationFollows(t *testing.T) {
	for version, want := range map[uint32]Compliance{version12 - 1: Met, version12: Unmet} {
		for _, kind := range []string{"IMAGE", "KEY"} {
			c := newAdmissionFixtureOfVersion(t, version)
			c.signed = map[Digest]*metav1.Judgement{}
			c.policy(twoSigners + signedPulls)
			d := c.release("one")
			c.must(c.revoke(kind, map[string][]byte{"IMAGE": d.Bytes(), "KEY": sumOf("ci")}[kind], ""))
			rename := &metav1.StartRename{From: app, Repository: "b/app"}
			affects := c.view().RenameAffectsPulls(rename)
			predicted, err := c.view().PreviewPull(Image{Repository: app, Digest: d}, rename, c.wall)
			c.must(cmp.Or(err, c.rename("b/app")))
			pull, err := c.view().JudgePull("b/app", "", d, c.wall)
			if lifted := want == Met; err != nil || predicted.Standing != want || (pull.Refusal == nil) != lifted || affects != lifted {
				t.Errorf("%s at version %d: predicted %v, %v, got %v, %v", kind, version, affects, predicted, pull.Refusal, err)
			}
		}
	}
}

func TestOnlyChangedRulesSelectThePullsToCompare(t *testing.T) {
	const stored = twoSigners + signedPulls + cleanPulls
	setPolicy := func(text string) string { return "set_verdict_policy {revision: 1 policy {" + text + "}}" }
	c := newAdmissionFixture(t, stored)
	c.must(c.exempt(`repositories: "a/**" id: "CVE-1"`))
	for text, want := range map[string]string{
		setPolicy(stored + `gates {name: "z" repositories: "z/app" severity: SEVERITY_LOW}`):                                    "z/app",
		setPolicy(stored + `requirements {name: "z" repositories: "z/app" signers: "ci"}`):                                      "z/app",
		setPolicy(strings.Replace(stored, `name: "ci"`, `name: "ci" except: "b/**"`, 1)):                                        "**",
		setPolicy(twoSigners + signedPulls):                                                                                     "**",
		fmt.Sprintf(`set_exemption {exemption {name: "z" id: "CVE-2" repositories: "a/z" reason: "r" until: %d}}`, c.wall+hour): "a/z",
	} {
		command, before := &metav1.Command{}, c.view()
		c.must(prototext.Unmarshal([]byte(text), command))
		after, err := before.Suppose(command)
		c.must(err)
		got, _, err := after.ChangedPullRules(before)
		if err != nil || !slices.Equal(slices.Compact(got), []string{want}) {
			t.Errorf("%s: got %v, %v", text, got, err)
		}
	}
}
