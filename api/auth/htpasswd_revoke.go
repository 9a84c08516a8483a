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

// isRowOutdated reports whether this node had the line, in this process or an earlier one, and no longer has it. For the marker of
// a removal, it reports whether the line has returned.
func (a *Authenticator) isRowOutdated(set *userSet, line meta.SecretItem) bool {
	if marked := line.MarkedLine(); marked != "" {
		return set.lineOf(line.Subject) == marked && slices.Contains(line.GetNodes(), a.cfg.NodeID)
	}
	return set.lines[strings.TrimPrefix(line.Subject, policy.KindUser)] != line.ID &&
		(set.former[line.ID] != "" || slices.Contains(line.GetNodes(), a.cfg.NodeID))
}

// checkUser rejects registry and personal tokens of a user who no longer exists, or whose htpasswd line has changed.
func (a *Authenticator) checkUser(access meta.Access, l *login) error {
	name, isUser := strings.CutPrefix(l.Subject, policy.KindUser)
	if !isUser {
		return nil
	}
	token := meta.SecretItem{Subject: l.Subject, ID: l.Secret, Secret: l.row}
	if l.Source != "" {
		return cmp.Or(a.checkSource(access, name, l.Source), access.CheckTokenSignOn(token, time.Now().UnixNano()))
	}
	switch set, required := a.users.snapshot(), access.RequiredLine(token, a.memberID()); {
	case required != "" && required != set.lines[name]:
		return unauthenticated("this token is suspended, because %s was missing from the htpasswd file: create a new token, "+
			"or ask an admin to run `pontoon user confirm NAME` once any upgrade is finalized", l.Subject)
	case access.IgnoresHtpasswd(l.Subject):
		return a.checkLocalUser(access, l)
	case set.lines[name] == "":
		return unauthenticated("%s is not in the htpasswd file", l.Subject)
	case a.rejectsLine(access, name):
		advice := reservedAdvice
		if access.RenamedTo(l.Subject) != "" {
			advice = renamedAdvice
		}
		return unauthenticated("the name %s is reserved for a former user: ask an admin to %s", l.Subject, advice)
	case l.line == "" || l.line == set.lines[name]:
	case l.Secret == "" || a.isRowOutdated(set, meta.SecretItem{Subject: l.Subject, ID: l.line, Secret: l.row}):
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
		if a.cfg.Path == "" {
			line += meta.FileUnset
		}
		note := &metav1.NotePassword{Subject: subject, Id: line, Removed: proto.Bool(removed)}
		if err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_NotePassword{NotePassword: note}}); err != nil {
			return err
		}
	}
	return nil
}

// tracksUser reports whether this node records the line of a name, and its removal.
func (a *Authenticator) tracksUser(access meta.Access, subject string) bool {
	return !a.cfg.Standby && policy.CheckSubject(subject) == nil && !access.IgnoresHtpasswd(subject)
}

