package meta

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeUser           byte = 0xb5 // name subject -> User
	rangePasswordLink   byte = 0xb6 // name subject -> PasswordLink
	rangePasswordScheme byte = 0xb7 // name scheme, name subject -> nothing: finds the schemes that are in use
)

// userFeature declares the commands, key ranges and events of local users.
var userFeature = feature{
	commands: []commandSpec{
		command(version11, mayCreateUser, withChange(localUsers.create)),
		command(version11, mayImportUsers, withChange(localUsers.importAll)),
		command(version11, mayUpdateUser, withChange(localUsers.update)),
		command(version11, mayDeleteUser, withChange(localUsers.delete)),
		command(version11, nodesOnly, withChange(localUsers.redeemLink)),
		command(version11, nodesOnly, withChange(localUsers.changeCredentials)),
		command(version11, nodesOnly, withChange(localUsers.useCode)),
		command(version11, nodesOnly, withChange(localUsers.reseal)),
	},
	ranges: []keyRange{
		{rangeUser, "user", restoreNewest},
		{rangePasswordLink, "password link", restoreDrop}, // a restore must not revive a link that was used
		{rangePasswordScheme, "password scheme", restoreNewest},
	},
	actions: actionNames{
		metav1.Action_ACTION_CREATE_USER:          "user.create",
		metav1.Action_ACTION_IMPORT_USER:          "user.import",
		metav1.Action_ACTION_UPDATE_USER:          "user.update",
		metav1.Action_ACTION_DELETE_USER:          "user.delete",
		metav1.Action_ACTION_RESET_PASSWORD:       "user.reset",
		metav1.Action_ACTION_SET_PASSWORD:         "user.password",
		metav1.Action_ACTION_ENROLL_TOTP:          "totp.enroll",
		metav1.Action_ACTION_REMOVE_TOTP:          "totp.remove",
		metav1.Action_ACTION_USE_RECOVERY_CODE:    "totp.recover",
		metav1.Action_ACTION_RENEW_RECOVERY_CODES: "totp.renew",
	},
}

// A local user has no source and no Account, like a user of the htpasswd file. An import therefore changes neither the
// rules that match a user, nor the user's personal tokens, mirrors and webhooks.

var errPasswordByAdmin = &policy.DeniedError{
	Message: "only the admin socket of a node can set another user's password: create a link instead",
}

func mayCreateUser(t accounts, c *metav1.CreateUser) error {
	if err := adminOfAll(t, c); err != nil || c.GetPassword() == nil {
		return err
	}
	return errPasswordByAdmin
}

// mayUpdateUser denies admins a reset of their own credentials, for which a stolen token or session would be enough.
func mayUpdateUser(t accounts, c *metav1.UpdateUser) error {
	resets := c.GetLink() != nil || c.GetRemoveTotp()
	switch err := adminOfAll(t, c); {
	case err != nil:
		return err
	case c.GetPassword() != nil:
		return errPasswordByAdmin
	case resets && c.GetSubject() == t.tx.rights.Subject():
		return &policy.DeniedError{Message: "you cannot reset your own password or second factor: " +
			"change it with your current password, ask another admin, or use the admin socket of a node"}
	}
	return nil
}

// mayImportUsers requires the password of an admin who is among the new users, because the import replaces that password.
func mayImportUsers(t accounts, c *metav1.ImportUsers) error {
	self := t.tx.rights.Subject()
	isListed := slices.ContainsFunc(c.GetUsers(), func(u *metav1.ImportedUser) bool { return u.GetSubject() == self })
	importsSelf := isListed && t.tx.user(self) == nil && t.tx.account(self) == nil
	byPassword := t.isInteractiveLogin(self) && t.tx.env.GetActor().GetSession() == ""
	if err := adminOfAll(t, c); err != nil || !importsSelf || byPassword {
		return err
	}
	return &policy.DeniedError{
		Message: "a token or console session cannot import its own user: run the import with your password, or on a node",
	}
}

