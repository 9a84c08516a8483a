package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Admission rules are evaluated for tag moves from stored rows alone (META-18). setTag records each move, and the moves
// are evaluated at the end of the command, because a promotion or a restore copies signatures after their image.
//
//	no rule matches, or all are met ──────────────────────────────────► the tag moves
//	the tag had this digest within its trash window, nothing revoked ─► the tag moves
//	a rule is not met ────────────────────────────────────────────────► KIND_DENIED
//	content added by this command is not verified or scanned ─────────► KIND_DENIED: the rejection discards the content
//	other content is not verified or scanned ─────────────────────────► KIND_PENDING: the API requests the check and waits

// Compliance is whether an image meets an admission rule. Higher values are worse.
type Compliance int

// Values of Compliance.
const (
	Met Compliance = iota
	// Pending means that a verification or scan has yet to decide.
	Pending
	Unmet
)

// Ruling is the result of evaluating one admission rule for an image.
type Ruling struct {
	// Rule is the name of a registry-wide rule, or PROJECT/NAME.
	Rule string
	// Gate is true for a vulnerability policy and false for a signature policy.
	Gate        bool
	RefusePulls bool
	Standing    Compliance
	// Why explains the result to users. If the rule is met it is empty, unless a vulnerability policy let an unscanned
	// image or unchecked packages pass.
	Why string
	// Signers are the required signers without a valid signature. Revoked is true if the rule is not met and the image,
	// one of its signatures or a signing key is revoked.
	Signers []string
	Revoked bool
	// Findings are the first ten vulnerabilities that violate the rule. Exempt and InGrace count those that were skipped
	// before the evaluation stopped.
	Findings        []*metav1.Finding
	Exempt, InGrace int
	// DenyUnscanned is true for a vulnerability policy that fails closed. Unscanned is true if a platform of the image
	// lacks a completed scan.
	DenyUnscanned, Unscanned bool
	// DenyProjectExemptions is true for a vulnerability policy that accepts only the exemptions of registry-wide admins.
	DenyProjectExemptions bool
	// brief, if set, replaces Why in a denial that would be too long.
	brief string
	// incomplete is true if the rule is not met and the search for revocations reached a limit.
	incomplete bool
	// awaitsScan is true if a scan of the image is expected to complete.
	awaitsScan bool
	// awaitsVEX is true if the rule is pending until the leader has evaluated a VEX document, which needs no request.
	awaitsVEX bool
	// outdated is true if the rule was evaluated with a report that may lack recent vulnerabilities.
	outdated bool
	// wanted are the verifications and scans that would resolve Pending.
	wanted []*metav1.Wanted
}

func (r Ruling) String() string { return r.kind() + " " + r.Rule + ": " + r.Why }

// isUncheckable reports whether the rule stays pending, because the image is in no repository where it could be checked.
func (r Ruling) isUncheckable() bool {
	return r.Standing == Pending && len(r.wanted) == 0 && !r.awaitsVEX
}

func (r Ruling) kind() string {
	if r.Gate {
		return "vulnerability policy"
	}
	return "signature policy"
}

// evaluator evaluates admission rules for images in one repository, during one command or read.
type evaluator struct {
	*rows
	policy     *metav1.VerdictPolicy
	system     *metav1.System
	repository string
	// from is the source repository of a promotion. Its verification results also count.
	from string
	// newName is set for the preview of a rename. Its rules then apply to the content of repository.
	newName string
	// index is the log index of the command, and now is the wall time in Unix nanoseconds.
	index uint64
	now   int64
	// pulling skips the checks that only a tag move needs.
	pulling bool
	// moving is true if the image is about to get a tag, which needs recent scans.
	moving bool
	// pulled is the manifest of a pull, and pulledBody its body if the caller has supplied it.
	pulled     Digest
	pulledBody []byte
	// budget is the number of vulnerabilities that may still be read.
	budget int
	// entriesRead counts the lookups of hidesManifest.
	entriesRead int
	// These caches avoid repeated work in a command with many tags and rules.
	natures        map[Digest]nature
	trees          map[Digest]tree
	rulingCache    map[rulingKey]Ruling
	signatureInfos map[Digest]*signatureInfo
	// statements caches VEX statements.
	statements map[vexKey]*imageVEX
	lineages   map[Digest]relatives
}

