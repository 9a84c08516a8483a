package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Identities provides what confirming and moving users needs from the node's logins.
type Identities interface {
	// DirectoryAccount returns the account that the LDAP directory has for a name now, or KIND_UNKNOWN.
	DirectoryAccount(ctx context.Context, name string) (*metav1.Account, error)
	// RenamedEntry returns the present name of the LDAP entry with an ID, or "" if it still has the given name, is gone or is locked.
	RenamedEntry(ctx context.Context, name, id string) (string, error)
	// ReserveName creates the account of an LDAP user who has not logged in.
	ReserveName(ctx context.Context, subject string) error
	// CheckProviderName returns KIND_INVALID if no user of an OIDC issuer can have a name.
	CheckProviderName(source, name string) error
	// PrepareLocalMove completes a move whose result is a local user. user is the local user of the former name, or nil.
	PrepareLocalMove(ctx context.Context, m *metav1.UserMove, user *metav1.User) error
}

// Values of UserOutcome.outcome.
const outcomeChanged, outcomeUnchanged, outcomeSkipped = "changed", "unchanged", "skipped"

// disabledKeepsID explains why a user is not confirmed. Without the ID, a rename would end the block.
const disabledKeepsID = "is disabled, and keeps the former ID until it is enabled"

// identityService implements IdentityService.
type identityService struct{ *accessService }

// view is like viewAccounts, but also fails if the node has no logins or the cluster version is too old.
func (s identityService) view(ctx context.Context, fn func(callerView, accounts) error) error {
	return s.viewAccounts(ctx, policy.Everything, func(v callerView, known accounts) error {
		if s.identities == nil {
			return errNoLogins
		}
		if err := v.Access().Identities(); err != nil {
			return err
		}
		return fn(v, known)
	})
}

// checkSource rejects a source other than the identity providers of this node.
func (l loginMethods) checkSource(field, source string) error {
	if slices.Contains(l.sources, source) {
		return nil
	}
	return invalidField(metav1.Noun_NOUN_SECRET, field, "got %.80q, which is not an identity provider in this node's configuration", source)
}

// skip records why a user is left out. It returns the error if that is not about this user alone.
func skip(user *adminv1.UserOutcome, err error) error {
	switch meta.KindOf(err) {
	case metav1.Kind_KIND_UNKNOWN, metav1.Kind_KIND_CONFLICT, metav1.Kind_KIND_INVALID, metav1.Kind_KIND_PRECONDITION:
		user.Outcome, user.Detail = outcomeSkipped, err.Error()
		return nil
	}
	return err
}

// confirmation is the planned change of one account.
type confirmation struct {
	*adminv1.UserOutcome
	old      *metav1.Account
	disabled bool
	note     *metav1.NoteAccount
}

func confirming(notes ...*metav1.NoteAccount) *metav1.Command {
	return &metav1.Command{Kind: &metav1.Command_ConfirmAccounts{ConfirmAccounts: &metav1.ConfirmAccounts{Accounts: notes}}}
}

func (s identityService) ConfirmUsers(ctx context.Context, req *adminv1.ConfirmUsersRequest) (*adminv1.ConfirmUsersResponse, error) {
	var all []*confirmation
	err := s.view(ctx, func(_ callerView, known accounts) (err error) {
		all, err = known.selectConfirmations(req)
		return err
	})
	if err != nil {
		return nil, err
	}
	out := &adminv1.ConfirmUsersResponse{}
	var notes []*metav1.NoteAccount
	for _, c := range all {
		out.Users = append(out.Users, c.UserOutcome)
		if err := skip(c.UserOutcome, s.planConfirmation(ctx, c)); err != nil {
			return nil, err
		}
		if c.GetOutcome() == outcomeChanged && !req.GetDryRun() {
			notes = append(notes, c.note)
		}
	}
	return out, proposeInBatches(ctx, s.ledger, notes, confirming)
}

// proposeInBatches proposes a change of each of any number of users.
func proposeInBatches[T any](ctx context.Context, ledger meta.Ledger, changes []T, command func(...T) *metav1.Command) error {
	done := 0
	for batch := range slices.Chunk(changes, usersPerImport) {
		if _, err := propose(ctx, ledger, command(batch...)); err != nil {
			return fmt.Errorf("%d of %d users were changed, and the command can be repeated: %w", done, len(changes), err)
		}
		done += len(batch)
	}
	return nil
}

