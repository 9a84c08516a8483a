package meta

import (
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxUpgradeTags limits the tags and untagged images whose policies CheckUpgrade evaluates.
const maxUpgradeTags = 20_000

// uncheckedImages is in the result of findImages if it has reached maxUpgradeTags.
const uncheckedImages = "unchecked images"

// imagesFailingStricterPolicies returns the images that meet a policy of their repository, but may not from version 10 on.
func (v *View) imagesFailingStricterPolicies(now int64) []string {
	upgraded := proto.CloneOf(v.system)
	upgraded.Version = version10
	return v.findImages(v.rulesForTag, func(rules []admissionRule, repository string, d Digest) bool {
		return v.failsAt(upgraded, rules, repository, d, now)
	})
}

// unassessedImages returns the images that meet a policy with deny_unscanned, but not from version 12 on.
func (v *View) unassessedImages(now int64) []string {
	upgraded := proto.CloneOf(v.system)
	upgraded.Version = version12
	return v.findImages(v.rulesDenyingUnscanned, func(rules []admissionRule, repository string, d Digest) bool {
		return v.hasCompletedScan(repository, d, isUnassessed) && v.failsAt(upgraded, rules, repository, d, now)
	})
}

// imagesLackingAssessment returns the images that unassessedImages cannot evaluate before their next scan.
func (v *View) imagesLackingAssessment(int64) []string {
	return v.findImages(v.rulesDenyingUnscanned, func(_ []admissionRule, repository string, d Digest) bool {
		return v.hasCompletedScan(repository, d, LacksAssessment)
	})
}

// revokedImages returns the images with a revocation that fail a signature policy of their repository.
func (v *View) revokedImages(now int64) (images []string) {
	if !v.hasPrefix(prefixKey(nil, rangeRevocation)) {
		return nil
	}
	v.scan(prefixKey(nil, rangeVerdict), nil, func(k, _ []byte) bool {
		repository, rest := cutName(k[1:])
		d, _ := cutDigest(rest)
		ev := v.evaluator(repository, now)
		fails := func(rule admissionRule) bool { return ev.failsByRevocation(rule, d) }
		if slices.ContainsFunc(admissionRules(ev.policy, v.system, repository), fails) {
			images = append(images, repository+"@"+d.String())
		}
		return true
	})
	return slices.Compact(images)
}

// possiblyRevokedPlatforms returns the signed, untagged images that are older than the revocation of a manifest which no longer exists.
// Versions below 12 kept no record of a deleted index's platforms.
func (v *View) possiblyRevokedPlatforms(int64) (images []string) {
	purged := slices.DeleteFunc(v.allRevocations(math.MaxInt), func(r *metav1.Revocation) bool {
		return r.GetWhat() != metav1.Revoked_REVOKED_IMAGE || len(v.body(Digest(r.GetId()))) > 0
	})
	if len(purged) == 0 {
		return nil
	}
	v.scan(prefixKey(nil, rangeVerdict), nil, func(k, _ []byte) bool {
		repository, rest := cutName(k[1:])
		d, _ := cutDigest(rest)
		row := v.manifest(repository, d)
		mayApply := func(r *metav1.Revocation) bool {
			return policy.Covers([]string{r.GetRepositories()}, repository) && row.GetPushed().GetIndex() < r.GetSet().GetIndex()
		}
		if row == nil || !slices.ContainsFunc(purged, mayApply) || v.taggedReference(repository, d) != "" {
			return true
		}
		isSigned := slices.ContainsFunc(v.verdict(repository, d).GetJudgements(), isValidSignature)
		if isSigned && v.revoked(repository, metav1.Revoked_REVOKED_IMAGE, d.Bytes()) == nil {
			images = append(images, repository+"@"+d.String())
		}
		return true
	})
	return slices.Compact(images)
}

// cachesDenyingPushers returns the patterns of the caches in which version 12 sets Pull.deniesPushers. It includes empty caches.
func (v *View) cachesDenyingPushers(int64) (patterns []string) {
	for _, p := range v.proxiesUnder("") {
		denies := func(r admissionRule) bool {
			return r.GetRefusePulls() && mayOverlap(r.GetRepositories(), p.GetRepositories())
		}
		rules := v.policyOf(p.GetRepositories())
		if slices.ContainsFunc(rules.GetRequirements(), func(r *metav1.Requirement) bool { return denies(r) }) ||
			slices.ContainsFunc(rules.GetGates(), func(g *metav1.Gate) bool { return denies(g) && !g.GetDenyUnscanned() }) {
			patterns = append(patterns, p.GetRepositories())
		}
	}
	return patterns
}

// imagesDeniedToReaders returns the images that violate a policy which denies pulls. Before version 12, they can be promoted, and
// pulled if they have the media types of a signature.
func (v *View) imagesDeniedToReaders(now int64) []string {
	denying := func(repository, tag string) []admissionRule {
		return slices.DeleteFunc(v.rulesForTag(repository, tag), func(r admissionRule) bool {
			return !r.GetRefusePulls() || !appliesToTag(r, tag)
		})
	}
	return v.findImages(denying, func(rules []admissionRule, repository string, d Digest) bool {
		ev := v.evaluator(repository, now)
		return slices.ContainsFunc(rules, func(r admissionRule) bool { return ev.ruling(r, d).Standing == Unmet })
	})
}

// repositoriesKeepingFormerTags returns the repositories with retention rules in which a tag that is protected from deletion has moved.
func (v *View) repositoriesKeepingFormerTags(int64) (names []string) {
	r, _ := v.Retention() // the error is kept in rows.err
	v.repositoriesUnder("", func(name string, _ *metav1.Repository) bool {
		if rules, _ := r.rulesFor(name); len(rules) == 0 || len(v.rules.Protections(name, "")) == 0 {
			return true
		}
		v.scan(v.life(name).key(rangeHistory, ""), nil, func(k, _ []byte) bool {
			value := v.formerValue(k)
			keeps := value.GetEnding() == metav1.Ending_ENDING_MOVED && value.Tag != "" && SubjectOfTag(value.Tag) == "" &&
				deletionProtection(v.rules, name, value.Tag) != ""
			if keeps {
				names = append(names, name)
			}
			return !keeps
		})
		return true
	})
	return names
}

// repositoriesWithSelfTags returns the repositories in which a self tag will no longer keep an unpinned image. A deletion by
// pattern needs no stored retention rule.
func (v *View) repositoriesWithSelfTags(int64) (names []string) {
	v.repositoriesUnder("", func(name string, _ *metav1.Repository) bool {
		pinned := pins{rows: &v.rows, repository: name, now: v.now()}
		prefix := nameKey(nil, rangeTagged, name)
		v.scan(prefix, nil, func(k, _ []byte) bool {
			d, rest := cutDigest(k[len(prefix):])
			tag, _ := cutName(rest)
			found := isSelfTag(tag, d) && deletionProtection(v.rules, name, tag) == "" && pinned.checkImage(true, d) == nil
			if found {
				names = append(names, name)
			}
			return !found
		})
		return true
	})
	return names
}

// hasCompletedScan reports whether a platform of an image has a completed scan whose report matches.
func (v *View) hasCompletedScan(repository string, d Digest, matches func(*metav1.Report) bool) bool {
	scanners, _ := v.ScannersOf(repository) // the error is kept in rows.err
	platforms, _ := v.leaves(repository, d)
	for _, scanner := range scanners {
		for _, platform := range platforms {
			if report := v.report(platform, scanner.GetName()); report.GetScanned() != nil && matches(report) {
				return true
			}
		}
	}
	return false
}

// findImages returns the tags and untagged images for which rulesFor returns rules, and that match.
func (v *View) findImages(
	rulesFor func(repository, tag string) []admissionRule, matches func(rules []admissionRule, repository string, d Digest) bool,
) (images []string) {
	checked := 0
	check := func(rules []admissionRule, repository, reference string, d Digest) bool {
		if matches(rules, repository, d) {
			images = append(images, repository+reference)
		}
		checked++
		return checked <= maxUpgradeTags
	}
	v.repositoriesUnder("", func(repository string, _ *metav1.Repository) bool {
		if !v.HasVerdictRules(repository) {
			return true
		}
		v.scan(nameKey(nil, rangeTag, repository), nil, func(k, _ []byte) bool {
			_, rest := cutName(k[1:])
			tag, _ := cutName(rest)
			rules := rulesFor(repository, tag)
			return len(rules) == 0 || check(rules, repository, ":"+tag, Digest(v.tag(repository, tag).GetDigest()))
		})
		byDigest := slices.DeleteFunc(rulesFor(repository, ""), func(rule admissionRule) bool {
			return !rule.GetRefusePulls() || !appliesToTag(rule, "")
		})
		if len(byDigest) > 0 {
			v.eachDigestIn(repository, func(d Digest) bool {
				isTagged := v.isTagged(repository, d) || (len(v.parents(repository, d, 1)) > 0 && v.taggedReference(repository, d) != "")
				return isTagged || v.evaluator(repository, 0).isAttachment(d) || check(byDigest, repository, "@"+d.String(), d)
			})
		}
		return checked <= maxUpgradeTags
	})
	if checked > maxUpgradeTags {
		images = append(images, uncheckedImages)
	}
	return images
}

// eachDigestIn calls fn for the manifests of a repository until it returns false.
func (r *rows) eachDigestIn(repository string, fn func(Digest) bool) {
	prefix := nameKey(nil, rangeManifest, repository)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		d, _ := cutDigest(k[len(prefix):])
		return fn(d)
	})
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

func (v *View) rulesDenyingUnscanned(repository, tag string) []admissionRule {
	return slices.DeleteFunc(v.rulesForTag(repository, tag), func(rule admissionRule) bool {
		gate, isGate := rule.(*metav1.Gate)
		return !isGate || !gate.GetDenyUnscanned()
	})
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