// ruleName returns the name that the patterns of rules must match.
func (ev *evaluator) ruleName() string { return cmp.Or(ev.newName, ev.repository) }

// strict reports whether checks fail closed, that is, deny when they reach a limit or cannot read their input. Tag moves
// are strict only from cluster version 10 on, so that older log entries replay with their original results. Pulls are not
// logged, so they are always strict.
func (ev *evaluator) strict() bool {
	return ev.pulling || ev.system.GetVersion() >= version10
}

type rulingKey struct {
	rule  admissionRule
	image Digest
}

// maxFindingsRead limits the vulnerabilities that one command reads, to some tens of milliseconds of work.
const maxFindingsRead = 20_000

func (v *View) evaluator(repository string, now int64) *evaluator {
	return v.evaluatorWith(v.policyOf(repository), repository, now)
}

func (v *View) evaluatorWith(p *metav1.VerdictPolicy, repository string, now int64) *evaluator {
	return &evaluator{
		rows:       &v.rows,
		policy:     p,
		system:     v.system,
		repository: repository,
		index:      v.index + 1,
		now:        now,
		budget:     maxFindingsRead,
	}
}

// admissionRules returns the admission rules that cover a repository. It checks the cluster version, because a restore
// may have brought a policy into a cluster whose version does not support it.
func admissionRules(p *metav1.VerdictPolicy, system *metav1.System, repository string) (rules []admissionRule) {
	if system.GetVersion() < version8 {
		return nil
	}
	for _, r := range p.GetRequirements() {
		if policy.Covers(r.GetRepositories(), repository) {
			rules = append(rules, r)
		}
	}
	for _, g := range p.GetGates() {
		if policy.Covers(g.GetRepositories(), repository) {
			rules = append(rules, g)
		}
	}
	return rules
}

// appliesToTag reports whether a rule applies to a tag. No rule applies to fallback tags, or no image could be signed.
func appliesToTag(r admissionRule, tag string) bool {
	return (len(r.GetTags()) == 0 || policy.MatchesTag(r.GetTags(), tag)) && SubjectOfTag(tag) == ""
}

func hasAdmissionRule(p *metav1.VerdictPolicy, system *metav1.System, repository, tag string) bool {
	return slices.ContainsFunc(admissionRules(p, system, repository), func(r admissionRule) bool { return appliesToTag(r, tag) })
}

// Gated reports whether an admission rule applies to a tag. It reads one row, and returns true if that fails.
func (v *View) Gated(repository, tag string) bool {
	return hasAdmissionRule(v.policyOf(repository), v.system, repository, tag) || v.err != nil
}

// HasVerdictRules reports whether an admission rule covers a repository. It reads one row, and returns true if that fails.
func (v *View) HasVerdictRules(repository string) bool {
	return len(admissionRules(v.policyOf(repository), v.system, repository)) > 0 || v.err != nil
}

// Rulings evaluates each admission rule that applies to a tag for an image, at the wall time now. If tag is empty, it
// evaluates all rules of the repository.
func (v *View) Rulings(repository, tag string, d Digest, now int64) ([]Ruling, error) {
	ev := v.evaluator(repository, now)
	ev.moving = tag != "" && Digest(v.tag(repository, tag).GetDigest()) != d
	all := ev.rulings(tag, d)
	return all, v.err
}

// MayMove returns the error with which admission rules would reject a tag move at the wall time now, or nil.
func (v *View) MayMove(repository, tag string, d Digest, now int64) error {
	if Digest(v.tag(repository, tag).GetDigest()) == d {
		return v.err
	}
	if e := v.evaluator(repository, now).checkMove(tag, d, v.now()); e != nil && v.err == nil {
		return e
	}
	return v.err
}

// FailOpenWarning returns a warning if a vulnerability policy on one of the tags lets an image pass without a scan, and
// otherwise "". now is a wall time. It reads only the project's rules unless a policy fails open or has a grace period.
func (v *View) FailOpenWarning(repository string, tags []string, d Digest, now int64) (string, error) {
	ev := v.evaluator(repository, now)
	ev.moving = true
	for _, rule := range admissionRules(ev.policy, v.system, repository) {
		g, ok := rule.(*metav1.Gate)
		if !ok || (g.GetDenyUnscanned() && g.GetGraceDays() == 0) || !appliesToAnyTag(rule, tags) {
			continue
		}
		if r := ev.ruling(rule, d); r.failedOpen() {
			return r.failOpenWarning(), v.err
		}
	}
	return "", v.err
}

