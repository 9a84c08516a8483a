package auth

import (
	"context"
	"crypto/sha256"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A token that was given for a password ends when its line of the htpasswd file changes (AUTH-6). Each node has a file of its own,
// and tools that write one on each host salt the same password differently, so comparing lines would not do. A line gets a row
// in the ledger with its first token instead, and the first node that sees the line change revokes the row for all.

// fingerprint names a line. No guess can be tried against it without the line's salt.
func fingerprint(user string, hash []byte) string {
	return meta.SecretID(sha256.Sum256(append([]byte(user+":"), hash...)))
}

// ended says whether this node had a line, in this process or in an earlier one, and has it no more.
func (a *Authenticator) ended(set *userSet, line meta.SecretItem) bool {
	return set.lines[strings.TrimPrefix(line.Subject, policy.KindUser)] != line.ID &&
		(set.former[line.ID] || slices.Contains(line.GetNodes(), a.cfg.NodeID))
}

// confirmUser refuses tokens, personal ones too, of a user who is not in this node's file, and those of a line that has ended.
func (a *Authenticator) confirmUser(l *login) error {
	name, isUser := strings.CutPrefix(l.Subject, policy.KindUser)
	if !isUser {
		return nil
	}
	switch set := a.users.set(); {
	case l.Source != "":
		return a.confirmSource(name, l.Source)
	case set.lines[name] == "":
		return unauthenticated("%s is not in the htpasswd file", l.Subject)
	case l.line == "" || l.line == set.lines[name]:
	case l.Secret == "" || a.ended(set, meta.SecretItem{Subject: l.Subject, ID: l.line, Secret: l.row}):
		return unauthenticated("the password of %s has changed", l.Subject)
	}
	return nil
}

// recordLine lets a login rest on the row of its line, which it writes in a state that records lines. Without a quorum a login
// that will not write does without, so that pulls by digest go on.
func (a *Authenticator) recordLine(ctx context.Context, l *login, records func(*meta.View) bool, willWrite bool) error {
	wanted := false
	look := func(v *meta.View) (err error) {
		wanted = records(v)
		l.row, err = v.Access().Secret(l.Subject, l.line)
		return err
	}
	err := a.local(look)
	if err == nil && wanted && (l.row == nil || !l.stale && !slices.Contains(l.row.GetNodes(), a.cfg.NodeID)) {
		if err = a.noteLine(ctx, &metav1.NotePassword{Subject: l.Subject, Id: l.line}); err == nil {
			err = a.local(look)
		}
	}
	switch {
	case l.row != nil:
		l.Secret, l.Issued = l.line, l.row.GetCreated().GetIndex()
	case err != nil && (!l.stale || willWrite):
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "the login could not be recorded: %v", err)
	}
	return nil
}

func (a *Authenticator) noteLine(ctx context.Context, line *metav1.NotePassword) error {
	err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_NotePassword{NotePassword: line}})
	if err == nil {
		a.uses.forget(line.GetSubject(), line.GetId())
	}
	if a.users.set().lines[strings.TrimPrefix(line.GetSubject(), policy.KindUser)] != line.GetId() {
		a.users.again.Store(true) // it changed meanwhile
	}
	return err
}

// recordsLines says whether rules were ever applied: before that the cluster may not know the command.
func recordsLines(v *meta.View) bool { return v.Access().Rules().Policy().GetRevision() > 0 }

// revokeLines tells the ledger of the lines that have ended here, once for each reading of the file.
func (a *Authenticator) revokeLines(ctx context.Context) error {
	set := a.users.set()
	if a.users.again.Swap(false) {
		set.told.Store(false)
	}
	if set.told.Load() {
		return nil
	}
	var ended []*metav1.RevokeSecret
	err := a.cfg.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		return v.Access().EachSecret("", func(s meta.SecretItem) bool {
			if s.Password() && a.ended(set, s) {
				ended = append(ended, &metav1.RevokeSecret{Subject: s.Subject, Id: s.ID})
			}
			return true
		})
	})
	if err != nil {
		return err
	}
	for _, line := range ended {
		err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_RevokeSecret{RevokeSecret: line}})
		if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN { // another node was first
			return err
		}
	}
	set.told.Store(true)
	return nil
}