func (a accounts) selectConfirmations(req *adminv1.ConfirmUsersRequest) (all []*confirmation, _ error) {
	names, source := req.GetNames(), req.GetAllFrom()
	if (len(names) == 0) == (source == "") {
		return nil, invalidField(metav1.Noun_NOUN_SECRET, "names", "expected either names or a source")
	}
	if source != "" {
		if err := a.checkSource("all_from", source); err != nil {
			return nil, err
		}
		names = filter(a.state.Accounts(), func(subject string) bool { return a.state.Account(subject).GetSource() == source })
	}
	for _, name := range distinct(names) {
		subject := userSubject(name)
		if err := checkSubject(subject); err != nil {
			return nil, err
		}
		c := &confirmation{UserOutcome: &adminv1.UserOutcome{Name: strings.TrimPrefix(subject, policy.KindUser)}}
		c.old, c.disabled = a.externalAccount(subject), a.isDisabled(subject)
		isOIDC := c.old.GetSource() != policy.SourceLDAP
		switch {
		case c.old == nil && a.state.LastRemovedLine(subject) != "":
			c.Outcome, c.Detail = outcomeChanged, "any htpasswd line with this name gets its roles and tokens, except a deleted user's"
			c.note = &metav1.NoteAccount{Subject: subject, Account: &metav1.Account{Source: sourceHtpasswd}}
		case c.old == nil:
			c.Outcome, c.Detail = outcomeSkipped, "is not a user from LDAP or OIDC"
		case !slices.Contains(a.sources, c.old.GetSource()):
			c.Outcome, c.Detail = outcomeSkipped, c.old.GetSource()+" is not in this node's configuration"
		case source != "" && c.old.GetExpired():
			c.Outcome, c.Detail = outcomeSkipped, "left the directory over a day ago, so only a confirmation by name applies"
		case isOIDC && c.disabled:
			c.Outcome, c.Detail = outcomeSkipped, disabledKeepsID
		case source != "" && isOIDC && c.old.GetAbsent():
			c.Outcome, c.Detail = outcomeSkipped, "is no longer admitted, so only a confirmation by name applies"
		case source != "" && isOIDC && meta.LoginOverdue(c.old, time.Now().UnixNano()):
			c.Outcome, c.Detail = outcomeSkipped, "did not log in after a confirmation or move, so only a confirmation by name applies"
		}
		all = append(all, c)
	}
	return all, nil
}

// planConfirmation sets the outcome and the note of a user without an outcome. No view is open while it waits for the directory.
func (s identityService) planConfirmation(ctx context.Context, c *confirmation) (err error) {
	if c.GetOutcome() != "" {
		return nil
	}
	account := &metav1.Account{Source: c.old.GetSource(), Groups: c.old.GetGroups()}
	detail := fmt.Sprintf("the next login with this name within %d days is accepted as the same user", meta.AwaitLoginDays)
	if account.GetSource() == policy.SourceLDAP {
		if account, err = s.identities.DirectoryAccount(ctx, c.GetName()); err != nil {
			return err
		}
		detail = "the directory's present entry is accepted as the same user"
	}
	if account.GetId() != "" && account.GetId() == c.old.GetId() && !c.old.GetExpired() {
		c.Outcome = outcomeUnchanged
		return nil
	}
	if c.disabled {
		now, err := s.renamedEntry(ctx, policy.KindUser+c.GetName(), c.old)
		if now != "" || err != nil {
			c.Outcome, c.Detail = outcomeSkipped, disabledKeepsID+"; the directory has that ID as "+now
			return err
		}
	}
	if c.old.GetAbsent() {
		detail += ", who has been missing since " + stampTime(c.old.GetChanged()).AsTime().Format(time.RFC3339)
	}
	c.Outcome, c.Detail = outcomeChanged, detail
	c.note = &metav1.NoteAccount{Subject: policy.KindUser + c.GetName(), Account: account}
	command := confirming(c.note)
	command.Envelope = envelope(ctx)
	return s.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		_, err := v.Try(command)
		return err
	})
}
