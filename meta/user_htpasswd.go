package meta

import (
	"cmp"
	"crypto/sha256"
	"maps"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Users of an htpasswd file have no account. Since version 12, each node instead records the line of a user who has roles or
// personal tokens. The record outlasts the line, and is deleted when the period of the name ends.

// UnknownLine is recorded for a user who left the file before version 12. No line has this fingerprint.
const UnknownLine = "unknown"

const htpasswdRecords = "htpasswd file"

// removalGrace is the time in which a removed name may return with any line, because tools rewrite a file in several steps.
const removalGrace = 10 * 60 * second

// removedLineKey returns the key of a Secret with the time and the line of a user when a node recorded the removal.
func removedLineKey(subject string) []byte {
	return addName(nameKey(nil, rangeExternalID, "removed line"), subject)
}

// htpasswdUserKey returns the prefix of a user's records. Each adds a node's name, and holds a SecretName with the line's
// fingerprint. No source has a space.
func htpasswdUserKey(subject string) []byte {
	return externalIDKey(&metav1.Account{Source: htpasswdRecords, Id: subject})
}

// HtpasswdLine returns the fingerprint of the line that a node has recorded for a user. It returns "" if the node has recorded none,
// or has recorded the removal. It leaves a store error to View.Err.
func (a Access) HtpasswdLine(subject, node string) string {
	return lookup[metav1.SecretName](a.r, addName(htpasswdUserKey(subject), node)).GetId()
}

// HtpasswdRecorded reports whether any node has recorded a user's line or its removal. It leaves a store error to View.Err.
func (a Access) HtpasswdRecorded(subject string) bool { return a.r.hasPrefix(htpasswdUserKey(subject)) }

// EachHtpasswdLine calls fn with the HtpasswdLine of each record. It leaves a store error to View.Err.
func (a Access) EachHtpasswdLine(fn func(subject, node, line string)) {
	prefix := nameKey(nil, rangeExternalID, htpasswdRecords)
	a.r.scan(prefix, nil, func(k, value []byte) bool {
		node, _ := cutName(k[len(prefix)+sha256.Size:])
		row := &metav1.SecretName{}
		ok := a.r.decode(k, value, row)
		fn(row.GetSubject(), node, row.GetId())
		return ok
	})
}

// UnrecordedHtpasswdUsers returns the last lines of the users whose removal none of the members would notice. Either only former
// members have recorded them, or they have no record and a personal token from before version 12. The line is then empty.
func (v *View) UnrecordedHtpasswdUsers(members []string) (map[string]string, error) {
	access, lines, recorded := v.Access(), map[string]string{}, map[string]bool{}
	_ = access.EachSecret("", func(s SecretItem) bool { // the error is kept in rows.err
		isToken := strings.HasPrefix(s.Subject, policy.KindUser) && !s.Password() && s.GetSource() == ""
		isEarlier := v.system.GetVersion() < version12 || s.GetCreated().GetIndex() <= v.system.GetUpgradeIndex()
		if isToken && isEarlier && !s.Ended(v.WallTime()) && s.GetRemovedLine() == "" {
			lines[s.Subject] = ""
		}
		return true
	})
	access.EachHtpasswdLine(func(subject, node, line string) {
		if slices.Contains(members, node) {
			recorded[subject] = true
		} else if last := cmp.Or(line, access.RemovedLine(subject)); last != "" {
			lines[subject] = last
		}
	})
	maps.DeleteFunc(lines, func(subject, _ string) bool { return recorded[subject] || access.IgnoresHtpasswd(subject) })
	return lines, v.err
}

// RemovedLine returns the line of a user whose removal is recorded, or "". It leaves a store error to View.Err.
func (a Access) RemovedLine(subject string) string {
	return lookup[metav1.Secret](a.r, removedLineKey(subject)).GetRemovedLine()
}

// htpasswdLines returns the HtpasswdLine of each node that has a record of a user.
func (a Access) htpasswdLines(subject string) map[string]string {
	prefix, lines := htpasswdUserKey(subject), map[string]string{}
	a.r.scan(prefix, nil, func(k, value []byte) bool {
		node, _ := cutName(k[len(prefix):])
		row := &metav1.SecretName{}
		ok := a.r.decode(k, value, row)
		lines[node] = row.GetId()
		return ok
	})
	return lines
}

// recordedRemoval reports whether a node's record of a user is a removal.
func (a Access) recordedRemoval(subject, node string) bool {
	return a.r.has(addName(htpasswdUserKey(subject), node)) && a.HtpasswdLine(subject, node) == ""
}

// RejectsLine reports whether a line of a node's file has a name that is reserved for an account or for a removed line. A line that
// has replaced an account before version 12 stays valid on all nodes. now is a wall time. It leaves a store error to View.Err.
func (a Access) RejectsLine(subject, node, line string, now int64) bool {
	if line == "" || a.system.GetVersion() < version12 || a.IgnoresHtpasswd(subject) {
		return false
	}
	if a.Account(subject) != nil {
		for _, recorded := range a.htpasswdLines(subject) {
			if recorded != "" {
				return false
			}
		}
		return !a.r.has(secretKey(nil, subject, line))
	}
	row := lookup[metav1.Secret](a.r, removedLineKey(subject))
	if row == nil || (now < row.GetCreated().GetWallTime()+removalGrace && a.recordedRemoval(subject, node)) {
		return false
	}
	removed := row.GetRemovedLine()
	if line == removed { // A node without a record, such as a standby, may have an old copy of the file.
		return !a.r.has(addName(htpasswdUserKey(subject), node))
	}
	return a.rules.Names(subject) && line != a.HtpasswdLine(subject, node)
}

// hasHtpasswdRoles reports whether the roles of a name belong to a present or former user of an htpasswd file.
func (a Access) hasHtpasswdRoles(subject string) bool {
	return a.rules.Names(subject) && a.HtpasswdRecorded(subject)
}

// noteHtpasswdUser records a user's line or its removal. A removal ties the personal tokens and the roles to the line, until a node
// that has recorded the removal has that line again. The records of former members are deleted.
func (t accounts) noteHtpasswdUser(c *metav1.NotePassword) {
	subject, node := c.GetSubject(), t.tx.env.GetNodeId()
	row := &metav1.SecretName{Subject: subject}
	if !c.GetRemoved() {
		row.Id = c.GetId()
	}
	key, access := addName(htpasswdUserKey(subject), node), t.tx.access()
	returns := !c.GetRemoved() && access.recordedRemoval(subject, node)
	switch {
	case returns, !c.GetRemoved() && !t.tx.rules.Names(subject):
		t.releaseRemovedLine(subject)
	case c.GetRemoved() && c.GetId() != UnknownLine && access.RemovedLine(subject) == "":
		t.tx.put(removedLineKey(subject), &metav1.Secret{RemovedLine: c.GetId(), Created: t.tx.stamp()})
	}
	t.tx.noteRevocation(c.GetRemoved())
	t.deleteHtpasswdRecords(subject, func(id string) bool { return !t.tx.has(nameKey(nil, rangeNode, id)) })
	t.tx.put(key, row)
	for _, s := range t.secretsOf(subject) {
		switch {
		case c.GetRemoved() && !s.Password() && s.GetSource() == "" && s.GetRemovedLine() == "":
			s.RemovedLine, s.Nodes = c.GetId(), []string{node}
		case !c.GetRemoved() && s.GetRemovedLine() == c.GetId() && (returns || slices.Contains(s.GetNodes(), node)):
			s.RemovedLine, s.Nodes = "", nil
		default:
			continue
		}
		t.tx.put(secretKey(nil, s.Subject, s.ID), s.Secret)
	}
}

// releaseRemovedLine lets any line of a name have its roles.
func (t accounts) releaseRemovedLine(subject string) {
	if key := removedLineKey(subject); t.tx.has(key) {
		t.tx.del(key)
	}
}

// forgetHtpasswdUser deletes the records of a user.
func (t accounts) forgetHtpasswdUser(subject string) {
	t.releaseRemovedLine(subject)
	t.deleteHtpasswdRecords(subject, func(string) bool { return true })
}

func (t accounts) deleteHtpasswdRecords(subject string, matches func(node string) bool) {
	for _, node := range slices.Sorted(maps.Keys(t.tx.access().htpasswdLines(subject))) {
		if matches(node) {
			t.tx.del(addName(htpasswdUserKey(subject), node))
		}
	}
}
