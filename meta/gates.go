package meta

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Gates judge the move of a tag by rows alone (META-18). setTag notes the move, and it is judged when its command has done all else:
// a promotion or a restore brings signatures after their image.
//
//	no rule matches, or all are met ─────────────────────────────► the tag moves
//	it had this digest within its window, and nothing is revoked ► the tag moves
//	a rule is not met ───────────────────────────────────────────► KIND_DENIED
//	an examination is missing, of what came with this command ───► KIND_DENIED: a refusal takes it away again
//	an examination is missing ───────────────────────────────────► KIND_PENDING: the door asks for it, and waits

// Compliance is how an image stands to a rule. The higher is the worse.
type Compliance int

// The degrees of compliance.
const (
	Met Compliance = iota
	// Pending: an examination will tell.
	Pending
	Unmet
)

// Ruling is what one requirement or gate says of an image.
type Ruling struct {
	Rule string
	// Gate is false for a requirement.
	Gate        bool
	RefusePulls bool
	Standing    Compliance
	// Why is for people. If the rule is met it is empty, unless a gate lets pass what was not scanned.
	Why string
	// Signers are those of a requirement who do not vouch. Revoked is true if it is not met, and what had vouched is revoked.
	Signers []string
	Revoked bool
	// Findings are the first ten that count at a gate. Exempt and InGrace count those that were passed over until then.
	Findings        []*metav1.Finding
	Exempt, InGrace int
	// DenyUnscanned is true for a gate that fails closed. Unscanned is true if a platform of the image lacks a completed scan.
	DenyUnscanned, Unscanned bool
	// incomplete is true if the rule is not met and the search for revocations reached a limit.
	incomplete bool
	// wanted would end Pending. Without any, the image is nowhere that an examination could find it.
	wanted []*metav1.Wanted
}

func (r Ruling) String() string {
	if r.Gate {
		return "vulnerability policy " + r.Rule + ": " + r.Why
	}
	return "signature policy " + r.Rule + ": " + r.Why
}

// judging is one judgement under way, of any images in one repository.
type judging struct {
	*rows
	policy     *metav1.VerdictPolicy
	system     *metav1.System
	repository string
	// from is the source of a promotion: what was examined there counts.
	from string
	// index is that of the command, now a wall time.
	index uint64
	now   int64
	// pulling leaves out what only a move needs.
	pulling bool
	// pulled is the manifest of a pull, and pulledBody its body if the caller has supplied it.
	pulled     Digest
	pulledBody []byte
	// budget is how many findings may still be read.
	budget int
	// entriesRead counts the lookups of hidesManifest.
	entriesRead int
	// These keep a command with many tags and rules from asking twice.
	natures  map[Digest]nature
	trees    map[Digest]tree
	ruled    map[ruleOn]Ruling
	dossiers map[Digest]*dossier
	// statements are by platform and scanner.
	statements map[string]*metav1.AttachmentReport
	lineages   map[Digest]relatives
}

// strict reports whether a check that reaches a limit or cannot read its input denies. Tag moves before version 10 must replay
// with their original results. Pulls are not logged, so they are always strict.
func (j *judging) strict() bool { return j.pulling || j.system.GetVersion() >= versionOfSafeguards }

type ruleOn struct {
	rule  gateRule
	image Digest
}

// findingsRead bounds those that one command reads: some tens of milliseconds.
const findingsRead = 20_000

func (v *View) judging(repository string, now int64) *judging {
	return &judging{rows: &v.rows, policy: v.verdicts, system: v.system, repository: repository, index: v.index + 1, now: now, budget: findingsRead}
}

