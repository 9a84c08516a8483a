package meta

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// findingsAtPull limits the vulnerabilities that are read for a rule that only warns.
	findingsAtPull = 200
	// tagsAtPull limits the tags that are read for a pull by digest. Beyond it, every rule of the repository applies.
	tagsAtPull = 10_000
)

// Pull is the result of evaluating the policy for the pull of a manifest.
type Pull struct {
	// Evaluated is false if no rule applies to the pull.
	Evaluated bool
	// Warning describes a rule that the image does not meet. It is empty if there is none.
	Warning string
	// FailOpen describes a vulnerability policy that lets the image pass without a scan. It is empty if there is none.
	FailOpen string
	// Refusal is set if a rule denies the pull: KIND_DENIED, or KIND_PENDING until a verification or scan has completed.
	// See View.Unasked for the work that it waits for.
	Refusal error
	// FailClosed is true if a policy that denies unscanned images is among the rules that deny the pull.
	FailClosed bool
	// AwaitsVEX is true if one of those rules waits for the evaluation of a VEX document.
	AwaitsVEX bool
	// DeniesLocalCopy is true if Refusal also applies to a host that has the image. A pending check does not stop such a host.
	DeniesLocalCopy bool
	// deniesPushers is true in a pull-through cache, where nobody can push or sign.
	deniesPushers bool
}

// Denial returns Refusal, unless the caller is exempt. mayPush is true if the caller has push permission, as a signer has, who pulls
// the image that it signs.
func (p Pull) Denial(mayPush bool) error {
	if mayPush && !p.deniesPushers {
		return nil
	}
	return p.Refusal
}

// JudgePull is like JudgePullOf, for a caller that does not have the manifest's body. It makes fewer checks of the body.
func (v *View) JudgePull(repository, tag string, d Digest, now int64) (Pull, error) {
	return v.JudgePullOf(repository, tag, d, nil, now)
}

// JudgePullOf evaluates the policy for a pull at a wall time. If tag is empty, it uses the tags of the manifest and of
// all indexes that contain it, because runtimes resolve a tag first and then fetch the index and a platform by digest. It
// reads only the project's rules if no rule covers the repository. The error is a failure to read the metadata.
func (v *View) JudgePullOf(repository, tag string, d Digest, body []byte, now int64) (Pull, error) {
	effective := v.policyOf(repository)
	rules := admissionRules(effective, v.system, repository)
	if len(rules) == 0 {
		return Pull{}, v.err
	}
	p := v.evaluatorWith(effective, repository, now).evaluatePull(rules, tag, d, body)
	return p, v.err
}

func (ev *evaluator) evaluatePull(rules []admissionRule, tag string, d Digest, body []byte) Pull {
	ev.pulling, ev.pulled, ev.pulledBody = true, d, body
	if isSelfTag(tag, d) && ev.system.GetVersion() >= version12 {
		tag = ""
	}
	tags, cut := ev.tagsOfPull(rules, tag, d)
	var p Pull
	var failed []Ruling
	projectBudget := maxFindingsRead
	for _, rule := range rules {
		matches := appliesToAnyTag(rule, tags) || (tag == "" && ev.revokedUnderFormerTag(rule, d))
		if !matches && !cut {
			continue
		}
		r := ev.rulingAtPull(rule, d, &projectBudget)
		p.Evaluated = true
		if !matches {
			r.Why += " (the policy applies because the image has too many tags or indexes to check)"
		}
		if r.failedOpen() {
			p.FailOpen = r.failOpenWarning()
		} else if ev.failsPull(r, d) {
			failed = append(failed, r)
		}
	}
	if (len(failed) > 0 || p.FailOpen != "") && ev.isAttachment(d) && (ev.system.GetVersion() < version12 || !ev.isDetached(d)) {
		return Pull{Evaluated: true}
	}
	if len(failed) > 0 {
		p.report(ev.repository+"@"+d.String(), failed)
	}
	if p.Refusal != nil {
		row := ev.rows.repository(ev.repository)
		inCache := isCached(row) || (row == nil && ev.proxyOf(ev.repository) != nil)
		p.DeniesLocalCopy = KindOf(p.Refusal) == metav1.Kind_KIND_DENIED && ev.system.GetVersion() >= version12
		p.deniesPushers = inCache && (p.FailClosed || ev.system.GetVersion() >= version12)
	}
	return p
}

