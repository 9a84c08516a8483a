package meta

import (
	"cmp"
	"crypto/sha256"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeAccount       byte = 0x38 // name subject -> Account
	rangeJob           byte = 0x39 // name subject, name id -> Secret
	rangeTokenExchange byte = 0x3a // u64 expiry, SHA-256 of ID token -> Trade
	rangeExternalID    byte = 0x3b // name source, SHA-256 of id, name subject -> nothing; a source with a space holds other rows
	rangeFailedBinds   byte = 0x3c // SHA-256 of an LDAP entry's id -> FailedBinds
)

// accountFeature declares the commands, key ranges and events of accounts of external identity providers.
var accountFeature = feature{
	commands: []commandSpec{
		command(version7, nodesOnly, withChange(accounts.noteAccount)),
		command(version7, adminOfAll, withChange(accounts.forgetAccount)),
		command(version7, nodesOnly, withChange(accounts.tradeToken)),
		command(version10, nodesOnly, withChange(accounts.swapFailedBinds)),
	},
	ranges: []keyRange{
		{rangeAccount, "range 0x38", restoreNewest},
		{rangeJob, "range 0x39", restoreNewest},
		{rangeTokenExchange, "range 0x3a", restoreNewest},
		{rangeExternalID, "range 0x3b", restoreNewest},
		{rangeFailedBinds, "range 0x3c", restoreDrop}, // the counts are short-lived
	},
	actions: actionNames{
		metav1.Action_ACTION_CHANGE_ACCOUNT:  "account.change",
		metav1.Action_ACTION_SUSPEND_ACCOUNT: "account.suspend",
		metav1.Action_ACTION_FORGET_ACCOUNT:  "account.forget",
	},
}

const (
	// maxGroups limits the groups of an account, because each of its requests reads them. Active Directory does not let a
	// user with more than 1,015 groups log in.
	maxGroups = 2000
	// maxAccountID limits an account's external ID, in bytes.
	maxAccountID = 1024
	// DNPrefix starts the ID of an LDAP entry that has only its DN as an ID. A later entry can have the same DN.
	DNPrefix = "dn:"
)

// Elsewhere returns KIND_UNSUPPORTED until the cluster version supports external identity providers.
func (a Access) Elsewhere() error { return needsVersion(version7, a.system) }

// Account returns the account of a user from an external identity provider, or nil if there is none. A store error is
// reported by the View's next call that returns an error.
func (a Access) Account(subject string) *metav1.Account { return a.r.account(subject) }

func (r *rows) account(subject string) *metav1.Account {
	return lookup[metav1.Account](r, nameKey(r.key[:0], rangeAccount, subject))
}

// Accounts returns the sorted subjects that have an account.
func (a Access) Accounts() []string { return a.AccountsAfter("", math.MaxInt) }

// checkExternalLogin rejects a login whose ID token mapping or account is no longer valid. It sets id.Groups to the
// account's current groups.
func (a Access) checkExternalLogin(id *policy.Identity) error {
	if id.Trust != "" && a.rules.Trust(id.Subject, id.Trust) == nil {
		return unauthenticated("the mapping of this ID token to %s has changed or was removed", id.Subject)
	}
	if id.Source == "" || id.Unrecorded {
		return nil
	}
	row := a.Account(id.Subject)
	isCurrent := id.Secret != "" || id.Issued == LoginGeneration(row)
	switch {
	case row.GetSource() != id.Source, !isCurrent && id.Issued != row.GetCreated().GetIndex():
		return unauthenticated("the account of %s that this token was issued for no longer exists", id.Subject)
	case !isCurrent && id.Method != "": // the creator of a mirror or webhook has no method, and outlasts the logins
		return credentialsChanged(id.Subject)
	case row.GetAbsent():
		return unauthenticated("%s is no longer in the directory", id.Subject)
	default:
		id.Groups = row.GetGroups()
		return nil
	}
}

// LoginGeneration returns the Identity.Issued of the valid logins of an account, which may be nil.
func LoginGeneration(a *metav1.Account) uint64 {
	return max(a.GetCreated().GetIndex(), a.GetGeneration())
}

// endExternalLogins invalidates the registry tokens and cached passwords of an account. It does nothing for other subjects.
func (t accounts) endExternalLogins(subject string) {
	if row := t.tx.account(subject); row != nil && t.tracksNames() {
		row.Generation = max(LoginGeneration(row)+1, t.tx.index)
		t.tx.put(nameKey(nil, rangeAccount, subject), row)
	}
}

