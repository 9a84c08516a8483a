package meta

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// findingsAtPull bounds those that are read for a mere warning.
	findingsAtPull = 200
	// tagsAtPull bounds the tags by which a pull of a digest is judged.
	tagsAtPull = 100
)

// Pull is what gates say of the pull of a manifest.
type Pull struct {
	// Warning is for people, and empty if all is well.
	Warning string
	// Refusal is set where a rule asks for it: KIND_DENIED, or KIND_PENDING for signatures that nobody has looked at yet.
	Refusal error
}

// JudgePull judges a pull at a wall time, by a tag, or without one by all tags of the digest: runtimes resolve a tag first, and
// fetch by digest. Where no rule is about the repository it reads no row. The error is the disk's.
func (v *View) JudgePull(repository, tag string, d Digest, now int64) (Pull, error) {
	rules := gateRules(v.verdicts, v.system, repository)
	if len(rules) == 0 {
		return Pull{}, nil
	}
	j := v.judging(repository, now)
	j.pulling = true
	if SubjectOfTag(tag) != "" && j.disguised(d) {
		tag = ""
	}
	tags := []string{tag}
	if tag == "" && slices.ContainsFunc(rules, func(r gateRule) bool { return len(r.GetTags()) > 0 }) {
		tags = append(v.tagsOf(repository, d, tagsAtPull), "")
	}
	var warned, refused []Ruling
	for _, rule := range rules {
		if !slices.ContainsFunc(tags, func(tag string) bool { return onTag(rule, tag) }) {
			continue
		}
		if j.budget = findingsAtPull; rule.GetRefusePulls() {
			j.budget = findingsRead
		}
		r := j.ruling(rule, d)
		// What ran yesterday is not stopped because it has got another signature, or its signer another key.
		if r.Standing == Met || r.Standing == Pending && !r.Revoked && (!r.RefusePulls || j.known(r.Signers, d)) {
			continue
		}
		if warned = append(warned, r); r.RefusePulls {
			refused = append(refused, r)
		}
	}
	if len(warned) == 0 || j.attachment(d) {
		return Pull{}, v.err
	}
	return pullOf(repository+"@"+d.String(), warned, refused), v.err
}

// attachment says whether a manifest is what clients fetch to verify an image. Nobody signs that.
func (j *judging) attachment(d Digest) bool {
	if row := j.manifest(j.repository, d); len(row.GetChildren()) == 0 {
		return j.speaksOfAnother(d, row)
	}
	// the list of referrers that clients keep under a tag
	return slices.ContainsFunc(j.tagsOf(j.repository, d, 1), func(tag string) bool { return SubjectOfTag(tag) != "" }) && !j.disguised(d)
}

// disguised says whether what the tag of a signature names is an image, or an index with more than referrers. No gate judged the
// move of that tag, and a node runs it like any other. An SBOM of cosign has an image's config too, but not its layers.
func (j *judging) disguised(d Digest) bool {
	children := j.manifest(j.repository, d).GetChildren()
	if len(children) == 0 {
		return j.nature(d).runs() && bytes.Contains(j.body(d), []byte(".tar"))
	}
	return slices.ContainsFunc(children[:min(len(children), maxPlatforms)], func(child []byte) bool {
		row := j.manifest(j.repository, Digest(child))
		return row != nil && len(row.GetSubject()) == 0
	})
}

func pullOf(image string, warned, refused []Ruling) Pull {
	slices.SortStableFunc(refused, func(a, b Ruling) int { return cmp.Compare(b.Standing, a.Standing) })
	p := Pull{Warning: fmt.Sprintf("%s. See `pontoon verdict explain %s`", warned[0], image)}
	switch {
	case len(refused) == 0:
	case refused[0].Standing == Pending:
		p.Refusal = Refuse(metav1.Kind_KIND_PENDING, metav1.Noun_NOUN_VERDICT, "%s is not examined yet, try again (%s)", image, reasons(refused))
	default:
		p.Refusal = Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_VERDICT, "%s may not be pulled: %s. See `pontoon verdict explain %s`", image, reasons(refused), image)
	}
	return p
}
