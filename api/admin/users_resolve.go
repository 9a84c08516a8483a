package admin

import (
	"context"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/suggest"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// The registry learns of a rename in LDAP at the user's next login. Until then, commands ask the directory which person a name means.

// resolvedUser is the user whom a name in a request means.
type resolvedUser struct {
	subject  string
	warnings []string
	// unrecorded is true if the directory has an entry with the name, and that entry has no account.
	unrecorded bool
	// renamedTo is the directory's new name for the user of a deletion, unless the request has that name.
	renamedTo string
	// movedTo is the user who logged in with the entry until a move to another source.
	movedTo string
}

// resolveUser finds the user of a command. verb is disable, enable, delete, or empty for any other command. The directory is asked
// only for callers who may see all users, and no view is open in the meantime.
func (a *accessService) resolveUser(ctx context.Context, subject, verb string) (resolvedUser, error) {
	out := resolvedUser{subject: subject}
	if a.identities == nil || !slices.Contains(a.logins().sources, policy.SourceLDAP) {
		return out, nil
	}
	var mayBeNewName bool
	var deleted *metav1.Account
	err := a.viewAccounts(ctx, "", func(v callerView, known accounts) error {
		if !v.rights.Allows(policy.Review, policy.Everything) {
			return nil
		}
		mayBeNewName = known.isUnknownUser(subject) && !known.appliesToName(subject, verb)
		if verb == "delete" && !known.isDisabled(subject) && known.state.Identities() == nil {
			deleted = known.externalAccount(subject)
		}
		return nil
	})
	if err != nil {
		return out, err
	}
	if mayBeNewName {
		return a.findByEntry(ctx, subject, verb)
	}
	if out.renamedTo, err = a.renamedEntry(ctx, subject, deleted); err != nil { // an outage must not prevent offboarding
		out.warnings = []string{"whether " + subject + " was renamed was not checked: " + err.Error()}
	}
	return out, nil
}

// appliesToName reports whether a command has an effect on a name without a user, whichever entry has that name in the directory.
func (a accounts) appliesToName(subject, verb string) bool {
	switch verb {
	case "disable":
		return false
	case "enable":
		return a.isDisabled(subject)
	}
	former, _ := a.state.FormerUser(subject)
	return former != "" || a.rules.Names(subject) || a.isKnown(subject)
}

// findByEntry finds the account of the directory entry that has a name.
func (a *accessService) findByEntry(ctx context.Context, subject, verb string) (resolvedUser, error) {
	out := resolvedUser{subject: subject}
	entry, lookupErr := a.identities.DirectoryAccount(ctx, strings.TrimPrefix(subject, policy.KindUser))
	err := a.viewAccounts(ctx, "", func(_ callerView, known accounts) error {
		holder, err := known.state.Holder(entry)
		switch {
		case known.externalAccount(holder) != nil:
			out.subject = holder
			out.warnings = []string{"this applies to " + holder + ", which is the registry's name for the directory entry of " + subject}
		case lookupErr == nil:
			out.movedTo = known.state.MovedTo(entry)
			out.unrecorded = out.movedTo == ""
		case verb == "disable":
			out.warnings = known.goneWarnings(subject)
		}
		return err
	})
	return out, err
}

// goneWarnings lists the accounts that may be the former name of a user whom the directory does not return.
func (a accounts) goneWarnings(subject string) []string {
	gone := filter(a.state.Accounts(), func(s string) bool {
		account := a.externalAccount(s)
		return account.GetSource() == policy.SourceLDAP && account.GetAbsent() && !a.isDisabled(s)
	})
	if len(gone) == 0 {
		return nil
	}
	return []string{"if " + subject + " was renamed, disable the former name too; these are gone from ldap: " + joinFirst(gone)}
}

// renamedEntry returns the directory's new name for the user of an account, or "" if there is none. The account may be nil.
func (a *accessService) renamedEntry(ctx context.Context, subject string, account *metav1.Account) (string, error) {
	if account.GetSource() != policy.SourceLDAP {
		return "", nil
	}
	return a.identities.RenamedEntry(ctx, strings.TrimPrefix(subject, policy.KindUser), account.GetId())
}

// checkName rejects a request whose name does not mean a user, or may mean another person than the caller expects. all holds the
// dependents of the name.
func (o *offboarding) checkName(all []dependent) error {
	verb := offboardingVerbs[o.req.GetAction()]
	if now := o.resolved.renamedTo; now != "" {
		return meta.Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_SECRET, "%s is still in the directory, as %s: "+
			"`pontoon user move %s %s` keeps the user's roles; to delete this person, first disable the user", o.subject, now,
			suggest.ShellWord(strings.TrimPrefix(o.subject, policy.KindUser)), suggest.ShellWord(now))
	}
	owns := slices.ContainsFunc(all, func(d dependent) bool { return d.GetOwner() == o.subject }) // also true for a deleted user
	seesUsers := o.project == "" && o.rights.Allows(policy.Review, policy.Everything)
	missesObjects := seesUsers && !owns && (o.req.GetRevoke() || o.req.GetHandOver() != "")
	switch now := o.presentName(); {
	case now != "" && verb == "disable":
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET, "%s was renamed: disable %s instead", o.subject, now)
	case now != "" && missesObjects:
		return meta.Refuse(metav1.Kind_KIND_UNKNOWN, metav1.Noun_NOUN_SECRET, "%s was renamed: the objects belong to %s", o.subject, now)
	case verb == "" || owns || o.Access().User(o.subject) != nil:
		return nil
	}
	return o.known.checkKnownUser(o.subject, verb)
}

// presentName returns the name of the user who has left the request's name through a rename, or "" if there is none or the name has
// passed to another person.
func (o *offboarding) presentName() string {
	latest, deleted := o.Access().FormerUser(o.subject)
	switch {
	case !o.known.isUnknownUser(o.subject) || latest == o.subject:
		return ""
	case o.resolved.movedTo != "":
		return o.resolved.movedTo
	case deleted || o.resolved.unrecorded:
		return o.Access().RenamedTo(o.subject)
	}
	return latest
}
