package auth

import (
	"cmp"
	"context"
	"crypto/sha256"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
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
	case access.RejectsLine(l.Subject, a.cfg.NodeID, set.lines[name], time.Now().UnixNano()):
		return unauthenticated("the name %s is reserved for a former user: ask an admin to run `pontoon user confirm NAME` "+
			"if you are the same person, or `pontoon user delete NAME --remove-roles` if you are not", l.Subject)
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

// noteLines records that users are in this node's file with these lines, or have left it.
func (a *Authenticator) noteLines(ctx context.Context, lines map[string]string, removed bool) error {
	for subject, line := range lines {
		health.Progress(ctx)
		note := &metav1.NotePassword{Subject: subject, Id: line, Removed: proto.Bool(removed)}
		if err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_NotePassword{NotePassword: note}}); err != nil {
			return err
		}
	}
	return nil
}

// tracksUser reports whether a name of the file has roles or personal tokens, which must not pass to a later user of the name.
// A name with a record or an account is tracked too.
func (a *Authenticator) tracksUser(access meta.Access, subject string) (tracked bool) {
	if access.Identities() != nil || a.cfg.Standby || access.IgnoresHtpasswd(subject) {
		return false
	}
	tracked = access.Rules().Names(subject) || access.Account(subject) != nil || access.HtpasswdRecorded(subject)
	_ = access.EachSecret(subject, func(s meta.SecretItem) bool { // the View retains a storage error
		tracked = tracked || (!s.Password() && s.GetRevoked() == nil)
		return !tracked
	})
	return tracked
}

// recordUsers records the lines of the tracked users. That reserves their names, lets this node notice a removal across a restart,
// and ends the suspension of the tokens of a user who has returned with the same line.
func (a *Authenticator) recordUsers(ctx context.Context) error {
	set, changed, index := a.users.snapshot(), map[string]string{}, uint64(0)
	err := a.viewLocal(func(v *meta.View) error {
		index = v.Index()
		if index == set.recorded.Load() {
			return nil
		}
		for name, line := range set.lines {
			subject := policy.KindUser + name
			isNew := v.Access().HtpasswdLine(subject, a.cfg.NodeID) != line
			if isNew && a.tracksUser(v.Access(), subject) && !v.Access().RejectsLine(subject, a.cfg.NodeID, line, time.Now().UnixNano()) {
				changed[subject] = line
			}
		}
		return v.Err()
	})
	if err != nil {
		return err
	}
	if err := a.noteLines(ctx, changed, false); err != nil {
		return err
	}
	set.recorded.Store(index)
	return nil
}

// removedUsers returns the last lines of the tracked users who have left this node's file. A user who returns with another line may
// be another person, and does not get the tokens.
func (a *Authenticator) removedUsers(access meta.Access, set *userSet, removed []*metav1.RevokeSecret) map[string]string {
	former := map[string]string{}
	for _, line := range removed {
		former[line.GetSubject()] = line.GetId()
	}
	access.EachHtpasswdLine(func(subject, node, line string) {
		if node == a.cfg.NodeID && line != "" {
			former[subject] = line
		}
	})
	for line, name := range set.former {
		former[policy.KindUser+name] = line
	}
	maps.DeleteFunc(former, func(subject, _ string) bool {
		return set.hasSubject(subject) || !a.tracksUser(access, subject)
	})
	return former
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
	var users map[string]string
	err := a.cfg.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		_ = v.Access().EachSecret("", func(s meta.SecretItem) bool {
			if s.Password() && a.isLineRemoved(set, s) {
				removed = append(removed, &metav1.RevokeSecret{Subject: s.Subject, Id: s.ID})
			}
			return true
		})
		users = a.removedUsers(v.Access(), set, removed)
		return v.Err()
	})
	if err != nil {
		return err
	}
	if err := a.noteLines(ctx, users, true); err != nil {
		return err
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

// leavers tracks the users whose removal no member has seen, because it preceded version 12 or the nodes were replaced.
type leavers struct {
	// lines has the last lines of such users who have been missing from this node's file.
	lines map[string]string
	// due is the time by which the members that have such a user's line have recorded it.
	due time.Time
	// started is true after the first update.
	started bool
	// members, finalized and file are from the previous call of update.
	members   []string
	finalized bool
	file      *userSet
}

// update compares the file with the state. After finalization, only a change of the members can add users.
func (e *leavers) update(v *meta.View, file *userSet) error {
	nodes, err := v.Nodes()
	var members []string
	for _, n := range nodes {
		members = append(members, n.GetId())
	}
	changed := !e.finalized || !slices.Equal(members, e.members)
	if err != nil || (!changed && len(e.lines) == 0) {
		return err
	}
	unrecorded, err := v.UnrecordedHtpasswdUsers(members)
	if err != nil {
		return err
	}
	for subject, line := range unrecorded {
		line = cmp.Or(e.lines[subject], line, e.file.lineOf(subject))
		awaitsLine := e.started && line == "" && !e.file.hasSubject(subject) // a new user's token can arrive before the file
		if changed && !file.hasSubject(subject) && !awaitsLine {
			e.lines[subject] = cmp.Or(line, meta.UnknownLine)
			e.due = time.Now().Add(3 * flushInterval)
		}
	}
	e.started = true
	e.members, e.finalized, e.file = members, v.Access().Identities() == nil, file
	maps.DeleteFunc(e.lines, func(subject, line string) bool {
		_, isUnrecorded := unrecorded[subject]
		// Another member may have recorded a namesake's line first.
		hasNamesake := e.finalized && file.hasSubject(subject) && !v.Access().IgnoresHtpasswd(subject)
		return file.lineOf(subject) == line || (!isUnrecorded && !hasNamesake)
	})
	return nil
}

func (u *userSet) lineOf(subject string) string {
	return u.lines[strings.TrimPrefix(subject, policy.KindUser)]
}

func (u *userSet) hasSubject(subject string) bool {
	return u.names[strings.TrimPrefix(subject, policy.KindUser)]
}

// recordLeavers records the removal of the users in e, once e is due or the name has a new line. Below version 12, it only reports them.
func (a *Authenticator) recordLeavers(ctx context.Context, e *leavers) error {
	file := a.users.snapshot()
	read := meta.Read{Local: !e.finalized || len(e.lines) == 0}
	if err := a.cfg.Ledger.View(ctx, read, func(v *meta.View) error { return e.update(v, file) }); err != nil {
		return err
	}
	var waiting []string
	for subject, line := range e.lines {
		if !e.finalized {
			waiting = append(waiting, subject)
		} else if file.hasSubject(subject) || time.Now().After(e.due) {
			if err := a.noteLines(ctx, map[string]string{subject: line}, true); err != nil {
				return err
			}
			delete(e.lines, subject)
		}
	}
	health.Watch(health.Part(ctx, "tokens"), func(context.Context) error {
		return listProblem("personal tokens of removed htpasswd users work with any new line of the name, until finalization ends them",
			waiting, "revoke the tokens that `pontoon user show NAME` lists, or run `pontoon cluster finalize`")
	})
	return nil
}