func mayDeleteUser(t accounts, c *metav1.DeleteUser) error {
	if err := adminOfAll(t, c); err != nil || c.GetSubject() != t.tx.rights.Subject() {
		return err
	}
	return &policy.DeniedError{Message: "you cannot delete your own user: ask another admin, or use the admin socket of a node"}
}

// localUsers implements the commands for local users.
type localUsers struct{ tx *change }

// load returns a modifiable copy of a user's row, or KIND_UNKNOWN.
func (t localUsers) load(subject string) (*metav1.User, error) {
	row := &metav1.User{}
	if !t.tx.read(nameKey(nil, rangeUser, subject), row) || row.GetDeleted() {
		return nil, unknown(metav1.Noun_NOUN_SECRET, "%s: is not a local user", clip(subject))
	}
	return row, nil
}

// save stores a user's row, and updates the index of schemes.
func (t localUsers) save(subject string, row *metav1.User) {
	before, after := t.tx.user(subject).GetPassword().GetScheme(), row.GetPassword().GetScheme()
	if before != after && before != "" {
		t.tx.del(addName(nameKey(nil, rangePasswordScheme, before), subject))
	}
	if before != after && after != "" {
		t.tx.putEmpty(addName(nameKey(nil, rangePasswordScheme, after), subject))
	}
	t.tx.put(nameKey(nil, rangeUser, subject), row)
}

func (t localUsers) event(action metav1.Action, subject string) {
	t.tx.event(&metav1.Event{Action: action, Subject: subject})
}

func checkUserSubject(subject string) error {
	if !strings.HasPrefix(subject, policy.KindUser) {
		return invalidField(metav1.Noun_NOUN_SECRET, "subject", "got %.80q, expected user:NAME", subject)
	}
	if err := policy.CheckSubject(subject); err != nil {
		return invalid(metav1.Noun_NOUN_SECRET, "%w", err)
	}
	return nil
}

// CheckUserProfile validates the details of a local user. Both may be empty.
func CheckUserProfile(fullName, email string) error {
	if policy.CheckDescription(fullName) != nil {
		return invalidField(metav1.Noun_NOUN_SECRET, "full_name", "expected one line of at most 255 bytes")
	}
	mailbox, domain, _ := strings.Cut(email, "@")
	isAddress := mailbox != "" && domain != "" && !strings.ContainsAny(email, " <>") && policy.CheckDescription(email) == nil
	if email != "" && !isAddress {
		return invalidField(metav1.Noun_NOUN_SECRET, "email", "got %.80q, expected NAME@DOMAIN of at most 255 bytes", email)
	}
	return nil
}

// checkNameFree rejects a name that belongs to a user of any source.
func (t localUsers) checkNameFree(subject string) error {
	switch account := t.tx.account(subject); {
	case t.tx.access().User(subject) != nil:
		return conflict(metav1.Noun_NOUN_SECRET, "%s: already exists", subject)
	case account != nil:
		return conflict(metav1.Noun_NOUN_SECRET, "%s: belongs to a user from %s: choose another name, or delete that user first",
			subject, account.GetSource())
	case t.tx.access().RenamedTo(subject) != "":
		return conflict(metav1.Noun_NOUN_SECRET, "%s: is reserved, because another user had this name before a rename: "+
			"choose another name, or free it with `pontoon user delete NAME --remove-roles`", subject)
	case slices.ContainsFunc(accounts(t).secretsOf(subject), SecretItem.Password):
		return conflict(metav1.Noun_NOUN_SECRET, "%s: has logged in with the htpasswd file of a node: import that file, "+
			"or disable and enable the user to end those logins", subject)
	}
	return nil
}

// clearNames ends what users who were removed from an htpasswd file may have left behind. Roles stay, because admins grant them in
// advance.
func (t localUsers) clearNames(subjects ...string) {
	for _, subject := range subjects {
		for _, s := range accounts(t).secretsOf(subject) {
			accounts(t).dropSecret(s)
		}
	}
	accounts(t).stopAutomationsOf(subjects...)
}

