package meta

import (
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Mirrors and webhooks come from the restored state, but a restore must not undo a revocation. The newest state may have changed
// or deleted a revoked object, so separate rows record whose objects were revoked. The authority of a row is a pattern that the
// revoking admin administered, and limits the row to the objects that this admin could have stopped.

const rangeRevokedCreator byte = 0xb3 // name subject, name repositories, name authority -> Stamp

func (t accounts) recordRevokedCreator(subject, repositories, authority string) {
	if t.tx.system.GetVersion() >= versionOfScaling {
		t.tx.put(addName(addName(nameKey(nil, rangeRevokedCreator, subject), repositories), authority), t.tx.stamp())
	}
}

// revokeCreatorInScope records that all objects of a subject in the repositories are revoked. It ignores an empty pattern.
func (t accounts) revokeCreatorInScope(subject, repositories string) error {
	switch {
	case repositories == "":
	case checkName(metav1.Noun_NOUN_POLICY, "subject", subject) != nil || policy.CheckPattern(repositories) != nil:
		return invalid(metav1.Noun_NOUN_POLICY, "revocation: expected a subject and a repository pattern")
	case t.tx.rights.Allows(policy.Administer, policy.Everything):
		t.recordRevokedCreator(subject, repositories, policy.Everything)
	case t.tx.rights.Allows(policy.Administer, repositories):
		t.recordRevokedCreator(subject, repositories, repositories)
	default:
		return fromPolicyError(t.tx.rights, t.may(policy.Administer, repositories))
	}
	return nil
}

// stopAutomationsOf permanently stops the mirrors and webhooks of a subject that is deleted or replaced.
func (t accounts) stopAutomationsOf(subject string) {
	webhooks(t).disableCreatedBy(subject)
	mirrors(t).disableCreatedBy(subject)
	t.recordRevokedCreator(subject, policy.Everything, policy.Everything)
}

// revokedAfter reports whether r has a revocation of an object that an earlier state had at a log index.
func (r *rows) revokedAfter(index uint64, x Automation) (revoked bool) {
	subject := x.Creator.GetSubject()
	later, _ := Access{r: r}.Automation(x.Kind, x.Name)
	if later.Creator.GetGone() && later.Creator.GetSubject() == subject { // before version 12, this is the only record
		return true
	}
	prefix := nameKey(nil, rangeRevokedCreator, subject)
	r.scan(prefix, nil, func(k, value []byte) bool {
		repositories, rest := cutName(k[len(prefix):])
		authority, _ := cutName(rest)
		exceeds := func(pattern string) bool { return !policy.Covers([]string{authority}, pattern) }
		covered := policy.Covers([]string{repositories}, x.Repositories) && !slices.ContainsFunc(x.Admins, exceeds)
		stamp := &metav1.Stamp{}
		revoked = covered && r.decode(k, value, stamp) && stamp.GetIndex() > index
		return !revoked
	})
	return revoked
}

// updateCreators applies to the restored mirrors and webhooks what has happened to their creators since the restored point.
func (r *restorer) updateCreators(newest *rows) {
	for _, m := range r.mirrorsUnder("") {
		if m.GetMaker() != nil && r.updateCreator(newest, r.mirrorAutomation(m)) {
			r.put(nameKey(nil, rangeMirror, m.GetName()), m)
		}
	}
	for _, w := range r.webhooksUnder("") {
		if w.GetMaker() != nil && r.updateCreator(newest, webhookAutomation(w)) {
			r.put(nameKey(nil, rangeWebhook, w.GetName()), w)
		}
	}
}

// updateCreator follows a creator who has moved, and stops the object if the creator was revoked under any name. It reports whether
// it has changed x.Creator.
func (r *restorer) updateCreator(newest *rows, x Automation) bool {
	from, to := x.Creator.GetSubject(), ""
	revoked := newest.revokedAfter(r.from, x)
	for _, period := range newest.periodsOfUser(from, r.from+1) {
		if next := period.GetNextSubject(); next != "" {
			renamed := x
			to, renamed.Creator = next, &metav1.WebhookMaker{Subject: next}
			revoked = revoked || newest.revokedAfter(period.GetEnded().GetIndex(), renamed)
		}
	}
	if to != "" {
		movedUser{from: from, to: to, before: r.account(from), after: newest.account(to)}.updateCreator(x.Creator)
	}
	x.Creator.Gone = x.Creator.GetGone() || revoked
	return revoked || to != ""
}
