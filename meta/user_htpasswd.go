package meta

import (
	"cmp"
	"crypto/sha256"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Users of an htpasswd file have no account. Since version 12, each node instead records its line of each user. A removal ties the
// user's roles and personal tokens to the line, until that line returns or an admin confirms the user.

// UnknownLine is recorded for a user who left the file before version 12. No line has this fingerprint.
const UnknownLine = "unknown"

// FileUnset follows the line in a removal if the node has no htpasswd file any more. That does not show that the user has left.
const FileUnset = "-unset"

const htpasswdRecords, htpasswdRemovals = "htpasswd file", "htpasswd removal"

// removalKey returns the key of a name's HtpasswdRemoval.
func removalKey(subject string) []byte {
	return addName(nameKey(nil, rangeExternalID, htpasswdRemovals), subject)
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
// members have recorded them, or they have no record and a personal token from before version 12.
func (v *View) UnrecordedHtpasswdUsers(members []string) (map[string]string, error) {
	access, lines, recorded := v.Access(), map[string]string{}, map[string]bool{}
	for _, s := range access.htpasswdTokens() {
		if s.GetCreated().GetIndex() <= v.system.GetUpgradeIndex() {
			lines[s.Subject] = cmp.Or(s.GetRemovedLine(), UnknownLine)
		}
	}
	access.EachHtpasswdLine(func(subject, node, line string) {
		if slices.Contains(members, node) {
			recorded[subject] = true
		} else if last := cmp.Or(line, access.LastRemovedLine(subject)); last != "" {
			lines[subject] = last
		}
	})
	maps.DeleteFunc(lines, func(subject, _ string) bool { return recorded[subject] || access.IgnoresHtpasswd(subject) })
	return lines, v.err
}

// RemovedLine returns the removed line for which the roles of a name are reserved, or "". It leaves a store error to View.Err.
func (a Access) RemovedLine(subject string) string { return a.lastRemoval(subject).GetReservedLine() }

// LastRemovedLine is like RemovedLine, but also returns the line of a user who had no roles or was deleted.
func (a Access) LastRemovedLine(subject string) string {
	return cmp.Or(a.RemovedLine(subject), cmp.Or(a.lastRemoval(subject).GetLines()...))
}

func (a Access) lastRemoval(subject string) *metav1.HtpasswdRemoval {
	return lookup[metav1.HtpasswdRemoval](a.r, removalKey(subject))
}

// IsRemovedLine reports whether a line is the LastRemovedLine, or the line that another node had at the removal.
func (a Access) IsRemovedLine(subject, line string) bool {
	return line == a.LastRemovedLine(subject) || slices.Contains(a.lastRemoval(subject).GetLines(), line)
}

// recordedLines returns the distinct lines that the nodes have recorded for a user, sorted.
func (a Access) recordedLines(subject string) []string {
	lines := slices.Compact(slices.Sorted(maps.Values(a.htpasswdLines(subject))))
	return slices.DeleteFunc(lines, func(line string) bool { return line == "" })
}

// ReservedHtpasswdNames returns the subjects that have a RemovedLine and roles. It leaves a store error to View.Err.
func (a Access) ReservedHtpasswdNames() (subjects []string) {
	prefix := nameKey(nil, rangeExternalID, htpasswdRemovals)
	a.r.scan(prefix, nil, func(k, value []byte) bool {
		subject, _ := cutName(k[len(prefix):])
		row := &metav1.HtpasswdRemoval{}
		if a.r.decode(k, value, row) && row.GetReservedLine() != "" && a.rules.Names(subject) {
			subjects = append(subjects, subject)
		}
		return true
	})
	return subjects
}

// UnsetLine returns the LastRemovedLine of a user who was in the file until it was removed from the configuration, and has not been
// imported, moved or deleted since. Otherwise it returns "". It leaves a store error to View.Err.
func (a Access) UnsetLine(subject string) string {
	wasUnset := a.lastRemoval(subject).GetFileUnset()
	if !wasUnset || a.IgnoresHtpasswd(subject) || len(a.htpasswdLines(subject)) == 0 || a.hasHtpasswdLine(subject) {
		return ""
	}
	return a.LastRemovedLine(subject)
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

// hasHtpasswdLine reports whether any node has recorded a line of a user, and not its removal.
func (a Access) hasHtpasswdLine(subject string) bool { return len(a.recordedLines(subject)) > 0 }

// RejectsLine reports whether a line of a node's file has a name that is reserved for an account, a renamed user or a removed line.
// node is empty on a standby. Another site accepts only a recorded line for a removed name, because its file may have its own salts.
// A line that has replaced an account before version 12 stays valid on all nodes. It leaves a store error to View.Err.
func (a Access) RejectsLine(subject, node, line string) bool {
	if line == "" || a.system.GetVersion() < version12 || a.IgnoresHtpasswd(subject) {
		return false
	}
	if a.Account(subject) != nil {
		return !a.hasHtpasswdLine(subject) && !a.usedBeforeUpgrade(subject, line)
	}
	last, own := a.lastRemoval(subject), a.HtpasswdLine(subject, node)
	isOtherSite := node == "" || last.GetEpoch() != a.system.GetEpoch()
	if a.IsRemovedLine(subject, line) { // A new node or another site may have an old copy of the file.
		knowsUser := slices.Contains(last.GetNodes(), node) || a.r.has(addName(htpasswdUserKey(subject), node))
		hasSuccessor := last.GetUserDeleted() && a.hasHtpasswdLine(subject)
		if !knowsUser || isOtherSite || hasSuccessor {
			return true
		}
	}
	if last != nil && isOtherSite && own == "" && !slices.Contains(a.recordedLines(subject), line) {
		return true
	}
	return line != own && line != a.LastRemovedLine(subject) && a.RejectsNewLines(subject)
}

// RejectsNewLines reports whether a name is reserved for a removed line or a renamed user. It leaves a store error to View.Err.
func (a Access) RejectsNewLines(subject string) bool {
	if a.RemovedLine(subject) != "" {
		return a.hasRolesOrAutomations(subject)
	}
	return a.RenamedTo(subject) != "" && len(a.htpasswdLines(subject)) == 0
}

// NeedsLineRecord reports whether a node must record a line of its file. That is the case for a new line that is not rejected, and for
// a line that only former members have removed. It leaves a store error to View.Err.
func (a Access) NeedsLineRecord(subject, node, line string) bool {
	if a.HtpasswdLine(subject, node) != line {
		return !a.RejectsLine(subject, node, line)
	}
	if a.LastRemovedLine(subject) != line || !a.isMember(node) {
		return false
	}
	others := a.htpasswdLines(subject)
	maps.DeleteFunc(others, func(id, recorded string) bool { return recorded == line || !a.isMember(id) })
	return len(others) == 0 && !a.RejectsLine(subject, node, line)
}

func (a Access) isMember(node string) bool { return a.r.has(nameKey(nil, rangeNode, node)) }

// hasHtpasswdRoles reports whether the roles of a name belong to a present or former user of an htpasswd file.
func (a Access) hasHtpasswdRoles(subject string) bool {
	return a.rules.Names(subject) && (a.RemovedLine(subject) != "" || a.hasHtpasswdLine(subject))
}

// noteHtpasswdUser records a user's line or its removal. The records of former members are deleted.
func (t accounts) noteHtpasswdUser(c *metav1.NotePassword) {
	subject, node := c.GetSubject(), t.tx.env.GetNodeId()
	line, unset := strings.CutSuffix(c.GetId(), FileUnset)
	key, access := addName(htpasswdUserKey(subject), node), t.tx.access()
	row := &metav1.SecretName{Subject: subject, Id: line}
	isRepeated := access.IsRemovedLine(subject, line)
	repeatsRemoval := isRepeated && c.GetRemoved()
	switch {
	case !repeatsRemoval && access.HtpasswdLine(subject, node) == "" && access.RejectsLine(subject, node, line):
		return // a rejected line must not replace the records of the name's user
	case c.GetRemoved():
		row.Id = ""
		last := access.lastRemoval(subject)
		if isRepeated && last.GetUserDeleted() && access.HtpasswdLine(subject, node) == "" {
			return // an old copy of the file was corrected
		}
		lines := slices.Clone(last.GetLines())
		if !slices.Contains(lines, line) {
			isOfEarlierUser := func(other string) bool { return access.IsRemovedLine(subject, other) }
			lines = append([]string{line}, slices.DeleteFunc(access.recordedLines(subject), isOfEarlierUser)...)
		}
		reserved := last.GetReservedLine()
		removal := &metav1.HtpasswdRemoval{ReservedLine: cmp.Or(reserved, lines[0]), Lines: slices.Compact(lines), Nodes: []string{node}}
		if unset && (isRepeated || reserved != "") {
			removal.FileUnset, removal.UserDeleted = last.GetFileUnset(), last.GetUserDeleted()
		} else {
			removal.FileUnset = unset && line != UnknownLine
		}
		t.suspendLine(subject, removal, t.tx.index)
	case access.NeedsLineRecord(subject, node, line):
		t.resumeLine(subject, line)
	}
	if access.RemovedLine(subject) != "" && !access.hasRolesOrAutomations(subject) {
		t.releaseRemovedLine(subject)
	}
	t.tx.noteRevocation(c.GetRemoved())
	t.deleteHtpasswdRecords(subject, func(id string) bool { return !access.isMember(id) })
	t.tx.put(key, row)
}

// suspendLine records a removal, and ties the personal tokens from up to a log index to its first line.
func (t accounts) suspendLine(subject string, removal *metav1.HtpasswdRemoval, index uint64) {
	removal.Epoch = t.tx.system.GetEpoch()
	t.tx.put(removalKey(subject), removal)
	for _, s := range t.secretsOf(subject) {
		if !s.Password() && s.GetSource() == "" && s.GetRemovedLine() == "" && s.GetCreated().GetIndex() <= index {
			s.RemovedLine, s.Nodes = removal.GetLines()[0], removal.GetNodes()
			t.tx.put(secretKey(nil, subject, s.ID), s.Secret)
		}
	}
}

// resumeLine lets any line of a name have the roles and personal tokens that are tied to a line.
func (t accounts) resumeLine(subject, line string) {
	access := t.tx.access()
	if line == access.LastRemovedLine(subject) {
		t.tx.del(removalKey(subject))
	} else if access.IsRemovedLine(subject, line) { // the line belongs to the name's next user
		last := proto.CloneOf(access.lastRemoval(subject))
		others := slices.DeleteFunc(last.GetLines()[1:], func(other string) bool { return other == line })
		last.Lines = slices.Concat(last.GetLines()[:1], others)
		t.tx.put(removalKey(subject), last)
	}
	for _, s := range t.secretsOf(subject) {
		if s.GetRemovedLine() == line {
			s.RemovedLine, s.Nodes = "", nil
			t.tx.put(secretKey(nil, subject, s.ID), s.Secret)
		}
	}
}

// confirmLine is like resumeLine, but the lines of a deleted user stay removed.
func (t accounts) confirmLine(subject, line string) {
	if t.tx.access().lastRemoval(subject).GetUserDeleted() {
		t.freeRemovedName(subject)
	} else {
		t.resumeLine(subject, line)
	}
}

// freeRemovedName lets this site accept new lines for the name of a deleted user.
func (t accounts) freeRemovedName(subject string) {
	last, epoch := proto.CloneOf(t.tx.access().lastRemoval(subject)), t.tx.system.GetEpoch()
	if last == nil {
		return
	}
	if last.GetEpoch() != epoch {
		last.Nodes = nil
	}
	last.UserDeleted, last.FileUnset, last.Epoch = true, false, epoch
	t.tx.put(removalKey(subject), last)
}

// releaseRemovedLine lets any line of a name have its roles.
func (t accounts) releaseRemovedLine(subject string) {
	if last := proto.CloneOf(t.tx.access().lastRemoval(subject)); last.GetReservedLine() != "" {
		last.ReservedLine = ""
		t.tx.put(removalKey(subject), last)
	}
}

// forgetHtpasswdUser deletes the records of a user.
func (t accounts) forgetHtpasswdUser(subject string) {
	t.releaseRemovedLine(subject)
	t.freeRemovedName(subject)
	t.deleteHtpasswdRecords(subject, func(string) bool { return true })
}

func (t accounts) deleteHtpasswdRecords(subject string, matches func(node string) bool) {
	for _, node := range slices.Sorted(maps.Keys(t.tx.access().htpasswdLines(subject))) {
		if matches(node) {
			t.tx.del(addName(htpasswdUserKey(subject), node))
		}
	}
}