func appliesToAnyTag(r admissionRule, tags []string) bool {
	return slices.ContainsFunc(tags, func(tag string) bool { return appliesToTag(r, tag) })
}

func (r Ruling) failedOpen() bool { return r.Standing == Met && r.Unscanned }

func (r Ruling) failOpenWarning() string {
	if r.DenyUnscanned { // a grace period lets it pass
		return r.String()
	}
	return r.String() + ". This policy fails open; an admin can set 'unscanned: deny' on it"
}

func (ev *evaluator) rulings(tag string, d Digest) (all []Ruling) {
	for _, r := range admissionRules(ev.policy, ev.system, ev.repository) {
		if tag == "" || appliesToTag(r, tag) {
			all = append(all, ev.ruling(r, d))
		}
	}
	return all
}

func (ev *evaluator) ruling(rule admissionRule, d Digest) Ruling {
	r, ok := ev.rulingCache[rulingKey{rule, d}]
	if ok {
		return r
	}
	switch rule := rule.(type) {
	case *metav1.Requirement:
		r = ev.checkSignatures(rule, d)
	case *metav1.Gate:
		r = ev.checkVulnerabilities(rule, d)
	}
	r.Rule, r.RefusePulls = rule.GetName(), rule.GetRefusePulls()
	if r.Standing == Unmet && r.RefusePulls && policyProject(r.Rule) == "" && ev.inProjectProxy(ev.repository) {
		r.Why += " (a project chose this cache's source, so the policy denies pulls)"
	}
	if ev.rulingCache == nil {
		ev.rulingCache = map[rulingKey]Ruling{}
	}
	ev.rulingCache[rulingKey{rule, d}] = r
	return r
}

func (ev *evaluator) nature(d Digest) nature {
	if _, ok := ev.natures[d]; !ok {
		if ev.natures == nil {
			ev.natures = map[Digest]nature{}
		}
		switch {
		case ev.hasBody(d):
			ev.natures[d] = natureOf(ev.pulledBody)
		case ev.strict():
			ev.natures[d] = ev.natureIn(ev.repository, d)
		default:
			ev.natures[d] = classify(ev.body(d), isJSONLayer)
		}
	}
	return ev.natures[d]
}

// hasBody reports whether pulledBody is the body of d.
func (ev *evaluator) hasBody(d Digest) bool { return d == ev.pulled && len(ev.pulledBody) > 0 }

// tree is the result of rows.leaves.
type tree struct{ leaves, all []Digest }

func (ev *evaluator) tree(d Digest) tree {
	t, ok := ev.trees[d]
	if !ok {
		if ev.trees == nil {
			ev.trees = map[Digest]tree{}
		}
		t.leaves, t.all = ev.leaves(ev.repository, d)
		ev.trees[d] = t
	}
	return t
}

// describesOtherImage reports whether a manifest is a signature, an attestation or another referrer that no runtime would
// run.
func (ev *evaluator) describesOtherImage(d Digest, row *metav1.Manifest) bool {
	if len(row.GetSubject()) > 0 && len(row.GetChildren()) == 0 {
		return !ev.nature(d).runnable()
	}
	return ev.nature(d) == natureStatement
}

// predatesCommand reports whether a manifest stays in the repository even if the command is rejected.
func (ev *evaluator) predatesCommand(d Digest) bool {
	row := ev.manifest(ev.repository, d)
	return row != nil && row.GetPushed().GetIndex() < ev.index
}

// tagMove is the move of a tag to another digest.
type tagMove struct {
	repository, tag string
	to              Digest
}

// recordMove records a tag move for checkAdmission. It skips the writes of a pull-through cache, whose tags must follow
// the upstream and move during a pull, which cannot wait.
func (t *change) recordMove(repository, tag string, d Digest) {
	if hasAdmissionRule(t.policyOf(repository), t.system, repository, tag) && !t.fetching() {
		t.moves = append(t.moves, tagMove{repository, tag, d})
	}
}

