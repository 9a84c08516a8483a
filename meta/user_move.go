package meta

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// mayMoveUsers denies admins a move of their own user, which would replace their login on the strength of a token or session.
func mayMoveUsers(t accounts, c *metav1.MoveUsers) error {
	isSelf := func(m *metav1.UserMove) bool { return m.GetSubject() == t.tx.rights.Subject() }
	if err := adminOfAll(t, c); err != nil || !slices.ContainsFunc(c.GetMoves(), isSelf) {
		return err
	}
	return &policy.DeniedError{Message: "you cannot move your own user: ask another admin, or use the admin socket of a node"}
}

func (t accounts) moveUsers(c *metav1.MoveUsers) (*metav1.Result, error) {
	if err := cmp.Or(checkLength("moves", len(c.GetMoves())), CheckMoveNames(c.GetMoves())); err != nil {
		return nil, err
	}
	var moved []movedUser
	var newLocalNames []string
	for _, m := range c.GetMoves() {
		user := movedUser{from: m.GetSubject(), to: m.GetNewSubject(), before: t.tx.account(m.GetSubject())}
		if err := t.checkMove(m); err != nil {
			return nil, err
		}
		if err := t.moveLogin(m); err != nil {
			return nil, err
		}
		user.after = t.tx.account(user.to)
		moved = append(moved, user)
		if m.GetLocal() && user.from != user.to {
			newLocalNames = append(newLocalNames, user.to)
		}
	}
	localUsers(t).clearNames(newLocalNames...)
	t.moveReferences(moved...)
	return nil, nil
}

// CheckMoveNames rejects a malformed name, and a name in two moves, whose result would depend on their order.
func CheckMoveNames(moves []*metav1.UserMove) error {
	seen := map[string]bool{}
	for _, m := range moves {
		for _, subject := range slices.Compact([]string{m.GetSubject(), m.GetNewSubject()}) {
			if err := checkUserSubject(subject); err != nil {
				return err
			}
			if seen[subject] {
				return invalid(metav1.Noun_NOUN_SECRET, "%s: occurs in two moves: run them one after the other", subject)
			}
			seen[subject] = true
		}
	}
	return nil
}

func (t accounts) checkMove(m *metav1.UserMove) error {
	from, to, access := m.GetSubject(), m.GetNewSubject(), t.tx.access()
	newLogin := m.GetAccount() != nil || m.GetLocal()
	merges := m.GetMerge() && from != to
	switch owner := access.RenamedTo(to); {
	case !access.hasUser(from) && !m.GetInHtpasswd() && !t.tx.rules.Names(from):
		return unknown(metav1.Noun_NOUN_SECRET, "%s: is not a user, and has no roles", from)
	case m.GetAccount() != nil && m.GetLocal():
		return invalid(metav1.Noun_NOUN_SECRET, "%s: expected either an account or a local user", from)
	case !newLogin && access.hasUser(from) && !merges:
		return invalid(metav1.Noun_NOUN_SECRET, "%s: expected an account, a local user or a merge", from)
	case from == to:
	case access.IsDisabled(from) || access.IsDisabled(to):
		return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_SECRET,
			"%s or %s is disabled, and keeps its name until it is enabled", from, to)
	case access.hasUser(to) && (newLogin || !m.GetMerge()):
		return conflict(metav1.Noun_NOUN_SECRET, "%s: already exists", to)
	case owner != "" && owner != from:
		return conflict(metav1.Noun_NOUN_SECRET, "%s: is reserved, because %s had this name: "+
			"free it with `pontoon user delete NAME --remove-roles`", to, owner)
	}
	return nil
}

// moveLogin replaces the account or local user of a move, and ends all its sessions and tokens.
func (t accounts) moveLogin(m *metav1.UserMove) error {
	from, to, given := m.GetSubject(), m.GetNewSubject(), m.GetAccount()
	local := proto.CloneOf(t.tx.access().User(from))
	var signOnEnd int64 // a move must not count as a login
	if account := t.tx.account(from); account != nil {
		if account.GetSource() != policy.SourceLDAP {
			_, signOnEnd = t.tx.access().LastSignOn(from)
		}
		if from != to && SameAccount(account, given) {
			credentials(t).followRename(from, to)
		}
		t.dropAccount(from)
		if account.GetId() != "" && !IsSameUser(account, given) {
			t.tx.put(movedIDKey(account), &metav1.Stamp{Actor: from, Index: t.tx.index})
		}
	}
	sessions(t).endAll(from)
	for _, s := range t.secretsOf(from) {
		t.dropSecret(s)
	}
	if local != nil || m.GetInHtpasswd() {
		localUsers(t).markDeleted(from)
	}
	if m.GetLocal() {
		return localUsers(t).createMoved(m, local)
	}
	if given == nil {
		return nil
	}
	row := &metav1.Account{Source: given.GetSource(), Id: given.GetId(), Groups: given.GetGroups(), Placeholder: given.GetPlaceholder()}
	row.Absent, row.Created, row.Changed = given.GetAbsent(), t.tx.stamp(), t.tx.stamp()
	row.LastUsed = min(signOnEnd, t.tx.wall)
	t.tx.put(nameKey(nil, rangeAccount, to), row)
	return t.claimID(to, given)
}

// movedIDKey returns the key of a Stamp with the name of the user whom a move has separated from an ID. No source has a space.
func movedIDKey(a *metav1.Account) []byte {
	return externalIDKey(&metav1.Account{Source: "moved " + a.GetSource(), Id: a.GetId()})
}

// MovedTo returns the user who had an account's ID until a move, or "" if the ID may log in. Deleting that user frees the ID, unless
// the name is disabled. A later entry can have the same DN, so freeing the former name frees such an ID too.
func (a Access) MovedTo(account *metav1.Account) string {
	move := &metav1.Stamp{}
	if holder, _ := a.Holder(account); holder != "" || !a.r.read(movedIDKey(account), move) { // the error is kept in rows.err
		return ""
	}
	_, nameFreed := a.FormerUser(move.GetActor())
	subject, deleted := a.r.followUser(move.GetActor(), move.GetIndex())
	userGone := (deleted || !a.hasUser(subject)) && !a.IsDisabled(subject)
	if userGone || (nameFreed && strings.HasPrefix(account.GetId(), DNPrefix)) {
		return ""
	}
	return subject
}

// createMoved creates the local user of a move. row is the local user of the former name, or nil.
func (t localUsers) createMoved(m *metav1.UserMove, row *metav1.User) error {
	to := m.GetNewSubject()
	row = cmp.Or(row, &metav1.User{Created: t.tx.stamp()})
	password, totp := m.GetPassword(), m.GetTotp()
	if !bytes.Equal(row.GetPassword().GetSealed(), password.GetOld()) || !bytes.Equal(row.GetTotp().GetSealed(), totp.GetOld()) {
		return conflict(metav1.Noun_NOUN_SECRET, "%s: was changed at the same time: try again", m.GetSubject())
	}
	row.Generation = t.tx.user(to).GetGeneration()
	if row.GetTotp() != nil {
		if err := checkSealedCredential(totp.GetSealed()); err != nil {
			return err
		}
		row.Totp.Sealed = totp.GetSealed()
	}
	if old := row.GetPassword(); old != nil {
		if err := t.setPassword(to, row, &metav1.Password{Scheme: old.GetScheme(), Sealed: password.GetSealed()}, ""); err != nil {
			return err
		}
		row.Password.Changed = old.GetChanged()
	}
	t.save(to, row)
	return nil
}
