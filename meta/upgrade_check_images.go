package meta

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxUpgradeTags limits the tags whose policies CheckUpgrade evaluates.
const maxUpgradeTags = 20_000

// imagesFailingStricterPolicies returns the tagged images that meet a policy of their repository, but may not from version 10 on.
func (v *View) imagesFailingStricterPolicies(now int64) (images []string) {
	upgraded := proto.CloneOf(v.system)
	upgraded.Version = versionOfSafeguards
	checked := 0
	v.repositoriesUnder("", func(repository string, _ *metav1.Repository) bool {
		if !v.HasVerdictRules(repository) {
			return true
		}
		v.scan(nameKey(nil, rangeTag, repository), nil, func(k, _ []byte) bool {
			_, rest := cutName(k[1:])
			tag, _ := cutName(rest)
			rules := v.rulesForTag(repository, tag)
			if len(rules) == 0 {
				return true
			}
			if v.failsAt(upgraded, rules, repository, Digest(v.tag(repository, tag).GetDigest()), now) {
				images = append(images, repository+":"+tag)
			}
			checked++
			return checked <= maxUpgradeTags
		})
		return checked <= maxUpgradeTags
	})
	if checked > maxUpgradeTags {
		images = slices.Insert(images, 0, fmt.Sprintf("possibly the unchecked tags after the first %d", maxUpgradeTags))
	}
	return images
}

// rulesForTag returns the rules that select a tag, or that can deny pulls of its image.
func (v *View) rulesForTag(repository, tag string) (rules []admissionRule) {
	for _, rule := range admissionRules(v.policyOf(repository), v.system, repository) {
		if appliesToTag(rule, tag) || (rule.GetRefusePulls() && SubjectOfTag(tag) == "") {
			rules = append(rules, rule)
		}
	}
	return rules
}

// failsAt reports whether an image meets a policy now, and fails it or loses a VEX statement with the upgraded system row.
func (v *View) failsAt(upgraded *metav1.System, rules []admissionRule, repository string, d Digest, now int64) bool {
	before, after := v.evaluator(repository, now), v.evaluator(repository, now)
	after.system = upgraded
	for _, rule := range rules {
		r := before.ruling(rule, d)
		if r.Standing != Met {
			continue
		}
		if after.ruling(rule, d).Standing != Met || (r.Gate && before.usesVEXOfOtherRepository(d)) {
			return true
		}
	}
	return false
}

// usesVEXOfOtherRepository reports whether a shared scan report suppresses vulnerabilities, and has a VEX document that the
// repository lacks.
func (ev *evaluator) usesVEXOfOtherRepository(d Digest) bool {
	isMissing := func(document *metav1.Document) bool {
		return document.GetKind() == "vex" && ev.manifest(ev.repository, Digest(document.GetManifest())) == nil
	}
	for _, scanner := range ev.scanners() {
		for _, platform := range ev.tree(d).leaves {
			report := ev.report(platform, scanner.GetName())
			if report.GetSuppressed() > 0 && slices.ContainsFunc(report.GetDocuments(), isMissing) {
				return true
			}
		}
	}
	return false
}