// CheckAccount validates the account of a user. The error is KIND_INVALID.
func CheckAccount(subject string, a *metav1.Account) error {
	err := cmp.Or(policy.CheckSubject(subject), policy.CheckSource(a.GetSource()))
	switch n := len(a.GetGroups()); {
	case err != nil:
		return invalid(metav1.Noun_NOUN_SECRET, "account: %v", err)
	case !strings.HasPrefix(subject, policy.KindUser), policy.KindLogin+a.GetSource() == policy.Htpasswd,
		a.GetId() == "", len(a.GetId()) > maxAccountID, !utf8.ValidString(a.GetId()):
		return invalid(metav1.Noun_NOUN_SECRET,
			"account: expected a user of an external identity provider, with an id of 1 to %d bytes of text", maxAccountID)
	case n > maxGroups:
		return invalid(metav1.Noun_NOUN_SECRET,
			"%s is in %d groups, at most %d are accepted: configure %s to send fewer groups", subject, n, maxGroups, a.GetSource())
	}
	return nil
}

// SameAccount reports whether two accounts are equal, ignoring their timestamps.
func SameAccount(a, b *metav1.Account) bool {
	return a.GetSource() == b.GetSource() && a.GetId() == b.GetId() && a.GetPlaceholder() == b.GetPlaceholder() &&
		a.GetAbsent() == b.GetAbsent() && slices.Equal(a.GetGroups(), b.GetGroups())
}

func checkAccountUnchanged(subject string, row *metav1.Account, seen uint64) error {
	if seen == 0 || seen == row.GetChanged().GetIndex() {
		return nil
	}
	return conflict(metav1.Noun_NOUN_SECRET, "%s: changed concurrently", subject)
}

// noteAccount creates or updates an account.
func (t accounts) noteAccount(c *metav1.NoteAccount) (*metav1.Result, error) {
	subject, given := c.GetSubject(), c.GetAccount()
	if err := CheckAccount(subject, given); err != nil {
		return nil, err
	}
	if t.tx.access().User(subject) != nil {
		return nil, unauthenticated("the name %s belongs to a local user, so %s cannot use it", subject, given.GetSource())
	}
	old := t.tx.account(subject)
	if err := checkAccountUnchanged(subject, old, c.GetSeen()); err != nil || SameAccount(old, given) {
		return nil, err
	}
	row := &metav1.Account{
		Source:  given.GetSource(),
		Id:      given.GetId(),
		Groups:  given.GetGroups(),
		Absent:  given.GetAbsent(),
		Created: t.tx.stamp(),
		Changed: t.tx.stamp(),
	}
	if IsSameUser(old, row) {
		row.Created, row.LastUsed, row.Generation = old.GetCreated(), old.GetLastUsed(), old.GetGeneration()
	} else if err := t.takeName(subject, old, row); err != nil {
		return nil, err
	}
	if err := t.checkAssignedName(subject, old, row); err != nil {
		return nil, err
	}
	if err := t.rename(subject, row); err != nil {
		return nil, err
	}
	t.tx.put(nameKey(nil, rangeAccount, subject), row)
	isLost := func(group string) bool { return !slices.Contains(row.GetGroups(), group) }
	if t.tx.env.GetActor().GetMethod() == "socket" && slices.ContainsFunc(old.GetGroups(), isLost) {
		t.tx.revokesAccess = true // An older state repeats logins and rechecks, but not an import.
	}
	action := metav1.Action_ACTION_CHANGE_ACCOUNT
	if row.GetAbsent() {
		action = metav1.Action_ACTION_SUSPEND_ACCOUNT
	}
	t.tx.event(&metav1.Event{Action: action, Subject: subject})
	return nil, nil
}

// IsSameUser reports whether a source's data describes the user of a stored account, which may be nil.
func IsSameUser(old, next *metav1.Account) bool {
	if old.GetSource() != next.GetSource() {
		return false
	}
	mayBeReused := old.GetExpired() && strings.HasPrefix(old.GetId(), DNPrefix)
	return old.GetId() == "" || (old.GetId() == next.GetId() && !mayBeReused)
}

// takeName frees a name for another user than that of old, which may be nil. An LDAP directory may reassign a name on which nothing
// depends, because its admins choose the names. An OIDC issuer may not, because users may be able to choose their own.
func (t accounts) takeName(subject string, old, next *metav1.Account) error {
	withinLDAP := old.GetSource() == policy.SourceLDAP && next.GetSource() == policy.SourceLDAP
	switch moved := t.tx.access().MovedTo(next); {
	case moved != "":
		return unauthenticated("this login by %s has ended, because an admin has moved its user to %s: "+
			"use that user's login, or ask an admin to run `pontoon user move`", next.GetSource(), moved)
	case old == nil && t.tx.access().hasHtpasswdRoles(subject):
		return unauthenticated("the name %s belongs to another user, from the htpasswd file: ask an admin to run "+
			"`pontoon user move NAME --source %s` if you are the same person, or `pontoon user delete NAME --remove-roles` if you are not",
			subject, next.GetSource())
	case old == nil:
		return t.tx.access().checkFormerName(subject, next)
	case withinLDAP && !t.tx.access().NameReserved(subject, t.tx.wall):
		t.deleteAccount(subject)
		return nil
	case issuerMoved(old, next) && !withinLDAP:
		former, _, _ := strings.Cut(old.GetId(), "#")
		return unauthenticated("the name %s came from the issuer %s: "+
			"if that is the same provider, an admin can add it to people.formerissuers of %s; "+
			"otherwise `pontoon user delete %[1]s` frees the name", subject, former, old.GetSource())
	case t.tracksNames() && old.GetSource() == next.GetSource():
		return unauthenticated("the name %s belongs to another user, from %s: ask an admin to run `pontoon user confirm NAME` "+
			"if you are the same person, or `pontoon user delete NAME --remove-roles` if you are not", subject, old.GetSource())
	case t.tracksNames():
		return unauthenticated("the name %s belongs to another user, from %s: ask an admin to run `pontoon user move NAME --source %s` "+
			"if you are the same person, or `pontoon user delete NAME --remove-roles` if you are not",
			subject, old.GetSource(), next.GetSource())
	}
	return unauthenticated("the name %s belongs to another user, from %s: an admin can free it with `pontoon user delete %[1]s`",
		subject, old.GetSource())
}

