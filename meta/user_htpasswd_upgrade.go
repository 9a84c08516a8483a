package meta

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Below version 12, a node records the removal of an htpasswd user with a marker: the row of a password whose ID is no fingerprint.
// Older releases store such rows too. A marker suspends the user's earlier personal tokens on the nodes that recorded it.
// Finalization converts the markers to removals, which apply to all nodes and reserve the roles.

// markerSeparator separates the ID of a token from the removed line in the ID of a marker.
const markerSeparator = "-removed-"

// MarkedLine returns the removed htpasswd line if the row is a marker, and "" otherwise.
func (s SecretItem) MarkedLine() string {
	_, line, _ := strings.Cut(s.ID, markerSeparator)
	return line
}

// secretsWhere returns the matching secrets of a subject, or of all subjects if it is empty, oldest first.
func (a Access) secretsWhere(subject string, matches func(SecretItem) bool) (found []SecretItem) {
	_ = a.EachSecret(subject, func(s SecretItem) bool { // the error is kept in rows.err
		if matches(s) {
			found = append(found, s)
		}
		return true
	})
	slices.SortStableFunc(found, func(a, b SecretItem) int { return cmp.Compare(a.GetCreated().GetIndex(), b.GetCreated().GetIndex()) })
	return found
}

// htpasswdTokens returns the personal tokens that have not ended and need an htpasswd line.
func (a Access) htpasswdTokens() []SecretItem {
	tokens := a.secretsWhere("", func(s SecretItem) bool {
		return strings.HasPrefix(s.Subject, policy.KindUser) && !s.Password() && s.GetSource() == "" && !s.Ended(a.wall)
	})
	return slices.DeleteFunc(tokens, func(s SecretItem) bool { return a.IgnoresHtpasswd(s.Subject) })
}

// markerOf returns the first marker after the creation of a token, or the zero value.
func (a Access) markerOf(token SecretItem) SecretItem {
	if a.system.GetVersion() >= version12 || token.Password() {
		return SecretItem{}
	}
	return cmp.Or(a.secretsWhere(token.Subject, func(s SecretItem) bool {
		return s.MarkedLine() != "" && s.GetCreated().GetIndex() > token.GetCreated().GetIndex()
	})...)
}

// RequiredLine returns the removed line without which a node must reject a token, or "". An empty node means any node.
// It leaves a store error to View.Err.
func (a Access) RequiredLine(token SecretItem, node string) string {
	if marker := a.markerOf(token); node == "" || slices.Contains(marker.GetNodes(), node) {
		return cmp.Or(marker.MarkedLine(), token.GetRemovedLine())
	}
	return token.GetRemovedLine()
}

// MissingMarkers returns the markers that a node must record for the users who are not in its file. lastLines has their lines, if
// the node knows them. It leaves a store error to View.Err.
func (a Access) MissingMarkers(node string, inFile func(subject string) bool, lastLines map[string]string) (notes []*metav1.NotePassword) {
	ids := map[string]string{}
	for _, s := range a.htpasswdTokens() {
		if inFile(s.Subject) || a.RequiredLine(s, node) != "" {
			continue
		}
		id := a.markerOf(s).ID
		if id == "" {
			id = cmp.Or(ids[s.Subject], s.ID+markerSeparator+cmp.Or(lastLines[s.Subject], UnknownLine))
			ids[s.Subject] = id
		}
		notes = append(notes, &metav1.NotePassword{Subject: s.Subject, Id: id})
	}
	for _, subject := range slices.Sorted(maps.Keys(lastLines)) {
		if ids[subject] == "" && !a.IsDisabled(subject) && a.hasRolesOrAutomations(subject) {
			id := cmp.Or(a.roleMarker(subject).ID, "roles"+markerSeparator+lastLines[subject])
			notes = append(notes, &metav1.NotePassword{Subject: subject, Id: id})
		}
	}
	return notes
}

// roleMarker returns the first marker that shows that the roles of a name belong to a removed line, or the zero value.
func (a Access) roleMarker(subject string) SecretItem {
	markers := a.secretsWhere(subject, func(s SecretItem) bool { return s.MarkedLine() != "" && s.MarkedLine() != UnknownLine })
	if len(markers) == 0 || a.IgnoresHtpasswd(subject) || !a.hasRolesOrAutomations(subject) {
		return SecretItem{}
	}
	return markers[0]
}

// namesOfRemovedLines returns the subjects that have a roleMarker.
func (v *View) namesOfRemovedLines(int64) (subjects []string) {
	for _, s := range v.Access().secretsWhere("", func(s SecretItem) bool { return s.MarkedLine() != "" }) {
		if v.Access().roleMarker(s.Subject).ID == s.ID {
			subjects = append(subjects, s.Subject)
		}
	}
	return subjects
}

// convertMarkers replaces the markers with removals.
func (t accounts) convertMarkers() {
	access := t.tx.access()
	for _, s := range access.secretsWhere("", func(s SecretItem) bool { return s.MarkedLine() != "" }) {
		row := &metav1.HtpasswdRemoval{ReservedLine: access.RemovedLine(s.Subject), Lines: []string{s.MarkedLine()}, Nodes: s.GetNodes()}
		if access.roleMarker(s.Subject).ID == s.ID && !access.hasUser(s.Subject) {
			row.ReservedLine = s.MarkedLine()
		}
		t.suspendLine(s.Subject, row, s.GetCreated().GetIndex())
		t.tx.del(secretKey(nil, s.Subject, s.ID))
	}
}

// checkMarker rejects a marker after finalization, when it would have no effect. The node then records a removal instead.
func (t accounts) checkMarker(c *metav1.NotePassword) error {
	if strings.Contains(c.GetId(), markerSeparator) && t.tx.system.GetVersion() >= version12 {
		return conflict(metav1.Noun_NOUN_SECRET,
			"the upgrade was finalized before the removal of %s was recorded: try again", c.GetSubject())
	}
	return nil
}

// usersWithTokensToSuspend returns the users with personal tokens who are or were missing from an htpasswd file.
func (v *View) usersWithTokensToSuspend(known *KnownUsers) (subjects []string) {
	for _, s := range v.Access().htpasswdTokens() {
		isMissing := known != nil && !known.InFile(s.Subject)
		if isMissing || v.Access().markerOf(s).Secret != nil {
			subjects = append(subjects, s.Subject)
		}
	}
	slices.Sort(subjects)
	return slices.Compact(subjects)
}

// usedBeforeUpgrade reports whether a line with the name of an account has a login or a personal token from before version 12.
func (a Access) usedBeforeUpgrade(subject, line string) bool {
	return len(a.secretsWhere(subject, func(s SecretItem) bool {
		if s.Password() {
			return s.ID == line
		}
		isOld := a.system.GetVersion() < version12 || s.GetCreated().GetIndex() <= a.system.GetUpgradeIndex()
		return isOld && s.GetSource() == "" && a.RequiredLine(s, "") == "" && !s.Ended(a.wall)
	})) > 0
}

// usersWithLinesToReject returns the accounts whose names have an unused line in the node's htpasswd file.
func (v *View) usersWithLinesToReject(known *KnownUsers) []string {
	if known == nil {
		return nil
	}
	access := v.Access()
	return slices.DeleteFunc(access.Accounts(), func(subject string) bool {
		line := known.Lines[strings.TrimPrefix(subject, policy.KindUser)]
		return line == "" || access.IgnoresHtpasswd(subject) || access.usedBeforeUpgrade(subject, line)
	})
}