// CheckSource returns the error with which a pull of a promotion's image or of one of its platforms would fail at a wall time. mayPush is
// true if the caller has push permission for the source.
func (p Promotion) CheckSource(v *View, mayPush bool, now int64) error {
	if v.system.GetVersion() < version12 {
		return nil
	}
	platforms, _ := v.leaves(p.From, p.Digest)
	for _, d := range slices.Compact(append([]Digest{p.Digest}, platforms...)) {
		if err := v.Proxies().UpstreamDenial(p.From, d); err != nil {
			return err
		}
		pull, err := v.JudgePullOf(p.From, "", d, v.body(d), now)
		if err := cmp.Or(err, pull.Denial(mayPush)); err != nil {
			return err
		}
	}
	return v.err
}

// RulingsByDigest is like Rulings, but evaluates only the rules that apply to a pull of the manifest by digest.
func (v *View) RulingsByDigest(repository string, d Digest, now int64) (all []Ruling, err error) {
	ev := v.evaluator(repository, now)
	rules := admissionRules(ev.policy, v.system, repository)
	if len(rules) == 0 || ev.isAttachment(d) {
		return nil, v.err
	}
	tags, cut := ev.tagsOfPull(rules, "", d)
	for _, rule := range rules {
		if cut || appliesToAnyTag(rule, tags) || ev.revokedUnderFormerTag(rule, d) {
			all = append(all, ev.ruling(rule, d))
		}
	}
	return all, v.err
}

// tagsOfPull returns the tags that select the rules for a pull. tag is empty for a pull by digest. cut is true if there may be more
// tags, so that all rules apply.
func (ev *evaluator) tagsOfPull(rules []admissionRule, tag string, d Digest) (tags []string, cut bool) {
	if SubjectOfTag(tag) != "" && ev.disguised(d) {
		tag = ""
	}
	if tag == "" && slices.ContainsFunc(rules, func(r admissionRule) bool { return len(r.GetTags()) > 0 }) {
		tags, cut = ev.inheritedTags(d)
	}
	return append(tags, tag), cut
}

// rulingAtPull evaluates one rule of a pull. The rules of a project that deny pulls share projectBudget, so that a project
// admin cannot multiply the cost of a pull by adding rules.
func (ev *evaluator) rulingAtPull(rule admissionRule, d Digest, projectBudget *int) Ruling {
	switch {
	case !rule.GetRefusePulls():
		ev.budget = findingsAtPull
	case policyProject(rule.GetName()) == "":
		ev.budget = maxFindingsRead
	default:
		ev.budget = *projectBudget
		defer func() { *projectBudget = ev.budget }()
	}
	return ev.ruling(rule, d)
}

// inheritedTags returns the tags of a manifest and of the indexes that contain it, including the tags that a pull-through cache has
// served without caching them. cut is true if there may be more.
func (ev *evaluator) inheritedTags(d Digest) (tags []string, cut bool) {
	lineage, cached := ev.lineage(d), isCached(ev.rows.repository(ev.repository))
	for _, each := range lineage.all {
		limit := 1 + tagsAtPull - len(tags)
		tags = append(tags, ev.tagsOf(ev.repository, each, limit)...)
		if cached {
			tags = append(tags, ev.describedTags(ev.repository, each, limit)...)
		}
		if len(tags) > tagsAtPull {
			return tags, true
		}
	}
	return tags, lineage.cut
}

// failsPull reports whether a ruling causes a warning or a denial.
func (ev *evaluator) failsPull(r Ruling, d Digest) bool {
	if r.Standing != Pending || r.Gate || r.Revoked {
		return r.Standing != Met
	}
	// An image that was verified before stays available while a new signature or a changed signer is verified.
	return r.RefusePulls && (r.incomplete || !ev.everSignedBy(r.Signers, d))
}

