package meta

import (
	"cmp"
	"crypto/sha256"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeAccount     byte = 0x38 // name subject -> Account
	rangeJob         byte = 0x39 // name subject, name id -> Secret
	rangeTrade       byte = 0x3a // u64 expiry, SHA-256 of ID token -> Trade
	rangePerson      byte = 0x3b // name source, SHA-256 of id, name subject -> nothing: the name that an account has
	rangeFailedBinds byte = 0x3c // SHA-256 of a directory entry's id -> FailedBinds
)

// accountFeature declares the commands, key ranges and events of accounts of external identity providers.
var accountFeature = feature{
	commands: []commandSpec{
		command(versionOfElsewhere, nodesOnly, withChange(accounts.noteAccount)),
		command(versionOfElsewhere, adminOfAll, withChange(accounts.forgetAccount)),
		command(versionOfElsewhere, nodesOnly, withChange(accounts.tradeToken)),
		command(versionOfSafeguards, nodesOnly, withChange(accounts.swapFailedBinds)),
	},
	ranges: []keyRange{
		{rangeAccount, "range 0x38", restoreNewest},
		{rangeJob, "range 0x39", restoreNewest},
		{rangeTrade, "range 0x3a", restoreNewest},
		{rangePerson, "range 0x3b", restoreNewest},
		{rangeFailedBinds, "range 0x3c", restoreDrop}, // the counts are short-lived
	},
	actions: actionNames{
		metav1.Action_ACTION_CHANGE_ACCOUNT:  "account.change",
		metav1.Action_ACTION_SUSPEND_ACCOUNT: "account.suspend",
		metav1.Action_ACTION_FORGET_ACCOUNT:  "account.forget",
	},
}

const (
	// maxGroups bounds the groups of an account, which each of its requests reads. Active Directory lets nobody log in with
	// more than 1,015.
	maxGroups = 2000
	// maxAccountID is in bytes.
	maxAccountID = 1024
)

// Elsewhere refuses as KIND_UNSUPPORTED while some node may not know of people and machines who are known elsewhere.
func (a Access) Elsewhere() error { return needsVersion(versionOfElsewhere, a.system) }

// Account looks up a user who is known elsewhere; nil if they are not. A failure of the store fails the View's next answer.
func (a Access) Account(subject string) *metav1.Account { return a.r.account(subject) }

func (r *rows) account(subject string) *metav1.Account {
	return lookup[metav1.Account](r, nameKey(r.key[:0], rangeAccount, subject))
}

// Accounts are the subjects that have one, sorted.
func (a Access) Accounts() (subjects []string) {
	a.r.scan(oneRow(nil, rangeAccount), nil, func(k, _ []byte) bool {
		subject, _ := cutName(k[1:])
		subjects = append(subjects, subject)
		return true
	})
	return subjects
}

// vouch refuses a login whose mapping or account has ended, and gives it the groups that its account has now.
func (a Access) vouch(id *policy.Identity) error {
	if id.Trust != "" && a.rules.Trust(id.Subject, id.Trust) == nil {
		return loginEnded("the mapping of this ID token to %s has changed or was removed", id.Subject)
	}
	if id.Source == "" {
		return nil
	}
	switch row := a.Account(id.Subject); {
	case row.GetSource() != id.Source, id.Secret == "" && id.Issued != row.GetCreated().GetIndex():
		return loginEnded("the account of %s that this token was issued for no longer exists", id.Subject)
	case row.GetAbsent():
		return loginEnded("%s is no longer in the directory", id.Subject)
	default:
		id.Groups = row.GetGroups()
		return nil
	}
}

// CheckAccount refuses, as KIND_INVALID, what cannot be noted of a user.
func CheckAccount(subject string, a *metav1.Account) error {
	err := cmp.Or(policy.CheckSubject(subject), policy.CheckSource(a.GetSource()))
	switch n := len(a.GetGroups()); {
	case err != nil:
		return invalid(metav1.Noun_NOUN_SECRET, "account: %v", err)
	case !strings.HasPrefix(subject, policy.KindUser), policy.KindLogin+a.GetSource() == policy.Htpasswd,
		a.GetId() == "", len(a.GetId()) > maxAccountID, !utf8.ValidString(a.GetId()):
		return invalid(metav1.Noun_NOUN_SECRET, "account: expected a user of an external identity provider, with an id of 1 to %d bytes of text", maxAccountID)
	case n > maxGroups:
		return invalid(metav1.Noun_NOUN_SECRET, "%s is in %d groups, at most %d are accepted: configure %s to send fewer groups", subject, n, maxGroups, a.GetSource())
	}
	return nil
}

// SameAccount says whether two say the same of a user, whenever they were noted.
func SameAccount(a, b *metav1.Account) bool {
	return a.GetSource() == b.GetSource() && a.GetId() == b.GetId() && a.GetAbsent() == b.GetAbsent() && slices.Equal(a.GetGroups(), b.GetGroups())
}

