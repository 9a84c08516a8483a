package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Sources returns the identity providers that users can log in with besides the htpasswd file: policy.SourceLDAP and the
// names of the OIDC issuers.
func (a *Authenticator) Sources() (names []string) {
	if a.cfg.Elsewhere.Directory != nil {
		names = append(names, policy.SourceLDAP)
	}
	for _, p := range a.providers() {
		names = append(names, p.Name)
	}
	return names
}

func (a *Authenticator) providers() []Provider {
	if a.cfg.Elsewhere.Issuers == nil {
		return nil
	}
	return a.cfg.Elsewhere.Issuers.Providers()
}

// checkSource rejects a user whose provider is not configured on this node, or whose name belongs to another source
// (AUTH-10).
func (a *Authenticator) checkSource(access meta.Access, name, source string) error {
	const moveAdvice = ": if you are that user, ask an admin to run `pontoon user move NAME --source %[2]s`"
	if access.User(policy.KindUser+name) != nil {
		return unauthenticated("the name %s belongs to a local user, so %s cannot use it"+moveAdvice, name, source)
	}
	if a.inHtpasswd(access, name) {
		return unauthenticated("the name %s belongs to a user of the htpasswd file, so %s cannot use it"+moveAdvice, name, source)
	}
	if !slices.Contains(a.Sources(), source) {
		return unauthenticated("%s%s logged in through %s, which is not in this node's configuration", policy.KindUser, name, source)
	}
	return nil
}

// accountOf converts a person to an account row, omitting groups whose names are not valid in rules.
func accountOf(source string, p Person) *metav1.Account {
	isInvalid := func(g string) bool { return g == "" || policy.CheckDescription(g) != nil }
	groups := slices.DeleteFunc(slices.Sorted(slices.Values(p.Groups)), isInvalid)
	return &metav1.Account{Source: source, Id: p.ID, Groups: slices.Compact(groups)}
}

// checkAccount returns an error if the account cannot be recorded or may not log in.
func (a *Authenticator) checkAccount(name string, account *metav1.Account) error {
	if err := meta.CheckAccount(policy.KindUser+name, account); err != nil {
		return unauthenticated("%v", err)
	}
	return a.viewLocal(func(v *meta.View) error {
		return cmp.Or(a.checkSource(v.Access(), name, account.GetSource()), a.checkRename(v.Access(), account),
			checkExternalLoginsSupported(v.Access()), checkNotPreDisabled(v.Access(), policy.KindUser+name),
			checkNotAwaited(v.Access(), policy.KindUser+name, account.GetSource()))
	})
}

// checkRename rejects a login that would move the roles of an htpasswd user, who has the account's previous name.
func (a *Authenticator) checkRename(access meta.Access, account *metav1.Account) error {
	holder, err := access.Holder(account)
	previous := strings.TrimPrefix(holder, policy.KindUser)
	movesRoles := holder != "" && access.Identities() == nil
	if movesRoles && a.inHtpasswd(access, previous) {
		return unauthenticated("your previous name %s also belongs to a user of the htpasswd file: "+
			"ask an admin to run `pontoon user delete NAME` for that name, which keeps its roles", previous)
	}
	return err
}

// checkNotPreDisabled rejects the first login of a user who was disabled in advance. It ignores case, because the
// administrator could not know the provider's spelling before that login.
func checkNotPreDisabled(access meta.Access, subject string) error {
	if access.Account(subject) != nil {
		return nil
	}
	disabled, err := access.Disabled()
	for other := range disabled {
		if strings.EqualFold(other, subject) && access.Account(other) == nil {
			return unauthenticated("%s is disabled", other)
		}
	}
	return err
}

// checkNotAwaited rejects a first OIDC login that an account awaits under a name in another case. A second account would escape
// the offboarding of that user. An admin decides, because a provider may give such names to different people.
func checkNotAwaited(access meta.Access, subject, source string) error {
	if source == policy.SourceLDAP || access.Account(subject) != nil {
		return nil
	}
	for _, other := range access.Accounts() {
		if strings.EqualFold(other, subject) && access.Account(other).GetId() == "" {
			return unauthenticated("%s spells your name %s, but your login is expected as %s: "+
				"ask an admin to correct that name with `pontoon user move NAME NEW-NAME`", source, subject, other)
		}
	}
	return nil
}

