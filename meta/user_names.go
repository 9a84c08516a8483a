package meta

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Roles and stamps refer to users by name, but names are changed and reused. Since version 12, a name is therefore reserved for its
// user while anything depends on it, and the end of each period of use is recorded.

const rangeNamePeriod byte = 0x3d // name subject, u64 number -> NamePeriod

// AwaitLoginDays is how long a confirmed or moved OIDC account accepts any login with its name. The limit keeps the roles of a user
// who has left from a later holder of the name.
const AwaitLoginDays = 7

// identityFeature declares the commands, key range and events that keep users apart from their names.
var identityFeature = feature{
	commands: []commandSpec{
		command(version12, adminOfAll, withChange(accounts.confirmAccounts)),
		command(version12, mayMoveUsers, withChange(accounts.moveUsers)),
	},
	ranges: []keyRange{{rangeNamePeriod, "name period", restoreNewest}},
	actions: actionNames{
		metav1.Action_ACTION_CONFIRM_ACCOUNT: "account.confirm",
		metav1.Action_ACTION_MOVE_USER:       "user.move",
	},
}

// Identities returns KIND_UNSUPPORTED until the cluster version reserves names and follows renamed users.
func (a Access) Identities() error { return needsVersion(version12, a.system) }

func (t accounts) tracksNames() bool { return t.tx.system.GetVersion() >= version12 }

// namePeriods returns the periods of a name that have ended, oldest first.
func (r *rows) namePeriods(subject string) (periods []*metav1.NamePeriod) {
	r.scan(nameKey(nil, rangeNamePeriod, subject), nil, func(k, value []byte) bool {
		row := &metav1.NamePeriod{}
		periods = append(periods, row)
		return r.decode(k, value, row)
	})
	return periods
}

// endPeriod records that a name's user was deleted, or continues under row.NextSubject.
func (t accounts) endPeriod(subject string, row *metav1.NamePeriod) {
	if !t.tracksNames() {
		return
	}
	t.forgetHtpasswdUser(subject)
	number := uint64(len(t.tx.namePeriods(subject)))
	row.Ended = t.tx.stamp()
	if next := row.GetNextSubject(); next == subject {
		row.NextPeriod = number + 1
	} else if next != "" {
		row.NextPeriod = uint64(len(t.tx.namePeriods(next)))
	}
	t.tx.put(binary.BigEndian.AppendUint64(nameKey(nil, rangeNamePeriod, subject), number), row)
}

// periodsOfUser returns the periods that the user who had a name at a log index has ended since then, under any name.
func (r *rows) periodsOfUser(subject string, index uint64) (ended []*metav1.NamePeriod) {
	periods := r.namePeriods(subject)
	i := slices.IndexFunc(periods, func(p *metav1.NamePeriod) bool { return p.GetEnded().GetIndex() >= index })
	for i >= 0 && i < len(periods) {
		period := periods[i]
		ended = append(ended, period)
		if period.GetNextSubject() == "" {
			break
		}
		periods, i = r.namePeriods(period.GetNextSubject()), int(period.GetNextPeriod())
	}
	return ended
}

// followUser returns the latest name of the user who had a name at a log index, and whether that user was deleted.
func (r *rows) followUser(subject string, index uint64) (latest string, deleted bool) {
	for _, period := range r.periodsOfUser(subject, index) {
		deleted = period.GetNextSubject() == ""
		subject = cmp.Or(period.GetNextSubject(), subject)
	}
	return subject, deleted
}

// ActorNow returns the present name of a stamp's actor. If that user was deleted and the name has a new user, the result matches
// no subject. Like the other methods in this file, it leaves a store error to View.Err.
func (a Access) ActorNow(stamp *metav1.Stamp) string {
	subject, deleted := a.r.followUser(stamp.GetActor(), stamp.GetIndex())
	if deleted && a.hasUser(subject) {
		return subject + " (deleted)"
	}
	return subject
}

