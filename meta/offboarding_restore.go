package meta

import (
	"encoding/binary"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Mirrors and webhooks come from the restored state, but a restore must not undo a revocation. The newest state may have changed
// or deleted a revoked object, so separate rows record whose objects were revoked. The authority of a row is a pattern that the
// revoking admin administered, and limits the row to the objects that this admin could have stopped.

const rangeRevokedCreator byte = 0xb3 // name subject, u64 period of the name, name repositories, name authority -> Stamp

func revokedCreatorPrefix(subject string, period uint64) []byte {
	return binary.BigEndian.AppendUint64(nameKey(nil, rangeRevokedCreator, subject), period)
}

func (t accounts) recordRevokedCreator(subject, repositories, authority string) {
	if t.tx.system.GetVersion() >= version12 {
		prefix := revokedCreatorPrefix(subject, uint64(len(t.tx.namePeriods(subject))))
		t.tx.put(addName(addName(prefix, repositories), authority), t.tx.stamp())
	}
}

// revokeCreatorInScope records that all objects of a subject in the repositories are revoked. It ignores an empty pattern.
func (t accounts) revokeCreatorInScope(subject, repositories string) error {
	switch {
	case repositories == "":
		return nil
	case checkName(metav1.Noun_NOUN_POLICY, "subject", subject) != nil || policy.CheckPattern(repositories) != nil:
		return invalid(metav1.Noun_NOUN_POLICY, "revocation: expected a subject and a repository pattern")
	case t.tx.rights.Allows(policy.Administer, policy.Everything):
		t.recordRevokedCreator(subject, repositories, policy.Everything)
	case t.tx.rights.Allows(policy.Administer, repositories):
		t.recordRevokedCreator(subject, repositories, repositories)
	default:
		return fromPolicyError(t.tx.rights, t.may(policy.Administer, repositories))
	}
	t.tx.recordRevokedLogins(repositories, subject)
	return nil
}

// stopAutomationsOf permanently stops the mirrors and webhooks of subjects that are deleted or replaced.
func (t accounts) stopAutomationsOf(subjects ...string) {
	subjects = slices.Sorted(slices.Values(subjects))
	t.editCreators(subjects, func(creator *metav1.WebhookMaker) bool {
		_, found := slices.BinarySearch(subjects, creator.GetSubject())
		if found {
			creator.Gone = true
		}
		return found
	})
	for _, subject := range subjects {
		t.recordRevokedCreator(subject, policy.Everything, policy.Everything)
	}
}

// revokedAfter reports whether the user of a name's period was revoked after a log index, in a scope that includes an object.
func (r *rows) revokedAfter(index uint64, subject string, period uint64, x Automation) (revoked bool) {
	prefix := revokedCreatorPrefix(subject, period)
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

// stopEvents has the subjects of the events that stopped objects.
type stopEvents struct {
	subjects map[string]bool
	// incomplete is true if events have expired. Any object that was deleted may then have been stopped before.
	incomplete bool
}

// earlierStops reads the events since a restored point below version 12, which has no rows in rangeRevokedCreator.
func (r *restorer) earlierStops(newest *rows) stopEvents {
	if r.system.GetVersion() >= version12 {
		return stopEvents{}
	}
	prefix, start := prefixKey(nil, rangeEvent), indexKey(nil, rangeEvent, r.from+1)
	stops := stopEvents{subjects: map[string]bool{}, incomplete: len(newest.first(prefix, start)) == 0}
	newest.scan(prefix, start, func(k, value []byte) bool {
		event := &metav1.Event{}
		if newest.decode(k, value, event) && event.GetAction() == metav1.Action_ACTION_STOP_OBJECT {
			stops.subjects[event.GetSubject()] = true
		}
		return true
	})
	return stops
}

// updateCreators applies to the restored mirrors and webhooks what has happened to their creators since the restored point.
func (r *restorer) updateCreators(newest *rows) {
	stops := r.earlierStops(newest)
	for _, m := range r.mirrorsUnder("") {
		if m.GetMaker() != nil && r.updateCreator(newest, stops, r.mirrorAutomation(m)) {
			r.put(nameKey(nil, rangeMirror, m.GetName()), m)
		}
	}
	for _, w := range r.webhooksUnder("") {
		if w.GetMaker() != nil && r.updateCreator(newest, stops, webhookAutomation(w)) {
			r.put(nameKey(nil, rangeWebhook, w.GetName()), w)
		}
	}
}

// updateCreator follows a creator who has moved, and stops the object if that user was revoked or deleted under any name. It reports
// whether it has changed x.Creator.
func (r *restorer) updateCreator(newest *rows, stops stopEvents, x Automation) bool {
	old := proto.CloneOf(x.Creator)
	from, to := old.GetSubject(), ""
	later, exists := Access{r: newest}.Automation(x.Kind, x.Name)
	gone := later.Creator.GetGone() && later.Creator.GetSubject() == from
	gone = gone || stops.subjects[storedObjectLabel(x.Kind, x.Name)+" of "+from]
	gone = gone || (stops.incomplete && !exists && from != "")
	gone = gone || newest.revokedAfter(r.from, from, uint64(len(r.namePeriods(from))), x)
	for _, period := range newest.periodsOfUser(from, r.from+1) {
		usesAccount := old.GetSource() != "" || to != "" // an htpasswd user outlasts an account of the same name
		if period.GetNextSubject() == "" || (period.GetAccountDeleted() && usesAccount) {
			gone = true
			break
		}
		if !period.GetAccountDeleted() {
			to = period.GetNextSubject()
		}
		gone = gone || newest.revokedAfter(period.GetEnded().GetIndex(), period.GetNextSubject(), period.GetNextPeriod(), x)
	}
	if to != "" {
		movedUser{from: from, to: to, before: r.account(from), after: newest.account(to)}.updateCreator(x.Creator)
	}
	if old.GetAuthor() != "" {
		x.Creator.Author, _ = newest.followUser(old.GetAuthor(), r.from+1)
	}
	x.Creator.Gone = old.GetGone() || gone
	return !proto.Equal(old, x.Creator)
}