func externalIDKey(a *metav1.Account) []byte {
	sum := sha256.Sum256([]byte(a.GetId()))
	return append(nameKey(nil, rangeExternalID, a.GetSource()), sum[:]...)
}

// Holder returns the subject whose account has the same source and ID, or "" if there is none.
func (a Access) Holder(account *metav1.Account) (subject string, _ error) {
	key := externalIDKey(account)
	a.r.scan(key, nil, func(k, _ []byte) bool { subject, _ = cutName(k[len(key):]); return false })
	return subject, a.r.err
}

// issuerMoved reports whether two accounts differ only in their issuer URL, which is the part of the ID before the first
// #.
func issuerMoved(old, next *metav1.Account) bool {
	_, oldID, _ := strings.Cut(old.GetId(), "#")
	_, nextID, found := strings.Cut(next.GetId(), "#")
	return old.GetSource() == next.GetSource() && found && oldID == nextID
}

// rename makes subject the only name of an external user. It deletes an account under a former name, with its tokens. Since
// version 12, the user keeps all roles and objects. It fails if the former name is disabled, so that a user cannot escape that by
// changing names.
func (t accounts) rename(subject string, row *metav1.Account) error {
	if former, _ := t.tx.access().Holder(row); former != "" && former != subject { // the error is kept in rows.err
		if t.tx.access().IsDisabled(former) {
			return unauthenticated("%s is disabled, and %s is the same person", former, subject)
		}
		credentials(t).followRename(former, subject)
		move := movedUser{from: former, to: subject, before: t.tx.account(former), after: row}
		t.dropAccount(former)
		if t.tracksNames() {
			t.moveReferences(move)
		}
	}
	t.tx.putEmpty(addName(externalIDKey(row), subject))
	return nil
}

// IsDisabled reports whether a subject is disabled.
func (a Access) IsDisabled(subject string) bool {
	return lookup[metav1.Disabled](a.r, nameKey(a.r.key[:0], rangeDisabled, subject)) != nil
}

func (t accounts) forgetAccount(c *metav1.ForgetAccount) (*metav1.Result, error) {
	row := t.tx.account(c.GetSubject())
	if row == nil {
		return nil, unknown(metav1.Noun_NOUN_SECRET, "%s: has not logged in by LDAP or OIDC", clip(c.GetSubject()))
	}
	if err := checkAccountUnchanged(c.GetSubject(), row, c.GetSeen()); err != nil {
		return nil, err
	}
	if c.GetSeen() != 0 && t.tracksNames() {
		t.expireAccount(c.GetSubject(), row)
	} else {
		t.deleteAccount(c.GetSubject())
	}
	return nil, nil
}

// expireAccount deletes the tokens of a user who has left the directory. The account stays while it reserves the name.
func (t accounts) expireAccount(subject string, row *metav1.Account) {
	t.dropExternalSecrets(subject)
	if !t.tx.access().NameReserved(subject, t.tx.wall) {
		t.deleteAccount(subject)
		return
	}
	row.Expired = true
	t.tx.put(nameKey(nil, rangeAccount, subject), row)
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_CHANGE_ACCOUNT, Subject: subject})
}

// dropExternalSecrets deletes the secrets of an account. An htpasswd user of the same name keeps their secrets.
func (t accounts) dropExternalSecrets(subject string) {
	for _, s := range t.secretsOf(subject) {
		if s.GetSource() != "" {
			t.tx.del(secretKey(nil, subject, s.ID))
		}
	}
}

// deleteAccount is dropAccount for a user who does not continue under another name or source.
func (t accounts) deleteAccount(subject string) {
	t.dropAccount(subject)
	t.endPeriod(subject, &metav1.NamePeriod{NextSubject: subject, AccountDeleted: true})
}

// dropAccount deletes an account and its secrets. A disabled name stays disabled.
func (t accounts) dropAccount(subject string) {
	t.dropExternalSecrets(subject)
	t.tx.del(addName(externalIDKey(t.tx.account(subject)), subject))
	t.tx.del(nameKey(nil, rangeAccount, subject))
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_FORGET_ACCOUNT, Subject: subject})
}