// ActorDeleted reports whether a stamp's actor is a user who was deleted since.
func (a Access) ActorDeleted(stamp *metav1.Stamp) bool {
	_, deleted := a.r.followUser(stamp.GetActor(), stamp.GetIndex())
	return deleted
}

// hasUser reports whether a name has an account or a local user.
func (a Access) hasUser(subject string) bool {
	return a.Account(subject) != nil || a.User(subject) != nil
}

// FormerUser returns the latest name of the last user whose period with a name has ended, or "" if there is none. deleted is true
// if that user no longer exists.
func (a Access) FormerUser(subject string) (latest string, deleted bool) {
	periods := a.r.namePeriods(subject)
	if len(periods) == 0 {
		return "", false
	}
	return a.r.followUser(subject, periods[len(periods)-1].GetEnded().GetIndex())
}

// RenamedTo returns the latest name of the user for whom a former name is reserved, or "" if it is not a reserved former name.
func (a Access) RenamedTo(subject string) string {
	periods := a.r.namePeriods(subject)
	if len(periods) == 0 || a.hasUser(subject) {
		return ""
	}
	period := periods[len(periods)-1]
	isRename := period.GetNextSubject() != "" && period.GetNextSubject() != subject
	if !isRename || (!period.GetHadRoles() && !a.rules.Names(subject)) {
		return ""
	}
	latest, _ := a.FormerUser(subject)
	return latest
}

// FormerNamesAfter returns the first n reserved former names after the given subject.
func (a Access) FormerNamesAfter(after string, n int) []string {
	return a.subjectsIn(rangeNamePeriod, after, n, func(k, _ []byte) bool {
		subject, _ := cutName(k[1:])
		return a.RenamedTo(subject) != ""
	})
}

// NameReserved reports whether roles, a disabled state, valid secrets, mirrors or webhooks depend on the name of an account at a wall
// time. It is false before version 12.
func (a Access) NameReserved(subject string, at int64) bool {
	if a.Identities() != nil {
		return false
	}
	if a.IsDisabled(subject) || a.hasRolesOrAutomations(subject) {
		return true
	}
	found := false
	_ = a.EachSecret(subject, func(s SecretItem) bool { // the error is kept in rows.err
		found = found || (s.GetSource() != "" && !s.Ended(at))
		return !found
	})
	return found || slices.ContainsFunc(a.robotSecrets(), func(s SecretItem) bool {
		return !s.Ended(at) && (s.GetSuccessor() == subject || a.ActorNow(s.GetCreated()) == subject)
	})
}

// hasRolesOrAutomations reports whether roles, mirrors or webhooks depend on a name.
func (a Access) hasRolesOrAutomations(subject string) bool {
	creates := func(m *metav1.WebhookMaker) bool { return m.GetSubject() == subject && !m.GetGone() }
	found := a.rules.Names(subject) || slices.ContainsFunc(a.r.namesMentioning(rangeWebhook, subject), func(name string) bool {
		return creates(a.r.webhook(name).GetMaker())
	})
	return found || slices.ContainsFunc(a.r.namesMentioning(rangeMirror, subject), func(name string) bool {
		return creates(a.r.mirror(name).GetMaker())
	})
}

// robotSecrets returns the secrets of all robots, which sort before those of users.
func (a Access) robotSecrets() (secrets []SecretItem) {
	_ = a.EachSecret("", func(s SecretItem) bool { // the error is kept in rows.err
		isRobot := strings.HasPrefix(s.Subject, policy.KindRobot)
		if isRobot {
			secrets = append(secrets, s)
		}
		return isRobot
	})
	return secrets
}

// checkFormerName rejects an account that would take a name that is reserved for another user since a rename.
func (a Access) checkFormerName(subject string, account *metav1.Account) error {
	owner := a.RenamedTo(subject)
	if holder, _ := a.Holder(account); owner == "" || owner == holder { // the error is kept in rows.err
		return nil
	}
	return unauthenticated("the name %s is reserved, because another user had it before a rename: "+
		"ask an admin to remove it from the files that grant roles, and to free it with `pontoon user delete NAME --remove-roles`", subject)
}

