package auth

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Sources are the ways by which people log in besides the htpasswd file: policy.SourceLDAP and the names of issuers.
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

// confirmSource refuses a user of a source that this node does not believe, and one whose name the file has (AUTH-10).
func (a *Authenticator) confirmSource(name, source string) error {
	if a.users.set().lines[name] != "" {
		return unauthenticated("the name %s belongs to a user of the htpasswd file, so %s cannot use it", name, source)
	}
	if !slices.Contains(a.Sources(), source) {
		return unauthenticated("%s%s logged in through %s, which is not in this node's configuration", policy.KindUser, name, source)
	}
	return nil
}

// accountOf is a person as the ledger keeps them: without the groups that no rule could name.
func accountOf(source string, p Person) *metav1.Account {
	groups := slices.DeleteFunc(slices.Sorted(slices.Values(p.Groups)), func(g string) bool { return g == "" || policy.CheckDescription(g) != nil })
	return &metav1.Account{Source: source, Id: p.ID, Groups: slices.Compact(groups)}
}

// acceptable refuses a person whom the ledger would not take.
func (a *Authenticator) acceptable(name string, account *metav1.Account) error {
	if err := meta.CheckAccount(policy.KindUser+name, account); err != nil {
		return unauthenticated("%v", err)
	}
	return cmp.Or(a.confirmSource(name, account.GetSource()), a.local(func(v *meta.View) error {
		return cmp.Or(upgraded(v.Access()), keptOut(v.Access(), policy.KindUser+name))
	}))
}

// keptOut refuses the first login of somebody who was disabled before it in other capitals: nothing could tell the admin the
// source's spelling then.
func keptOut(access meta.Access, subject string) error {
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

// follow lets an account keep the id that it had before its issuer moved, and with it its name, its tokens and being disabled.
func (a *Authenticator) follow(account *metav1.Account, former []string) error {
	return a.local(func(v *meta.View) error {
		for _, id := range slices.Concat([]string{account.GetId()}, former) {
			if subject, err := v.Access().Holder(&metav1.Account{Source: account.GetSource(), Id: id}); subject != "" || err != nil {
				account.Id = id
				return err
			}
		}
		return nil
	})
}

// upgraded refuses logins from elsewhere while a node of an older release may apply their commands, by other rules.
func upgraded(access meta.Access) error {
	if err := access.Elsewhere(); err != nil {
		return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "login through an identity provider: %v", err)
	}
	return nil
}

// findAccount lets a login with the directory's password rest on the account of that very entry.
func (l *login) findAccount(access meta.Access) error {
	if l.person == "" {
		return nil
	}
	row := access.Account(l.Subject)
	if row.GetId() != l.person {
		return unauthenticated("the account of %s has just ended: log in again in a minute", l.Subject)
	}
	l.Issued, l.row = row.GetCreated().GetIndex(), &metav1.Secret{LastUsed: row.GetLastUsed()}
	return nil
}

// identified refuses as ErrUnavailable an entry that has lost its id. Taken for another person, it would end their tokens.
func identified(was *metav1.Account, p Person) error {
	if was.GetSource() == policy.SourceLDAP && strings.HasPrefix(p.ID, ByDN) && !strings.HasPrefix(was.GetId(), ByDN) {
		return fmt.Errorf("the directory %w: it no longer lets auth.ldap.binddn read the entryUUID or objectGUID of %s", ErrUnavailable, p.Name)
	}
	return nil
}