// checkAdmission evaluates the tag moves of a command, which are all in one repository. A denial takes precedence over
// KIND_PENDING.
func (t *change) checkAdmission() error {
	if len(t.moves) == 0 {
		return nil
	}
	ev := &evaluator{
		rows: &t.rows, policy: t.policyOf(t.moves[0].repository), system: t.system, repository: t.moves[0].repository, from: t.promotedFrom,
		index: t.index, now: t.wall, budget: maxFindingsRead,
	}
	var pending *Error
	for _, m := range t.moves {
		switch e := ev.checkMove(m.tag, m.to, t.now()); {
		case e == nil:
		case e.Kind != metav1.Kind_KIND_PENDING:
			return e
		case pending == nil:
			pending = e
		default:
			pending.wanted = append(pending.wanted, e.wanted...)
		}
	}
	if pending != nil {
		return pending
	}
	return nil
}

// allowsPushes reports whether a rule checks only pulls.
func (ev *evaluator) allowsPushes(rule admissionRule) bool {
	g, _ := rule.(*metav1.Gate)
	return g.GetAllowPushes() && ev.system.GetVersion() >= version11
}

// checkMove evaluates one tag move. clock is the time against which trash windows are compared.
func (ev *evaluator) checkMove(tag string, d Digest, clock int64) *Error {
	ev.moving = true
	var violated []Ruling
	for _, rule := range admissionRules(ev.policy, ev.system, ev.repository) {
		if appliesToTag(rule, tag) && !ev.allowsPushes(rule) {
			violated = append(violated, ev.ruling(rule, d))
		}
	}
	violated = slices.DeleteFunc(violated, func(r Ruling) bool { return r.Standing == Met })
	if len(violated) > 0 && ev.hadDigest(tag, d, clock) {
		violated = slices.DeleteFunc(violated, func(r Ruling) bool { return !r.Revoked && !r.incomplete })
	}
	if len(violated) == 0 {
		return nil
	}
	var wanted []*metav1.Wanted
	unmet, uncheckable := false, false
	for _, r := range violated {
		wanted = append(wanted, r.wanted...)
		unmet = unmet || r.Standing == Unmet
		uncheckable = uncheckable || r.isUncheckable()
	}
	if unmet {
		violated = slices.DeleteFunc(violated, func(r Ruling) bool { return r.Standing != Unmet })
	}
	e := &Error{Kind: metav1.Kind_KIND_DENIED, Noun: metav1.Noun_NOUN_VERDICT}
	switch {
	case unmet:
		e.Message = formatDenial(ViolationPrefix, violated, ev.advice(tag, d, violated))
	case uncheckable:
		e.Message = formatDenial(newContentPrefix+" this tag: ", violated, ev.advice(tag, d, violated))
	default:
		e.Kind, e.wanted = metav1.Kind_KIND_PENDING, wanted
		e.Message = fmt.Sprintf("%s:%s: %s is still being verified or scanned, try again (%s)",
			ev.repository, tag, d, formatRulings(violated, maxPendingReason))
	}
	return e
}

// newContentPrefix starts the error for content that might pass once it is stored. Other clusters match this text, so it
// must not change.
const newContentPrefix = "new content cannot be examined on its way to"

// IsNewAtGate reports whether a denied push with a tag might succeed if the content were pushed first and the tag
// afterward. It matches the error's text, which is all that survives another registry's API.
func IsNewAtGate(err error) bool {
	return err != nil && strings.Contains(err.Error(), newContentPrefix)
}

// hadDigest reports whether a tag had a digest within its trash window. An image that was purged from the trash and
// pushed again counts as new, because its earlier signatures are forgotten and may have been revoked.
func (ev *evaluator) hadDigest(tag string, d Digest, clock int64) (found bool) {
	n := 0
	ev.scan(addName(ev.life(ev.repository).key(rangeHistory, ""), tag), nil, func(k, value []byte) bool {
		v := &metav1.FormerValue{}
		found = ev.decode(k, value, v) && Digest(v.GetDigest()) == d && clock < v.GetUntil() && !v.GetUnadmitted()
		if found && !hasClaim(v) {
			purged := v.GetRelease() == metav1.Release_RELEASE_EMPTIED
			found = !purged && ev.manifest(ev.repository, d).GetPushed().GetIndex() <= v.GetEnded().GetIndex()
		}
		n++
		return !found && n < maxStep
	})
	return found
}