func unchanged(subject string, row *metav1.Account, seen uint64) error {
	if seen == 0 || seen == row.GetChanged().GetIndex() {
		return nil
	}
	return conflict(metav1.Noun_NOUN_SECRET, "%s: changed concurrently", subject)
}

// noteAccount lets a directory give a name to another entry, since its admins choose names. At an issuer, people may choose theirs.
func (t accounts) noteAccount(c *metav1.NoteAccount) (*metav1.Result, error) {
	subject, given := c.GetSubject(), c.GetAccount()
	if err := CheckAccount(subject, given); err != nil {
		return nil, err
	}
	was := t.account(subject)
	if err := unchanged(subject, was, c.GetSeen()); err != nil || SameAccount(was, given) {
		return nil, err
	}
	row := &metav1.Account{
		Source: given.GetSource(), Id: given.GetId(), Groups: given.GetGroups(), Absent: given.GetAbsent(), Created: t.stamp(), Changed: t.stamp(),
	}
	switch {
	case was == nil:
	case was.GetSource() == row.GetSource() && was.GetId() == row.GetId():
		row.Created, row.LastUsed = was.GetCreated(), was.GetLastUsed()
	case was.GetSource() == policy.SourceLDAP && row.GetSource() == policy.SourceLDAP:
		t.dropAccount(subject)
	case issuerMoved(was, row):
		former, _, _ := strings.Cut(was.GetId(), "#")
		return nil, loginEnded("the name %s came from the issuer %s: if that is the same provider, an admin can add it to people.formerissuers of %s; "+
			"otherwise `pontoon user delete %[1]s` frees the name", subject, former, was.GetSource())
	default:
		return nil, loginEnded("the name %s belongs to another user, from %s: an admin can free it with `pontoon user delete %[1]s`", subject, was.GetSource())
	}
	if err := t.rename(subject, row); err != nil {
		return nil, err
	}
	t.put(nameKey(nil, rangeAccount, subject), row)
	action := metav1.Action_ACTION_CHANGE_ACCOUNT
	if row.GetAbsent() {
		action = metav1.Action_ACTION_SUSPEND_ACCOUNT
	}
	t.event(&metav1.Event{Action: action, Subject: subject})
	return nil, nil
}

func personKey(a *metav1.Account) []byte {
	sum := sha256.Sum256([]byte(a.GetId()))
	return append(nameKey(nil, rangePerson, a.GetSource()), sum[:]...)
}

// Holder answers the subject whose account has this source and id; empty if there is none.
func (a Access) Holder(account *metav1.Account) (subject string, _ error) {
	key := personKey(account)
	a.r.scan(key, nil, func(k, _ []byte) bool { subject, _ = cutName(k[len(key):]); return false })
	return subject, a.r.err
}

// issuerMoved says whether two accounts differ only in the URL of their issuer, which stands in an id before the first #.
func issuerMoved(was, is *metav1.Account) bool {
	_, before, _ := strings.Cut(was.GetId(), "#")
	_, now, found := strings.Cut(is.GetId(), "#")
	return was.GetSource() == is.GetSource() && found && before == now
}

// rename gives a person this name alone. The tokens of a former one end, and nobody gets round being disabled by taking another.
func (t accounts) rename(subject string, row *metav1.Account) error {
	if former, _ := t.access().Holder(row); former != "" && former != subject { // its error sticks
		if t.access().IsDisabled(former) {
			return loginEnded("%s is disabled, and %s is the same person", former, subject)
		}
		t.dropAccount(former)
	}
	t.mark(addName(personKey(row), subject))
	return nil
}

// IsDisabled says whether somebody has disabled a subject.
func (a Access) IsDisabled(subject string) bool {
	return lookup[metav1.Disabled](a.r, nameKey(a.r.key[:0], rangeDisabled, subject)) != nil
}

func (t accounts) forgetAccount(c *metav1.ForgetAccount) (*metav1.Result, error) {
	row := t.account(c.GetSubject())
	if row == nil {
		return nil, unknown(metav1.Noun_NOUN_SECRET, "%s: has not logged in by LDAP or OIDC", clip(c.GetSubject()))
	}
	if err := unchanged(c.GetSubject(), row, c.GetSeen()); err != nil {
		return nil, err
	}
	t.dropAccount(c.GetSubject())
	return nil, nil
}

// dropAccount leaves a name disabled that is, and the secrets of a namesake in the htpasswd file.
func (t accounts) dropAccount(subject string) {
	for _, s := range t.secretsOf(subject) {
		if s.GetSource() != "" {
			t.del(secretKey(nil, subject, s.ID))
		}
	}
	t.del(addName(personKey(t.account(subject)), subject))
	t.del(nameKey(nil, rangeAccount, subject))
	t.event(&metav1.Event{Action: metav1.Action_ACTION_FORGET_ACCOUNT, Subject: subject})
}
