package meta

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// checkNames checks that the source can be renamed and that the new name is free.
func (r renamer) checkNames() error {
	if err := cmp.Or(ParseRepository(r.from), ParseRepository(r.to), r.tx.checkNotAlias(r.from)); err != nil {
		return err
	}
	const noun = metav1.Noun_NOUN_REPOSITORY
	t := r.tx
	source, previous := t.repository(r.from), t.rename(r.from)
	switch holder := t.holderOf(r.to); {
	case source == nil || source.GetDeleting():
		return unknown(noun, "repository %s: not found", r.from)
	case isCached(source) || holder == heldByCache:
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_PROXY, "a repository cannot be moved into or out of a pull-through cache")
	case previous != nil && !renameEnded(previous):
		return conflict(noun, "repository %s: an earlier rename has not finished: try again later", r.from)
	case holder == heldByRename:
		return conflict(noun, "repository %s: another rename still uses this name: try again later", r.to)
	case holder == heldByAlias && t.alias(r.to).GetTarget() != r.from:
		return conflict(noun, "%s is a former name of another repository: remove that alias first", r.to)
	case holder != "" && holder != heldByAlias:
		return conflict(noun, "repository %s: already exists", r.to)
	case len(r.aliasesAfter()) > maxAliases:
		return tooLarge(noun, "repository %s: would have more than %d aliases: remove one first", r.to, maxAliases)
	case t.has(prefixKey(nil, rangeActivityBackfill)):
		return conflict(noun, "pull counts are still being computed after an upgrade: try again later")
	}
	return nil
}

func (r renamer) checkNotFrozen() (err error) {
	for _, name := range []string{r.from, r.to} {
		err = cmp.Or(err, frozenError(name, r.tx.storedFreeze(name, r.tx.now()), r.tx.now(), r.tx.wall))
	}
	return err
}

// checkRulesKept rejects a rename that takes the repository out of a rule which the user could not delete.
func (r renamer) checkRulesKept() error {
	if policy.Covers(r.row.GetAuthority(), policy.Everything) {
		return nil
	}
	for _, rule := range r.tx.rulesOnlyOf(r.from, r.to, r.from) {
		if r.tx.system.GetVersion() >= version12 {
			rule.owners = slices.Concat(rule.owners, rule.addedOwners)
		}
		if rule.Kind == revocationKind {
			rule.Kind = "the revocation of"
		}
		for _, owner := range rule.owners {
			if policy.Covers(r.row.GetAuthority(), owner) {
				continue
			}
			if slices.ContainsFunc(rule.Private, func(pattern string) bool { return !policy.Covers(r.row.GetAuthority(), pattern) }) {
				rule.Name = "of project " + ProjectOf(r.from)
				owner = namePrefix(policyProject(owner)) + policy.Everything
			}
			return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY,
				"%s %s applies to %s but not to %s, so only an admin of %s can make this move", rule.Kind, rule.Name, r.from, r.to, owner)
		}
	}
	return nil
}

// checkMovedTrash rejects a step of a rename that takes the trash of the target's project over its limit. That would evict the
// project's own images, or block its pushes.
func checkMovedTrash(before *rows, target string, old, current Standing) error {
	if current.Held <= old.Held || !current.exceeds(0, current.Held, current.Quota.GetHeld()) {
		return nil
	}
	r := before.rename(before.repository(target).GetRenaming())
	if r.GetState() != metav1.RenameState_RENAME_STATE_COPYING {
		return nil
	}
	return current.quotaError("its trash would hold at least %s, and the limit is %s. Raise the limit, or run `pontoon trash empty %s`",
		units.Bytes(current.Held), units.Bytes(current.Quota.GetHeld()), r.GetFrom())
}

// gainsRule reports whether an admission rule applies to a tag only under the new name.
func (r renamer) gainsRule(tag string) bool {
	return slices.ContainsFunc(admissionRules(r.tx.policyOf(r.to), r.tx.system, r.to), func(rule admissionRule) bool {
		return appliesToTag(rule, tag) && !policy.Covers(rule.GetRepositories(), r.from)
	})
}

// gainsRevocation reports whether a revocation applies only under the new name.
func (r renamer) gainsRevocation() bool {
	return slices.ContainsFunc(r.tx.allRevocations(math.MaxInt), func(v *metav1.Revocation) bool {
		inBoth := r.tx.tracksRenames() && r.tx.revoked(r.from, v.GetWhat(), v.GetId()) != nil
		return revokesOnly(v, r.to, r.from) && !inBoth
	})
}