// report sets the warning and the error for the rules that an image fails.
func (p *Pull) report(image string, failed []Ruling) {
	p.Warning = fmt.Sprintf("%s. See `pontoon policy explain %s`", failed[0], image)
	denying := slices.DeleteFunc(failed, func(r Ruling) bool { return !r.RefusePulls })
	slices.SortStableFunc(denying, func(a, b Ruling) int { return cmp.Compare(b.Standing, a.Standing) })
	p.FailClosed = slices.ContainsFunc(denying, func(r Ruling) bool { return r.DenyUnscanned })
	p.AwaitsVEX = slices.ContainsFunc(denying, func(r Ruling) bool { return r.awaitsVEX })
	switch {
	case len(denying) == 0:
	case denying[0].Standing == Pending:
		e := Refuse(metav1.Kind_KIND_PENDING, metav1.Noun_NOUN_VERDICT,
			"%s is still being verified or scanned, try again (%s)", image, formatRulings(denying, maxPendingReason))
		for _, r := range denying {
			e.wanted = append(e.wanted, r.wanted...)
		}
		p.Refusal = e
	default:
		denying = slices.DeleteFunc(denying, func(r Ruling) bool { return r.Standing != Unmet })
		message := formatDenial(ViolationPrefix, denying, []string{"Run " + explainCommand(image), explainHelp})
		p.Refusal = &Error{Kind: metav1.Kind_KIND_DENIED, Noun: metav1.Noun_NOUN_VERDICT, Message: message}
	}
}

// isAttachment reports whether a manifest is one that clients fetch to verify an image. Such manifests are not signed or
// scanned.
func (ev *evaluator) isAttachment(d Digest) bool {
	if row := ev.manifest(ev.repository, d); len(row.GetChildren()) == 0 {
		return ev.describesOtherImage(d, row)
	}
	// Clients without the referrers API keep an index of referrers under a tag.
	return slices.ContainsFunc(ev.tagsOf(ev.repository, d, 1), func(tag string) bool { return SubjectOfTag(tag) != "" }) && !ev.disguised(d)
}

// isDetached reports whether a manifest has no subject and no index, and never had a fallback tag. Its media types alone do not make it an
// attachment. A pull-through cache may have an attachment without its tag or index.
func (ev *evaluator) isDetached(d Digest) bool {
	row, l := ev.manifest(ev.repository, d), ev.life(ev.repository)
	if row == nil || len(row.GetSubject()) > 0 || len(ev.parents(ev.repository, d, 1)) > 0 ||
		isCached(ev.rows.repository(ev.repository)) || lacksFormerTags(ev.system, l) {
		return false
	}
	return !slices.ContainsFunc(ev.tagsOf(ev.repository, d, tagsAtPull), func(tag string) bool { return SubjectOfTag(tag) != "" }) &&
		!slices.ContainsFunc(ev.formerTags(l, d), func(v Value) bool { return SubjectOfTag(v.Tag) != "" })
}

// disguised reports whether a manifest under a signature's tag may be an image, or an index of anything but referrers. No rule
// applies to moves of such a tag, but a runtime can pull it like any other.
func (ev *evaluator) disguised(d Digest) bool {
	row := ev.manifest(ev.repository, d)
	if isIndex(row) && ev.unreadable(d) != "" {
		return true
	}
	children := row.GetChildren()
	if len(children) == 0 {
		return ev.nature(d).runnable() && !ev.isSBOM(d)
	}
	return len(children) > maxRelatives || slices.ContainsFunc(children, func(child []byte) bool {
		row := ev.manifest(ev.repository, Digest(child))
		return row != nil && len(row.GetSubject()) == 0
	})
}

// isSBOM reports whether a manifest is an SBOM as cosign attaches it: with an image's config, but no layer that a runtime
// unpacks.
func (ev *evaluator) isSBOM(d Digest) bool {
	body := ev.pulledBody
	if !ev.hasBody(d) {
		body = ev.body(d)
	}
	var m outline
	return ev.nature(d) == natureImage && json.Unmarshal(body, &m) == nil && !slices.ContainsFunc(m.Layers, func(l outlinedLayer) bool {
		return !isStatement(l.MediaType) && !strings.HasPrefix(l.MediaType, "text/spdx") &&
			!strings.HasPrefix(l.MediaType, "application/vnd.cyclonedx")
	})
}
