package meta

import (
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Users of an htpasswd file have no account. Since version 12, each node instead records the line of a user who has roles or
// personal tokens. The record outlasts the line, and is deleted when the period of the name ends.

// htpasswdUserKey returns the prefix of a user's records. Each adds a node's name, and holds a SecretName with the line's
// fingerprint. No source has a space.
func htpasswdUserKey(subject string) []byte {
	return externalIDKey(&metav1.Account{Source: "htpasswd file", Id: subject})
}

// HtpasswdLine returns the fingerprint of the line that a node has recorded for a user. It returns "" if the node has recorded none,
// or has recorded the removal. It leaves a store error to View.Err.
func (a Access) HtpasswdLine(subject, node string) string {
	return lookup[metav1.SecretName](a.r, addName(htpasswdUserKey(subject), node)).GetId()
}

// HtpasswdRecorded reports whether any node has recorded a user's line or its removal. It leaves a store error to View.Err.
func (a Access) HtpasswdRecorded(subject string) bool { return a.r.hasPrefix(htpasswdUserKey(subject)) }

// EarlierTokenUsers returns the users without an identity provider who have a personal token that may be from before version 12.
func (v *View) EarlierTokenUsers() (subjects []string, err error) {
	err = v.Access().EachSecret("", func(s SecretItem) bool {
		isToken := strings.HasPrefix(s.Subject, policy.KindUser) && !s.Password() && s.GetSource() == ""
		isEarlier := v.system.GetVersion() < version12 || s.GetCreated().GetIndex() <= v.system.GetUpgradeIndex()
		if isToken && isEarlier && !s.Ended(v.WallTime()) {
			subjects = append(subjects, s.Subject)
		}
		return true
	})
	return slices.Compact(subjects), err
}

// hasHtpasswdRoles reports whether the roles of a name belong to a present or former user of an htpasswd file.
func (a Access) hasHtpasswdRoles(subject string) bool {
	return a.rules.Names(subject) && a.HtpasswdRecorded(subject)
}

// noteHtpasswdUser records a user's line or its removal. A removal ties the personal tokens to the line, until the same node has
// that line again.
func (t accounts) noteHtpasswdUser(c *metav1.NotePassword) {
	subject, node := c.GetSubject(), t.tx.env.GetNodeId()
	row := &metav1.SecretName{Subject: subject}
	if !c.GetRemoved() {
		row.Id = c.GetId()
	}
	t.tx.put(addName(htpasswdUserKey(subject), node), row)
	for _, s := range t.secretsOf(subject) {
		switch {
		case c.GetRemoved() && !s.Password() && s.GetSource() == "" && s.GetRemovedLine() == "":
			s.RemovedLine, s.Nodes = c.GetId(), []string{node}
		case !c.GetRemoved() && s.GetRemovedLine() == c.GetId() && slices.Contains(s.GetNodes(), node):
			s.RemovedLine, s.Nodes = "", nil
		default:
			continue
		}
		t.tx.put(secretKey(nil, s.Subject, s.ID), s.Secret)
	}
}

// forgetHtpasswdUser deletes the records of a user.
func (t accounts) forgetHtpasswdUser(subject string) {
	var keys [][]byte
	t.tx.scan(htpasswdUserKey(subject), nil, func(k, _ []byte) bool {
		keys = append(keys, slices.Clone(k))
		return true
	})
	for _, key := range keys {
		t.tx.del(key)
	}
}