// recordUsers records the lines of the tracked users. That reserves their names, lets this node notice a removal across a restart,
// and ends the suspension of the tokens of a user who has returned with the same line.
func (a *Authenticator) recordUsers(ctx context.Context) error {
	set, changed, index := a.users.snapshot(), map[string]string{}, uint64(0)
	err := a.viewLocal(func(v *meta.View) error {
		index = v.Index()
		if index == set.recorded.Load() || v.Access().Identities() != nil {
			return nil
		}
		for name, line := range set.lines {
			subject := policy.KindUser + name
			if a.tracksUser(v.Access(), subject) && v.Access().NeedsLineRecord(subject, a.cfg.NodeID, line) {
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
// be another person, and does not get the tokens. replaced has the users whose lines have changed without a removal.
func (a *Authenticator) removedUsers(
	access meta.Access, set *userSet, removed []*metav1.RevokeSecret,
) (former map[string]string, replaced []string) {
	former = map[string]string{}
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
	for subject, line := range former {
		isChanged := !strings.HasSuffix(line, set.lineOf(subject)) // the ID of a marker ends with its line
		if isChanged && a.inHtpasswd(access, strings.TrimPrefix(subject, policy.KindUser)) {
			replaced = append(replaced, subject)
		}
	}
	maps.DeleteFunc(former, func(subject, _ string) bool {
		return set.hasSubject(subject) || !a.tracksUser(access, subject)
	})
	return former, replaced
}

// removals lists what the metadata must still record about a version of the file.
type removals struct {
	changedRows []*metav1.RevokeSecret // of users who are still in the file
	missingRows []*metav1.RevokeSecret // of users who are missing from the file
	users       map[string]string      // last lines by subject, from version 12 on
	markers     []*metav1.NotePassword // instead of users before version 12
	replaced    []string
}

// missingLines returns the last lines of the users whose removal must be recorded, by subject.
func (r removals) missingLines() map[string]string {
	lines := map[string]string{}
	for _, marker := range r.markers {
		lines[marker.GetSubject()] = marker.GetId()
	}
	for _, row := range r.missingRows {
		lines[row.GetSubject()] = row.GetId()
	}
	maps.Copy(lines, r.users)
	for subject, id := range lines { // The ID of a marker contains its line.
		lines[subject] = cmp.Or(meta.SecretItem{ID: id}.MarkedLine(), id)
	}
	return lines
}

// keepMissing deletes the missing users who do not match.
func (r *removals) keepMissing(matches func(subject string) bool) {
	maps.DeleteFunc(r.users, func(subject, _ string) bool { return !matches(subject) })
	r.missingRows = slices.DeleteFunc(r.missingRows, func(row *metav1.RevokeSecret) bool { return !matches(row.GetSubject()) })
	r.markers = slices.DeleteFunc(r.markers, func(marker *metav1.NotePassword) bool { return !matches(marker.GetSubject()) })
}

func (a *Authenticator) findRemovals(ctx context.Context, set *userSet, read meta.Read) (removals, error) {
	var found removals
	err := a.cfg.Ledger.View(ctx, read, func(v *meta.View) error {
		_ = v.Access().EachSecret("", func(s meta.SecretItem) bool {
			if !s.Password() {
				return true
			}
			row, inFile := &metav1.RevokeSecret{Subject: s.Subject, Id: s.ID}, set.hasSubject(s.Subject)
			switch {
			case inFile && a.isRowOutdated(set, s):
				found.changedRows = append(found.changedRows, row)
			case inFile:
			case a.isRowOutdated(set, s), a.cfg.Path != "" && v.Access().HtpasswdLine(s.Subject, a.cfg.NodeID) == s.ID:
				found.missingRows = append(found.missingRows, row)
			}
			return true
		})
		found.users, found.replaced = a.removedUsers(v.Access(), set, slices.Concat(found.changedRows, found.missingRows))
		if v.Access().Identities() != nil {
			if a.cfg.Path != "" { // an import could not end the suspension before finalization
				found.markers = v.Access().MissingMarkers(a.cfg.NodeID, set.hasSubject, found.users)
			}
			found.users = nil
		}
		return v.Err()
	})
	return found, err
}

// revokeLines revokes the rows of lines that this node no longer has, and records the removed users. If users are missing, it
// first waits until they count as removed. After one complete run, it does nothing until the file changes.
func (a *Authenticator) revokeLines(ctx context.Context) error {
	set := a.users.snapshot()
	if a.users.rescanLines.Swap(false) {
		set.revoked.Store(false)
	}
	if set.revoked.Load() {
		return nil
	}
	found, err := a.findRemovals(ctx, set, meta.Read{})
	if err == nil {
		err = a.revokeRows(ctx, found.changedRows)
	} else { // A removal must take effect on this node without a quorum too. Health checks report an unreadable state.
		found, _ = a.findRemovals(ctx, set, meta.Read{Local: true})
	}
	missing := found.missingLines()
	removed := a.users.awaitRemovals(ctx, set, missing)
	if err != nil {
		return err
	}
	isComplete := len(removed) == len(missing)
	isRemoved := func(subject string) bool {
		return (isComplete && !set.hasSubject(subject)) || slices.Contains(removed, subject)
	}
	if len(removed) > 0 {
		if err := a.recordMissingUsers(ctx, set, isRemoved); err != nil {
			return err
		}
	}
	defer a.users.finishRemovals(isRemoved) // last, because it may install the next version of the file
	if !isComplete {
		return nil // the next version of the file inherits the former lines
	}
	if len(found.replaced) > 0 {
		a.cfg.Log.Warn("htpasswd: changed lines count as password changes, and keep their roles and tokens: for another person, "+
			"remove the line, run `pontoon user delete NAME --remove-roles`, and add it again", "users", strings.Join(found.replaced, ", "))
	}
	set.revoked.Store(true)
	return nil
}

// recordMissingUsers records the removal of the users who are not in set and count as removed. It revokes their rows last, because
// before version 12 a row may be the only record of a user.
func (a *Authenticator) recordMissingUsers(ctx context.Context, set *userSet, isRemoved func(subject string) bool) error {
	found, err := a.findRemovals(ctx, set, meta.Read{}) // an upgrade may have been finalized since the caller's search
	if err != nil {
		return err
	}
	found.keepMissing(isRemoved)
	for _, marker := range found.markers {
		health.Progress(ctx)
		if err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_NotePassword{NotePassword: marker}}); err != nil {
			return err
		}
	}
	if err := a.noteLines(ctx, found.users, true); err != nil {
		return err
	}
	return a.revokeRows(ctx, found.missingRows)
}

func (a *Authenticator) revokeRows(ctx context.Context, rows []*metav1.RevokeSecret) error {
	for _, row := range rows {
		err := a.propose(ctx, &metav1.Command{Kind: &metav1.Command_RevokeSecret{RevokeSecret: row}})
		if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN { // KIND_UNKNOWN: another node revoked it first
			return err
		}
	}
	return nil
}

func (u *userSet) lineOf(subject string) string {
	return u.lines[strings.TrimPrefix(subject, policy.KindUser)]
}

func (u *userSet) hasSubject(subject string) bool {
	return u.names[strings.TrimPrefix(subject, policy.KindUser)]
}

// leaverCheck schedules recordLeavers.
type leaverCheck struct {
	members []string
	// due is the time by which the members have recorded their lines. It is zero until the cluster has version 12.
	due time.Time
	// missingSince is when the check first found users who are not in the file.
	missingSince time.Time
	done         bool
}

// recordLeavers records the removal of the users whose lines no member has recorded, because they left before version 12 or the
// nodes were replaced. It does so once for each set of members.
func (a *Authenticator) recordLeavers(ctx context.Context, check *leaverCheck) error {
	var lines map[string]string
	isDue := !check.done && !check.due.IsZero() && time.Now().After(check.due)
	err := a.cfg.Ledger.View(ctx, meta.Read{Local: !isDue}, func(v *meta.View) error {
		nodes, err := v.Nodes()
		var members []string
		for _, n := range nodes {
			members = append(members, n.GetId())
		}
		switch {
		case err != nil, v.Access().Identities() != nil:
		case check.due.IsZero(), !slices.Equal(members, check.members):
			*check = leaverCheck{members: members, due: time.Now().Add(3 * flushInterval)}
		case isDue:
			lines, err = v.UnrecordedHtpasswdUsers(members)
		}
		return err
	})
	if err != nil || lines == nil {
		return err
	}
	file := a.users.snapshot()
	maps.DeleteFunc(lines, func(subject, _ string) bool { return file.hasSubject(subject) })
	check.missingSince = cmp.Or(check.missingSince, time.Now())
	mayBeRewrite := time.Since(check.missingSince) < maxRewriteTime
	if len(lines) > 0 && mayBeRewrite && !a.users.staysUnchanged(ctx, file) {
		return nil // the next call checks again
	}
	err = a.noteLines(ctx, lines, true)
	check.done = err == nil
	return err
}