func (t localUsers) create(c *metav1.CreateUser) (*metav1.Result, error) {
	subject := c.GetSubject()
	if err := cmp.Or(checkUserSubject(subject), CheckUserProfile(c.GetFullName(), c.GetEmail())); err != nil {
		return nil, err
	}
	if err := cmp.Or(t.checkNameFree(subject), accounts(t).checkEnabled(subject)); err != nil {
		return nil, err
	}
	t.clearNames(subject)
	row := &metav1.User{
		FullName: c.GetFullName(), Email: c.GetEmail(), Created: t.tx.stamp(), Generation: t.tx.user(subject).GetGeneration(),
	}
	if err := t.reset(subject, row, c.GetLink(), c.GetPassword()); err != nil {
		return nil, err
	}
	t.save(subject, row)
	t.event(metav1.Action_ACTION_CREATE_USER, subject)
	return nil, nil
}

func (t localUsers) importAll(c *metav1.ImportUsers) (*metav1.Result, error) {
	if err := checkLength("users", len(c.GetUsers())); err != nil {
		return nil, err
	}
	var created int64
	for _, u := range c.GetUsers() {
		subject := u.GetSubject()
		if err := checkUserSubject(subject); err != nil {
			return nil, err
		}
		if t.tx.user(subject) != nil || t.tx.account(subject) != nil {
			continue
		}
		row := &metav1.User{Created: t.tx.stamp(), Imported: true}
		if err := t.setPassword(subject, row, u.GetPassword(), ""); err != nil {
			return nil, err
		}
		if line := t.tx.access().UnsetLine(subject); line != "" { // only since version 12, where the proposer compares the line
			accounts(t).resumeLine(subject, line)
		}
		t.save(subject, row)
		t.event(metav1.Action_ACTION_IMPORT_USER, subject)
		created++
	}
	return countResult(created, false), nil
}

func (t localUsers) update(c *metav1.UpdateUser) (*metav1.Result, error) {
	subject := c.GetSubject()
	row, err := t.load(subject)
	if err := cmp.Or(err, CheckUserProfile(c.GetFullName(), c.GetEmail())); err != nil {
		return nil, err
	}
	fullName, email := *cmp.Or(c.FullName, &row.FullName), *cmp.Or(c.Email, &row.Email)
	if fullName != row.GetFullName() || email != row.GetEmail() {
		row.FullName, row.Email = fullName, email
		t.event(metav1.Action_ACTION_UPDATE_USER, subject)
	}
	if c.GetLink() != nil || c.GetPassword() != nil {
		if err := t.reset(subject, row, c.GetLink(), c.GetPassword()); err != nil {
			return nil, err
		}
		t.event(metav1.Action_ACTION_RESET_PASSWORD, subject)
	}
	if c.GetRemoveTotp() {
		t.removeTOTP(subject, row, "")
	}
	t.save(subject, row)
	return nil, nil
}

func (t localUsers) delete(c *metav1.DeleteUser) (*metav1.Result, error) {
	subject := c.GetSubject()
	if _, err := t.load(subject); err != nil {
		return nil, err
	}
	accounts(t).purgeSubject(subject)
	t.markDeleted(subject)
	t.event(metav1.Action_ACTION_DELETE_USER, subject)
	return nil, nil
}

// markDeleted ends the logins of a local or htpasswd user, and leaves only the row that keeps the name's htpasswd lines ignored.
func (t localUsers) markDeleted(subject string) {
	row := &metav1.User{Deleted: true, Generation: t.tx.user(subject).GetGeneration()}
	t.endLogins(subject, row, "")
	t.dropLink(subject)
	t.save(subject, row)
}

// noteUse records a login with a local user's password. It does nothing for other subjects.
func (t localUsers) noteUse(subject string) {
	if row, err := t.load(subject); err == nil {
		row.LastUsed = t.tx.wall
		t.save(subject, row)
	}
}