// gateRules answers the requirements and gates of a repository. A restore may have brought a policy to a version that knows none.
func gateRules(p *metav1.VerdictPolicy, system *metav1.System, repository string) (rules []gateRule) {
	if system.GetVersion() < versionOfRemotes {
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

// onTag says whether a rule is about a tag. None is about those of signatures, or nothing could be signed.
func onTag(r gateRule, tag string) bool {
	return (len(r.GetTags()) == 0 || policy.MatchesTag(r.GetTags(), tag)) && SubjectOfTag(tag) == ""
}

func gated(p *metav1.VerdictPolicy, system *metav1.System, repository, tag string) bool {
	return slices.ContainsFunc(gateRules(p, system, repository), func(r gateRule) bool { return onTag(r, tag) })
}

// Gated says whether a requirement or a gate is about a tag. It reads no row.
func (v *View) Gated(repository, tag string) bool {
	return gated(v.verdicts, v.system, repository, tag)
}

// HasVerdictRules reports whether a requirement or a gate covers a repository. It reads no row.
func (v *View) HasVerdictRules(repository string) bool {
	return len(gateRules(v.verdicts, v.system, repository)) > 0
}

// Rulings answers what each rule about a tag says of an image at a wall time; without a tag, each rule of the repository.
func (v *View) Rulings(repository, tag string, d Digest, now int64) ([]Ruling, error) {
	all := v.judging(repository, now).rulings(tag, d)
	return all, v.err
}

// MayMove answers the refusal that gates would give a move of a tag at a wall time, or nil.
func (v *View) MayMove(repository, tag string, d Digest, now int64) error {
	if Digest(v.tag(repository, tag).GetDigest()) == d {
		return v.err
	}
	if e := v.judging(repository, now).refusal(tag, d, v.now()); e != nil && v.err == nil {
		return e
	}
	return v.err
}

// FailOpenWarning returns a warning if a gate on one of the tags lets an image pass without a scan, and otherwise "". now is a wall
// time. It reads no row unless a gate that fails open applies.
func (v *View) FailOpenWarning(repository string, tags []string, d Digest, now int64) (string, error) {
	j := v.judging(repository, now)
	for _, rule := range gateRules(v.verdicts, v.system, repository) {
		g, ok := rule.(*metav1.Gate)
		if !ok || g.GetDenyUnscanned() || !onAnyTag(rule, tags) {
			continue
		}
		if r := j.ruling(rule, d); r.failedOpen() {
			return r.failOpenWarning(), v.err
		}
	}
	return "", v.err
}

func onAnyTag(r gateRule, tags []string) bool {
	return slices.ContainsFunc(tags, func(tag string) bool { return onTag(r, tag) })
}

func (r Ruling) failedOpen() bool { return r.Standing == Met && r.Unscanned }

func (r Ruling) failOpenWarning() string {
	return r.String() + ". This rule fails open; an admin can set 'unscanned: deny' on it"
}

func (j *judging) rulings(tag string, d Digest) (all []Ruling) {
	for _, r := range gateRules(j.policy, j.system, j.repository) {
		if tag == "" || onTag(r, tag) {
			all = append(all, j.ruling(r, d))
		}
	}
	return all
}

func (j *judging) ruling(rule gateRule, d Digest) Ruling {
	r, ok := j.ruled[ruleOn{rule, d}]
	if ok {
		return r
	}
	switch rule := rule.(type) {
	case *metav1.Requirement:
		r = j.requirement(rule, d)
	case *metav1.Gate:
		r = j.gate(rule, d)
	}
	r.Rule, r.RefusePulls = rule.GetName(), rule.GetRefusePulls()
	if j.ruled == nil {
		j.ruled = map[ruleOn]Ruling{}
	}
	j.ruled[ruleOn{rule, d}] = r
	return r
}

func (j *judging) nature(d Digest) nature {
	if _, ok := j.natures[d]; !ok {
		if j.natures == nil {
			j.natures = map[Digest]nature{}
		}
		switch {
		case j.hasBody(d):
			j.natures[d] = natureOf(j.pulledBody)
		case j.strict():
			j.natures[d] = j.natureIn(j.repository, d)
		default:
			j.natures[d] = classify(j.body(d), isJSONLayer)
		}
	}
	return j.natures[d]
}

// hasBody reports whether pulledBody is the body of d.
func (j *judging) hasBody(d Digest) bool { return d == j.pulled && len(j.pulledBody) > 0 }

// tree is what rows.leaves answers.
type tree struct{ leaves, all []Digest }

func (j *judging) tree(d Digest) tree {
	t, ok := j.trees[d]
	if !ok {
		if j.trees == nil {
			j.trees = map[Digest]tree{}
		}
		t.leaves, t.all = j.leaves(j.repository, d)
		j.trees[d] = t
	}
	return t
}

// speaksOfAnother says whether a manifest is a signature, an attestation or another referrer that no node would run.
func (j *judging) speaksOfAnother(d Digest, row *metav1.Manifest) bool {
	if len(row.GetSubject()) > 0 && len(row.GetChildren()) == 0 {
		return !j.nature(d).runs()
	}
	return j.nature(d) == natureStatement
}

// stays says whether a manifest is in the repository even if the command is refused.
func (j *judging) stays(d Digest) bool {
	row := j.manifest(j.repository, d)
	return row != nil && row.GetPushed().GetIndex() < j.index
}

// move is that of a tag onto another digest.
type move struct {
	repository, tag string
	to              Digest
}

// noteMove passes over what a proxy fetches: its tags say what the upstream's do, and move within a pull, which never waits.
func (t *change) noteMove(repository, tag string, d Digest) {
	if gated(t.verdicts, t.system, repository, tag) && !t.fetching() {
		t.moves = append(t.moves, move{repository, tag, d})
	}
}

// passGates judges the moves of a command, which are all in one repository. A refusal counts before a wait.
func (t *change) passGates() error {
	if len(t.moves) == 0 {
		return nil
	}
	j := &judging{
		rows: &t.rows, policy: t.verdicts, system: t.system, repository: t.moves[0].repository, from: t.promotedFrom,
		index: t.index, now: t.wall, budget: findingsRead,
	}
	var pending *Error
	for _, m := range t.moves {
		switch e := j.refusal(m.tag, m.to, t.now()); {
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

// refusal judges one move. clock is what the windows of history are compared with.
func (j *judging) refusal(tag string, d Digest, clock int64) *Error {
	against := slices.DeleteFunc(j.rulings(tag, d), func(r Ruling) bool { return r.Standing == Met })
	if len(against) > 0 && j.had(tag, d, clock) {
		against = slices.DeleteFunc(against, func(r Ruling) bool { return !r.Revoked && !r.incomplete })
	}
	if len(against) == 0 {
		return nil
	}
	var wanted []*metav1.Wanted
	unmet, unseen := false, false
	for _, r := range against {
		wanted = append(wanted, r.wanted...)
		unmet, unseen = unmet || r.Standing == Unmet, unseen || r.Standing == Pending && len(r.wanted) == 0
	}
	if unmet {
		against = slices.DeleteFunc(against, func(r Ruling) bool { return r.Standing != Unmet })
	}
	e := &Error{Kind: metav1.Kind_KIND_DENIED, Noun: metav1.Noun_NOUN_VERDICT}
	switch {
	case unmet:
		e.Message = fmt.Sprintf("policy violation: %s:%s may not move onto this image: %s. %s", j.repository, tag, reasons(against), j.advice(tag, d, against))
	case unseen:
		e.Message = fmt.Sprintf("%s %s:%s (%s). %s", newAtGate, j.repository, tag, reasons(against), j.advice(tag, d, against))
	default:
		e.Kind, e.wanted = metav1.Kind_KIND_PENDING, wanted
		e.Message = fmt.Sprintf("%s:%s: %s is still being verified or scanned, try again (%s)", j.repository, tag, d, reasons(against))
	}
	return e
}

// newAtGate begins the refusal of content that might pass once it is here. Other clusters look for these words: keep them.
const newAtGate = "new content cannot be examined on its way to"

// IsNewAtGate says whether a push with a tag might pass if the content came first, and the tag after it. It goes by the words,
// which are all that a refusal keeps on its way through another registry's API.
func IsNewAtGate(err error) bool { return err != nil && strings.Contains(err.Error(), newAtGate) }

// had says whether a tag has had a digest within the window of its history. An image that the trash has given up is new when it
// comes again: what had vouched for it is forgotten, and may be revoked.
func (j *judging) had(tag string, d Digest, clock int64) (found bool) {
	n := 0
	j.scan(addName(j.life(j.repository).key(rangeHistory, ""), tag), nil, func(k, value []byte) bool {
		v := &metav1.FormerValue{}
		found = j.decode(k, value, v) && Digest(v.GetDigest()) == d && clock < v.GetUntil() && (claims(v) ||
			v.GetRelease() != metav1.Release_RELEASE_EMPTIED && j.manifest(j.repository, d).GetPushed().GetIndex() <= v.GetEnded().GetIndex())
		n++
		return !found && n < maxStep
	})
	return found
}

// reasons has those of the first three rules.
func reasons(against []Ruling) string {
	const told = 3
	var all []string
	for _, r := range against[:min(len(against), told)] {
		all = append(all, r.String())
	}
	if len(against) > told {
		all = append(all, fmt.Sprintf("and %d more", len(against)-told))
	}
	return strings.Join(all, "; ")
}