// LoginOverdue reports whether an account, which may be nil, has awaited its user's login for too long at a wall time.
func LoginOverdue(account *metav1.Account, at int64) bool {
	return account != nil && account.GetId() == "" && at-account.GetChanged().GetWallTime() > AwaitLoginDays*24*hour
}

// checkAssignedName protects the roles and the account that an admin has assigned to a name before its user's login. old may be nil.
// A known OIDC user cannot get them by a rename, because users may be able to choose their names, and would keep the roles afterwards.
func (t accounts) checkAssignedName(subject string, old, next *metav1.Account) error {
	if !t.tracksNames() || next.GetSource() == policy.SourceLDAP {
		return nil
	}
	if LoginOverdue(old, t.tx.wall) {
		return unauthenticated("the name %s is reserved for a user who did not log in within %d days of a confirmation or move: "+
			"ask an admin to run `pontoon user confirm NAME` if you are that person, "+
			"or `pontoon user delete NAME --remove-roles` if you are not", subject, AwaitLoginDays)
	}
	access := t.tx.access()
	former, _ := access.Holder(next) // the error is kept in rows.err
	if former == "" || former == subject || access.RenamedTo(subject) == former {
		return nil
	}
	if old != nil || t.tx.rules.Names(subject) {
		return unauthenticated("you are known as %s, and your new name %s already has roles or a user: "+
			"ask an admin to run `pontoon user move NAME NEW-NAME --merge` if those are meant for you, "+
			"or `pontoon user delete NEW-NAME --remove-roles` if they are not", former, subject)
	}
	return nil
}

func (t accounts) confirmAccounts(c *metav1.ConfirmAccounts) (*metav1.Result, error) {
	if err := checkLength("accounts", len(c.GetAccounts())); err != nil {
		return nil, err
	}
	for _, note := range c.GetAccounts() {
		line := t.tx.access().LastRemovedLine(note.GetSubject())
		if policy.KindLogin+note.GetAccount().GetSource() == policy.Htpasswd && line != "" {
			t.confirmLine(note.GetSubject(), line)
		} else if err := t.confirmAccount(note); err != nil {
			return nil, err
		}
		t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_CONFIRM_ACCOUNT, Subject: note.GetSubject()})
	}
	return nil, nil
}

// confirmAccount keeps the account's creation stamp, to which tokens, sessions, mirrors and webhooks refer.
func (t accounts) confirmAccount(c *metav1.NoteAccount) error {
	subject, given, row := c.GetSubject(), c.GetAccount(), &metav1.Account{}
	if !t.tx.read(nameKey(nil, rangeAccount, subject), row) || row.GetSource() != given.GetSource() {
		return unknown(metav1.Noun_NOUN_SECRET, "%s: has no account of %s", clip(subject), clip(given.GetSource()))
	}
	if err := checkAccountUnchanged(subject, row, c.GetSeen()); err != nil {
		return err
	}
	t.tx.del(addName(externalIDKey(row), subject))
	if err := t.claimID(subject, given); err != nil {
		return err
	}
	row.Id, row.Groups, row.Changed = given.GetId(), given.GetGroups(), t.tx.stamp()
	row.Absent, row.Expired = false, false
	t.tx.put(nameKey(nil, rangeAccount, subject), row)
	return nil
}

// claimID validates an account that an admin assigns to a name, and records its ID. Only an issuer's account may lack the ID,
// because an issuer cannot be asked for it.
func (t accounts) claimID(subject string, given *metav1.Account) error {
	if given.GetId() == "" && given.GetSource() != policy.SourceLDAP {
		return CheckAccount(subject, &metav1.Account{Source: given.GetSource(), Id: "unknown", Groups: given.GetGroups()})
	}
	if err := CheckAccount(subject, given); err != nil {
		return err
	}
	if holder, _ := t.tx.access().Holder(given); holder != "" { // the error is kept in rows.err
		return conflict(metav1.Noun_NOUN_SECRET, "%s: the same person is already known as %s", subject, holder)
	}
	t.tx.putEmpty(addName(externalIDKey(given), subject))
	return nil
}
