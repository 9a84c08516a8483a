package meta

import (
	"net/netip"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A revocation ends a credential or a permission, or denies pulls. A site that lacks one stops serving, so a grant must not count.
// Neither do tag protections and policies for pushes, because such a site accepts no pushes.

// isRevocation reports whether every event with this action is a revocation.
func isRevocation(action metav1.Action) bool {
	switch action {
	case metav1.Action_ACTION_REVOKE_SECRET, metav1.Action_ACTION_DISABLE_SUBJECT, metav1.Action_ACTION_DELETE_USER,
		metav1.Action_ACTION_RESET_PASSWORD, metav1.Action_ACTION_ENROLL_TOTP, metav1.Action_ACTION_RENEW_RECOVERY_CODES,
		metav1.Action_ACTION_SUSPEND_ACCOUNT, metav1.Action_ACTION_FORGET_ACCOUNT, metav1.Action_ACTION_MOVE_USER,
		metav1.Action_ACTION_DELETE_PROJECT, metav1.Action_ACTION_REVOKE_SIGNATURES, metav1.Action_ACTION_REVOKE_JOIN_TOKEN:
		return true
	}
	return false
}

// noteRevocation marks the command as a revocation if revokes is true.
func (t *change) noteRevocation(revokes bool) { t.revokesAccess = t.revokesAccess || revokes }

// narrowsAccess reports whether next may deny a login or a permission that old allows.
func narrowsAccess(old, next *metav1.Policy) bool {
	return narrowsRules(old.GetRules(), next.GetRules()) ||
		anyByName(old.GetRobots(), next.GetRobots(), narrowsRobot) ||
		anyByName(old.GetGroups(), next.GetGroups(), func(a, b *metav1.Group) bool { return dropsAny(a.GetMembers(), b.GetMembers()) })
}

// narrowsRules compares by principal, because a project member with a higher role moves to another rule.
func narrowsRules(old, next []*metav1.Rule) bool {
	byPrincipal := map[string][]*metav1.Rule{}
	for _, rule := range next {
		for _, principal := range rule.GetWho() {
			byPrincipal[principal] = append(byPrincipal[principal], rule)
		}
	}
	return anyByName(old, next, func(rule, sameName *metav1.Rule) bool {
		includes := func(other *metav1.Rule) bool { return includesRule(other, rule) }
		loses := func(principal string) bool { return !slices.ContainsFunc(byPrincipal[principal], includes) }
		return !proto.Equal(rule, sameName) && slices.ContainsFunc(rule.GetWho(), loses)
	})
}

func includesRule(wide, rule *metav1.Rule) bool {
	return policy.RoleIncludes(wide.GetRole(), rule.GetRole()) && !narrowsFilter(rule.GetTags(), wide.GetTags()) &&
		coversAll(wide.GetRepositories(), rule.GetRepositories())
}

func narrowsRobot(old, next *metav1.Robot) bool {
	if next == nil || next.GetRetired() {
		return !old.GetRetired()
	}
	return narrowsNetworks(old.GetFrom(), next.GetFrom()) || slices.ContainsFunc(old.GetTrust(), func(trust *metav1.Trust) bool {
		return !slices.ContainsFunc(next.GetTrust(), func(other *metav1.Trust) bool { return proto.Equal(trust, other) })
	})
}

func narrowsNetworks(old, next []string) bool {
	isDropped := func(network string) bool {
		inner, _ := netip.ParsePrefix(network) // An invalid prefix overlaps nothing.
		return !slices.ContainsFunc(next, func(other string) bool {
			outer, _ := netip.ParsePrefix(other)
			return other == network || (outer.Overlaps(inner) && outer.Bits() <= inner.Bits())
		})
	}
	return len(next) > 0 && (len(old) == 0 || slices.ContainsFunc(old, isDropped))
}

// tightensSafeguards reports whether the settings of next deny a login or anonymous access that those of old allow.
func tightensSafeguards(old, next *metav1.System) bool {
	before, after := old.GetSettings(), next.GetSettings()
	if len(before.GetSecurity()) == 0 { // Earlier versions did not record all safeguards.
		return false
	}
	totp := stricterTOTP("none", before.GetRequireTotp())
	return anonymousLimit(next) > anonymousLimit(old) || stricterTOTP(totp, after.GetRequireTotp()) != totp ||
		(after.GetLocalDisabled() && !before.GetLocalDisabled())
}

// narrowsPulls reports whether next may deny a pull that old allows. A renamed rule counts as new.
func narrowsPulls(old, next *metav1.VerdictPolicy) bool {
	requirement := func(r, before *metav1.Requirement) bool {
		isKept := func(signer string) bool {
			return slices.Contains(before.GetSigners(), signer) && slices.Contains(r.GetSigners(), signer) &&
				!narrowsSigner(signerNamed(old, signer), signerNamed(next, signer))
		}
		return r.GetRefusePulls() && (checksMorePulls(before, r) || needsOtherSignatures(before, r, isKept))
	}
	gate := func(g, before *metav1.Gate) bool {
		return g.GetRefusePulls() && (checksMorePulls(before, g) || tightensGate(before, g))
	}
	return anyByName(next.GetRequirements(), old.GetRequirements(), requirement) || anyByName(next.GetGates(), old.GetGates(), gate)
}

func checksMorePulls(old, next admissionRule) bool {
	return !old.GetRefusePulls() || !coversAll(old.GetRepositories(), next.GetRepositories()) ||
		narrowsFilter(next.GetTags(), old.GetTags())
}

// needsOtherSignatures reports whether an image may meet old but not next. isKept tests that a signer's signatures count for both.
func needsOtherSignatures(old, next *metav1.Requirement, isKept func(signer string) bool) bool {
	isNotKept := func(signer string) bool { return !isKept(signer) }
	neededAll := old.GetAll() || len(old.GetSigners()) == 1
	switch {
	case next.GetAll():
		return !neededAll || slices.ContainsFunc(next.GetSigners(), isNotKept)
	case neededAll:
		return !slices.ContainsFunc(next.GetSigners(), isKept)
	}
	return slices.ContainsFunc(old.GetSigners(), isNotKept)
}

func narrowsSigner(old, next *metav1.Signer) bool {
	return !slices.Equal(old.GetId(), next.GetId()) || narrowsFilter(old.GetRepositories(), next.GetRepositories()) ||
		!coversAll(old.GetExcept(), next.GetExcept())
}

func tightensGate(old, next *metav1.Gate) bool {
	return next.GetSeverity() < old.GetSeverity() || next.GetGraceDays() < old.GetGraceDays() ||
		(old.GetIgnoreUnfixed() && !next.GetIgnoreUnfixed()) ||
		(next.GetDenyUnscanned() && !old.GetDenyUnscanned()) ||
		(next.GetDenyProjectExemptions() && !old.GetDenyProjectExemptions())
}

// coversAll reports whether each of the repository patterns is covered by one of wide.
func coversAll(wide, patterns []string) bool {
	return slices.Equal(wide, patterns) ||
		!slices.ContainsFunc(patterns, func(pattern string) bool { return !policy.Covers(wide, pattern) })
}

// anyByName reports whether test is true for an entry and the entry of others with the same name, which may be nil.
func anyByName[T interface{ GetName() string }](entries, others []T, test func(entry, other T) bool) bool {
	byName := make(map[string]T, len(others))
	for _, other := range others {
		byName[other.GetName()] = other
	}
	return slices.ContainsFunc(entries, func(entry T) bool { return test(entry, byName[entry.GetName()]) })
}

// narrowsFilter compares two lists that allow everything if they are empty.
func narrowsFilter(old, next []string) bool {
	return len(next) > 0 && (len(old) == 0 || dropsAny(old, next))
}

func dropsAny(old, next []string) bool {
	return !slices.Equal(old, next) && slices.ContainsFunc(old, func(s string) bool { return !slices.Contains(next, s) })
}