// renameAdmission evaluates the admission rules of the new name for the images of one step.
type renameAdmission struct {
	renamer
	// pendingKey and pendingTag are the first tag or digest that needs a verification or scan. wanted are the requests for all.
	pendingKey []byte
	pendingTag string
	wanted     []*metav1.Wanted
}

// evaluator returns an evaluator for which all content is new, so that it requests verifications and scans in the source.
func (a *renameAdmission) evaluator(repository string) *evaluator {
	t := a.tx
	return &evaluator{
		rows: &t.rows, policy: t.policyOf(repository), system: t.system, repository: repository, from: a.from,
		now: t.wall, budget: maxFindingsRead,
	}
}

// checkTag evaluates a row of rangeTagged like the promotion of that tag.
func (a *renameAdmission) checkTag(key, _ []byte) (int, error) {
	_, rest := cutName(key[1:])
	d, rest := cutDigest(rest)
	tag, _ := cutName(rest)
	return a.check(key, tag, func(ev *evaluator) []Ruling {
		ev.moving = true
		return ev.rulings(tag, d)
	})
}

// checkUntagged evaluates an image that no tag or index names. Only rules that deny its pulls count, as no rule denies its push.
func (a *renameAdmission) checkUntagged(key, _ []byte) (int, error) {
	_, d := cutDigestKey(key)
	if a.tx.isTagged(a.from, d) || len(a.tx.parents(a.from, d, 1)) > 0 {
		return 0, nil
	}
	return a.check(inRange(stageUntagged, key), d.String(), func(ev *evaluator) (all []Ruling) {
		for _, rule := range admissionRules(ev.policy, ev.system, ev.repository) {
			if rule.GetRefusePulls() && appliesToTag(rule, "") && !ev.isAttachment(d) {
				all = append(all, ev.ruling(rule, d))
			}
		}
		return all
	})
}

// image returns the name of a tag or digest in the source, and its kind.
func (a *renameAdmission) image(reference string) (name, kind string) {
	if strings.Contains(reference, ":") {
		return a.from + "@" + reference, "untagged image"
	}
	return a.from + ":" + reference, "tag"
}

// check compares the rulings for an image under both names. A rule of both names does not count if the image
// violates it already: otherwise one old image with a new vulnerability would prevent every rename. That exception does not
// cover a revocation in the target, because an admin of the source can cause a violation at will.
func (a *renameAdmission) check(key []byte, reference string, evaluate func(*evaluator) []Ruling) (work int, err error) {
	source, target := a.evaluator(a.from), a.evaluator(a.to)
	rulings := evaluate(target)
	work = len(rulings) + (maxFindingsRead-target.budget)*renameStep/maxFindingsRead
	for _, after := range rulings {
		unchanged := func(before Ruling) bool {
			return before.Rule == after.Rule && before.Gate == after.Gate && before.Standing >= after.Standing
		}
		if after.Standing == Met {
			continue
		}
		revoked := (after.Revoked || after.incomplete) && a.gainsRevocation()
		if !revoked && slices.ContainsFunc(evaluate(source), unchanged) {
			continue
		}
		if after.Standing == Unmet || after.isUncheckable() {
			name, kind := a.image(reference)
			return 0, Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_VERDICT,
				"%s is not allowed in %s: %s. Fix or delete the %s, and rename again", name, a.to, after, kind)
		}
		if a.pendingKey == nil {
			a.pendingKey, a.pendingTag = key, reference
		}
		a.wanted = append(a.wanted, after.wanted...)
	}
	return work, nil
}

// await requests the missing verifications and scans, and makes the next step start at the first tag that needs one.
func (a *renameAdmission) await() error {
	if a.pendingTag != a.row.GetWaitingFor() {
		a.row.WaitingFor, a.row.Until = a.pendingTag, a.tx.now()+renameWaitTimeout
	}
	if a.pendingKey == nil {
		return nil
	}
	if a.tx.now() >= a.row.GetUntil() {
		name, _ := a.image(a.pendingTag)
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_VERDICT, "%s was not verified or scanned for %s within %s",
			name, a.to, units.Duration(renameWaitTimeout))
	}
	a.row.Next = a.pendingKey
	_, err := a.tx.wantExaminations(&metav1.WantExaminations{Wanted: a.wanted[:min(len(a.wanted), maxStep)]})
	return err
}