// CheckProviderName returns KIND_INVALID if no user of an OIDC issuer can have a name.
func (a *Authenticator) CheckProviderName(source, name string) error {
	at := strings.LastIndexByte(name, '@')
	for _, p := range a.providers() {
		switch {
		case p.Name != source:
		case p.SuffixesNames && !strings.HasSuffix(name, "@"+source):
			return badRequest("the names of %s end with @%[1]s: give such a name as the new name", source)
		case !p.SuffixesNames && (at < 1 || !strings.Contains(name[at:], ".")):
			return badRequest("the names of %s are e-mail addresses: give the address as the new name", source)
		}
	}
	return nil
}

// keepFormerID keeps the ID that an account had before its issuer's URL changed, and with it the account's name, tokens
// and disabled state.
func (a *Authenticator) keepFormerID(account *metav1.Account, former []string) error {
	return a.viewLocal(func(v *meta.View) error {
		for _, id := range slices.Concat([]string{account.GetId()}, former) {
			if subject, err := v.Access().Holder(&metav1.Account{Source: account.GetSource(), Id: id}); subject != "" || err != nil {
				account.Id = id
				return err
			}
		}
		return nil
	})
}

// suspendIfNotAdmitted suspends the account of a person whose login has failed with a NotAdmittedError. That stops the person's
// tokens, sessions, mirrors and webhooks until a login succeeds.
func (a *Authenticator) suspendIfNotAdmitted(ctx context.Context, loginErr error) {
	var person *NotAdmittedError
	if !errors.As(loginErr, &person) || a.cfg.Standby {
		return
	}
	var note *metav1.NoteAccount
	err := a.viewLocal(func(v *meta.View) error {
		for _, id := range person.IDs {
			account := &metav1.Account{Source: person.Issuer, Id: id, Absent: true}
			subject, _ := v.Access().Holder(account) // the View retains a storage error
			if row := v.Access().Account(subject); row != nil && !row.GetAbsent() {
				note = &metav1.NoteAccount{Subject: subject, Account: account, Seen: row.GetChanged().GetIndex()}
			}
		}
		return v.Err()
	})
	if note != nil {
		err = a.propose(context.WithoutCancel(ctx), noting(note))
	}
	if err != nil {
		a.cfg.Log.WarnContext(ctx, "a user whom people.allow does not admit was not suspended", "user", note.GetSubject(), "error", err)
	}
}

func noting(note *metav1.NoteAccount) *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_NoteAccount{NoteAccount: note}}
}

// checkExternalLoginsSupported rejects logins through external identity providers until the cluster's command version
// supports them, because a node of an older release might apply their commands differently.
func checkExternalLoginsSupported(access meta.Access) error {
	if err := access.Elsewhere(); err != nil {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "login through an identity provider: %v", err)
	}
	return nil
}

// findAccount binds an LDAP or OIDC login to the subject's account. It fails unless that account has the provider ID of
// the verified person. It does nothing for other logins.
func (l *login) findAccount(access meta.Access) error {
	if l.personID == "" || l.Unrecorded {
		return nil
	}
	row := access.Account(l.Subject)
	if row.GetId() != l.personID {
		return unauthenticated("the account of %s has just ended: log in again in a minute", l.Subject)
	}
	l.Issued, l.row = meta.LoginGeneration(row), &metav1.Secret{LastUsed: row.GetLastUsed()}
	return nil
}

// checkStableID returns ErrUnavailable if an LDAP entry's unique ID is no longer readable. Treating the entry as a
// different person would revoke the user's tokens.
func checkStableID(previous *metav1.Account, p Person) error {
	if previous.GetSource() == policy.SourceLDAP && strings.HasPrefix(p.ID, ByDN) && !strings.HasPrefix(previous.GetId(), ByDN) {
		return fmt.Errorf("the directory %w: it no longer lets auth.ldap.binddn read the entryUUID or objectGUID of %s",
			ErrUnavailable, p.Name)
	}
	return nil
}
