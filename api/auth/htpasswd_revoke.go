package auth

import (
	"context"
	"crypto/sha256"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A token issued for a password is revoked when its htpasswd line changes (AUTH-6). Comparing lines is not enough,
// because each node has its own file and provisioning tools salt the same password differently on each host. Instead, a
// line gets a row in the metadata with its first token, and the first node that sees the line change revokes the row for
// the whole cluster.

// fingerprint identifies a line. Passwords cannot be tested against it without the line's salt.
func fingerprint(user string, hash []byte) string {
	return meta.SecretID(sha256.Sum256(append([]byte(user+":"), hash...)))
}

// isLineRemoved reports whether this node had the line, in this process or an earlier one, and no longer has it.
func (a *Authenticator) isLineRemoved(set *userSet, line meta.SecretItem) bool {
	return set.lines[strings.TrimPrefix(line.Subject, policy.KindUser)] != line.ID &&
		(set.former[line.ID] != "" || slices.Contains(line.GetNodes(), a.cfg.NodeID))
}

// checkUser rejects registry and personal tokens of a user who no longer exists, or whose htpasswd line has changed.
func (a *Authenticator) checkUser(access meta.Access, l *login) error {
	name, isUser := strings.CutPrefix(l.Subject, policy.KindUser)
	if !isUser {
		return nil
	}
	switch set := a.users.snapshot(); {
	case l.Source != "":
		return a.checkSource(access, name, l.Source)
	case l.row.GetRemovedLine() != "" && l.row.GetRemovedLine() != set.lines[name]:
		return unauthenticated("%s was removed, and the former line is not in the htpasswd file: create a new token", l.Subject)
	case access.IgnoresHtpasswd(l.Subject):
		return a.checkLocalUser(access, l)
	case set.lines[name] == "":
		return unauthenticated("%s is not in the htpasswd file", l.Subject)
	case l.line == "" || l.line == set.lines[name]:
	case l.Secret == "" || a.isLineRemoved(set, meta.SecretItem{Subject: l.Subject, ID: l.line, Secret: l.row}):
		return unauthenticated("the password of %s has changed", l.Subject)
	}
	return nil
}

// recordLine binds a login to its line's row, and creates the row if records returns true. Without a quorum, a read-only
// login proceeds without a row, so that pulls by digest keep working.
func (a *Authenticator) recordLine(ctx context.Context, l *login, records func(*meta.View) bool, willWrite bool) error {
	wanted := false
	lookup := func(v *meta.View) (err error) {
		wanted = records(v) && (willWrite || !l.stale) // a pull must not wait for a leader
		l.row, err = v.Access().Secret(l.Subject, l.line)
		return err
	}
	err := a.viewLocal(lookup)
	if err == nil && wanted && (l.row == nil || (!l.stale && !slices.Contains(l.row.GetNodes(), a.cfg.NodeID))) {
		if err = a.proposeLine(ctx, &metav1.NotePassword{Subject: l.Subject, Id: l.line}); err == nil {
			err = a.viewLocal(lookup)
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

func (a *Authenticator) proposeLine(ctx context.Context, line *metav1.NotePassword) error {
	err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_NotePassword{NotePassword: line}})
	if err == nil {
		a.uses.remove(line.GetSubject(), line.GetId())
	}
	if a.users.snapshot().lines[strings.TrimPrefix(line.GetSubject(), policy.KindUser)] != line.GetId() {
		a.users.rescanLines.Store(true) // the line changed in the meantime
	}
	return err
}

// recordsLines reports whether htpasswd lines get rows in the metadata, which is the case once access rules have been
// applied. Before that, the cluster's command version may not support such rows.
func recordsLines(v *meta.View) bool { return v.Access().Rules().Policy().GetRevision() > 0 }

// lineChanges returns the notes about users with personal tokens who have left this node's file, or have returned with the same
// line. A user who returns with another line may be another person, and does not get the tokens.
func (a *Authenticator) lineChanges(access meta.Access, set *userSet, removed []*metav1.RevokeSecret) (notes []*metav1.NotePassword) {
	former := map[string]string{}
	for _, line := range removed {
		former[line.GetSubject()] = line.GetId()
	}
	for line, name := range set.former {
		former[policy.KindUser+name] = line
	}
	_ = access.EachSecret("", func(s meta.SecretItem) bool { // the View retains a storage error
		switch line := set.lines[strings.TrimPrefix(s.Subject, policy.KindUser)]; {
		case s.Password() || s.GetRevoked() != nil || access.IgnoresHtpasswd(s.Subject):
		case line == "" && former[s.Subject] != "":
			notes = append(notes, &metav1.NotePassword{Subject: s.Subject, Id: former[s.Subject], Removed: proto.Bool(true)})
			delete(former, s.Subject)
		case line == s.GetRemovedLine() && slices.Contains(s.GetNodes(), a.cfg.NodeID):
			notes = append(notes, &metav1.NotePassword{Subject: s.Subject, Id: line, Removed: proto.Bool(false)})
		}
		return true
	})
	return notes
}

// revokeLines revokes the rows of lines that this node no longer has. It runs once for each version of the file.
func (a *Authenticator) revokeLines(ctx context.Context) error {
	set := a.users.snapshot()
	if a.users.rescanLines.Swap(false) {
		set.revoked.Store(false)
	}
	if set.revoked.Load() {
		return nil
	}
	var removed []*metav1.RevokeSecret
	var notes []*metav1.NotePassword
	err := a.cfg.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		_ = v.Access().EachSecret("", func(s meta.SecretItem) bool {
			if s.Password() && a.isLineRemoved(set, s) {
				removed = append(removed, &metav1.RevokeSecret{Subject: s.Subject, Id: s.ID})
			}
			return true
		})
		if v.Access().Identities() == nil && !a.cfg.Standby {
			notes = a.lineChanges(v.Access(), set, removed)
		}
		return v.Err()
	})
	if err != nil {
		return err
	}
	for _, note := range notes {
		if err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_NotePassword{NotePassword: note}}); err != nil {
			return err
		}
	}
	for _, line := range removed {
		err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_RevokeSecret{RevokeSecret: line}})
		if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN { // KIND_UNKNOWN: another node revoked it first
			return err
		}
	}
	set.revoked.Store(true)
	return nil
}
