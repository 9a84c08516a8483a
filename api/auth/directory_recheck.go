package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/health"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// forgetAfter is how long the tokens of an absent user are kept. They work again if the same entry returns within that time.
// The account stays for as long as it reserves the name.
const forgetAfter = 24 * time.Hour

// maxNamesShown limits the user names in one message.
const maxNamesShown = 10

// Recheck periodically looks up all LDAP accounts until ctx is done, so that users who have left lose their access. It
// runs on the leader and always returns nil.
func (a *Authenticator) Recheck(ctx context.Context) error {
	defer a.directory.recheckErr.Store(nil)
	a.directory.ungrouped, a.directory.held = nil, nil
	every := cmp.Or(a.cfg.Elsewhere.Recheck, 10*time.Minute)
	for wait := min(every, 10*time.Second); ; wait = every { // start early, or frequent leader changes would postpone it forever
		health.Schedule(ctx, time.Time{}, time.Now().Add(wait))
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(wait):
		}
		err := a.recheck(ctx)
		health.Done(ctx, err, time.Now().Add(every))
		a.directory.recheckErr.Store(&err)
		if err != nil && ctx.Err() == nil {
			a.cfg.Log.Warn("the recheck of LDAP accounts found a problem", "error", err)
		}
	}
}

// Rechecked returns the error of Recheck's last round. It returns nil on a node that is not running Recheck.
func (a *Authenticator) Rechecked(context.Context) error {
	if err := a.directory.recheckErr.Load(); err != nil {
		return *err
	}
	return nil
}

// recheckRound collects the results of looking up all accounts.
type recheckRound struct {
	// deletions holds the commands that delete the tokens of absent users. updates holds the other changes.
	updates, deletions []*metav1.Command
	// present counts the accounts whose tokens were not deleted. lost has those of them that are missing or have lost all groups.
	present int
	lost    []string
	// reassigned holds the reserved names that the directory has given to other entries.
	reassigned []string
	// ungrouped has the accounts that have lost all groups, which their rows no longer show after one round.
	ungrouped map[string]bool
	// held has the lost accounts whose updates were dropped.
	held map[string]bool
	// upgrading is true below version 12. unavailable is true if any lookup has failed with ErrUnavailable.
	upgrading, unavailable bool
}

// count adds the result of an account's lookup to present and lost.
func (r *recheckRound) count(subject string, previous, current *metav1.Account, lookupErr error) {
	if previous.GetExpired() || (r.upgrading && previous.GetAbsent()) {
		return
	}
	r.present++
	hadGroups := len(previous.GetGroups()) > 0 || r.ungrouped[subject]
	r.ungrouped[subject] = hadGroups && len(current.GetGroups()) == 0
	if (current.GetAbsent() || r.ungrouped[subject]) && !errors.Is(lookupErr, ErrLocked) { // no wrong setting explains a lock
		r.lost = append(r.lost, subject)
	}
}

func isMost(lost, present int) bool { return lost > 1 && 2*lost > present }

// holdBack drops the updates of the lost accounts, because after a rollback the leader would delete the tokens of absent users.
// If few users have left since the accounts in earlier were lost, their updates still apply.
func (r *recheckRound) holdBack(earlier map[string]bool) {
	held := slices.DeleteFunc(slices.Clone(r.lost), func(subject string) bool { return !earlier[subject] })
	if !isMost(len(r.lost)-len(held), r.present-len(held)) {
		r.lost = held
	}
	for _, subject := range r.lost {
		r.held[subject] = true
	}
	r.updates = slices.DeleteFunc(r.updates, func(c *metav1.Command) bool { return r.held[c.GetNoteAccount().GetSubject()] })
}

// recheck runs one round.
func (a *Authenticator) recheck(ctx context.Context) error {
	var subjects []string
	round := recheckRound{ungrouped: map[string]bool{}, held: map[string]bool{}}
	maps.Copy(round.ungrouped, a.directory.ungrouped)
	err := a.viewLocal(func(v *meta.View) error {
		subjects, round.upgrading = v.Access().Accounts(), v.Access().Identities() != nil
		return nil
	})
	if err != nil {
		return err
	}
	for i := 0; i < len(subjects) && ctx.Err() == nil; i++ {
		health.Progress(ctx)
		lookupErr := a.recheckAccount(ctx, subjects[i], &round)
		round.unavailable = round.unavailable || errors.Is(lookupErr, ErrUnavailable)
		err = cmp.Or(err, lookupErr)
	}
	// A wrong filter or an incomplete replica must have no permanent effect.
	mostAreLost := isMost(len(round.lost), round.present)
	if mostAreLost || round.unavailable {
		round.deletions = nil
	} else {
		a.directory.ungrouped, a.directory.held = nil, nil
	}
	if mostAreLost {
		effect := "have lost that access until they return"
		if round.upgrading {
			effect = "their tokens still work until the upgrade is finalized"
			round.holdBack(a.directory.held)
		}
		a.directory.ungrouped, a.directory.held = round.ungrouped, round.held
		err = fmt.Errorf("%d of %d accounts are missing from the directory or from all their groups, "+
			"which suggests a configuration error, and %s (including %s): "+
			"check auth.ldap, run `pontoon user confirm --all-from ldap` if the directory was rebuilt, "+
			"restart the leader if the loss of groups is intended, "+
			"or run `pontoon user delete NAME --remove-roles` for users who have left",
			len(round.lost), round.present, effect, strings.Join(round.lost[:min(len(round.lost), maxNamesShown)], ", "))
	} else if len(round.reassigned) > 0 {
		err = errors.Join(reassignedError(round.reassigned), err)
	}
	for _, c := range append(round.updates, round.deletions...) {
		health.Progress(ctx)
		if proposeErr := a.propose(ctx, c); ctx.Err() != nil || meta.KindOf(proposeErr) == metav1.Kind_KIND_UNAVAILABLE {
			return proposeErr
		} else if meta.KindOf(proposeErr) != metav1.Kind_KIND_CONFLICT { // a conflict means that the user has logged in since
			err = cmp.Or(err, proposeErr)
		}
	}
	if mostAreLost { // A wrong base would reserve the roles for namesakes.
		return err
	}
	return cmp.Or(err, a.reserveNamedUsers(ctx), a.checkFormerHtpasswdUsers(ctx))
}

// checkFormerHtpasswdUsers reports the entries whose names are reserved for removed lines. checkReservedLines covers a removed file.
func (a *Authenticator) checkFormerHtpasswdUsers(ctx context.Context) error {
	var reserved, lockedOut []string
	a.readLocal(func(access meta.Access) {
		reserved = slices.DeleteFunc(access.ReservedHtpasswdNames(), func(subject string) bool {
			hasUser := access.Account(subject) != nil || access.User(subject) != nil || a.users.snapshot().hasSubject(subject)
			return hasUser || access.UnsetLine(subject) != "" || access.IsDisabled(subject)
		})
	})
	for _, subject := range reserved {
		health.Progress(ctx)
		p, err := a.cfg.Elsewhere.Directory.Lookup(ctx, strings.TrimPrefix(subject, policy.KindUser))
		if errors.Is(err, ErrUnavailable) {
			break // the directory's own health check reports an outage
		}
		if err == nil && policy.KindUser+p.Name == subject {
			lockedOut = append(lockedOut, subject)
		}
	}
	return listProblem("directory entries cannot log in, because their names belong to removed htpasswd lines", lockedOut, lockedOutAdvice)
}

// reserveNamedUsers calls ReserveName for the names that have a role or are disabled.
func (a *Authenticator) reserveNamedUsers(ctx context.Context) error {
	var subjects []string
	err := a.viewLocal(func(v *meta.View) error {
		disabled, err := v.Access().Disabled()
		subjects = slices.AppendSeq(v.Access().Rules().NamedUsers(), maps.Keys(disabled))
		return err
	})
	for i := 0; i < len(subjects) && err == nil; i++ {
		health.Progress(ctx)
		err = a.ReserveName(ctx, subjects[i])
	}
	if errors.Is(err, ErrUnavailable) {
		return nil // the directory's own health check reports an outage
	}
	return err
}

// ReserveName creates the account of a directory user who has not logged in, so that the name's roles or disabled state belong to
// the present entry. It does nothing if the name or the entry has a user, or cannot have one. The node must have a directory.
func (a *Authenticator) ReserveName(ctx context.Context, subject string) error {
	name, isUser := strings.CutPrefix(subject, policy.KindUser)
	isFree := false
	err := a.viewLocal(func(v *meta.View) error {
		access := v.Access()
		isFree = access.Identities() == nil && access.Account(subject) == nil && a.checkSource(access, name, policy.SourceLDAP) == nil
		return nil
	})
	if err != nil || !isUser || !isFree || a.mayBeOIDC(name) {
		return err
	}
	p, err := a.cfg.Elsewhere.Directory.Lookup(ctx, name)
	if errors.Is(err, ErrUnavailable) {
		return err
	}
	if !strings.EqualFold(p.Name, name) { // p is empty after any other error
		return nil
	}
	note, accepted := &metav1.NoteAccount{Subject: subject, Account: accountOf(policy.SourceLDAP, p)}, false
	err = a.viewLocal(func(v *meta.View) error {
		holder, err := v.Access().Holder(note.GetAccount())
		_, rejection := v.Try(noting(note))
		mayLogIn := p.Name == name && checkNotPreDisabled(v.Access(), subject) == nil
		accepted = holder == "" && rejection == nil && (mayLogIn || v.Access().IsDisabled(subject))
		return err
	})
	if err != nil || !accepted {
		return err
	}
	return a.propose(ctx, noting(note))
}

func (a *Authenticator) mayBeOIDC(name string) bool {
	return len(a.providers()) > 0 && strings.Contains(name, "@")
}

// CurrentUsers implements meta.CurrentUsers. It reads no metadata, and stops searching the directory once that is unavailable.
func (a *Authenticator) CurrentUsers(ctx context.Context) *meta.KnownUsers {
	unavailable := false
	inFile := func(subject string) bool { return a.users == nil || a.users.snapshot().hasSubject(subject) }
	isCurrent := func(subject string) bool {
		name, directory := strings.TrimPrefix(subject, policy.KindUser), a.cfg.Elsewhere.Directory
		if inFile(subject) || a.mayBeOIDC(name) {
			return true
		}
		if directory == nil {
			return a.cfg.Path == ""
		}
		if unavailable {
			return false
		}
		health.Progress(ctx)
		p, err := directory.Lookup(ctx, name)
		unavailable = errors.Is(err, ErrUnavailable)
		return err == nil && strings.EqualFold(p.Name, name)
	}
	known := &meta.KnownUsers{InFile: inFile, IsCurrent: isCurrent}
	if a.users != nil {
		known.Lines = a.users.snapshot().lines
	}
	return known
}

func reassignedError(names []string) error {
	shown := names[:min(len(names), maxNamesShown)]
	return fmt.Errorf("new directory entries cannot log in, because their names are reserved for former entries (%d, including %s): "+
		"run `pontoon user confirm NAME` for the same person, or `pontoon user delete NAME --remove-roles` for another",
		len(names), strings.Join(shown, ", "))
}

// isReserved reports whether anything depends on the name of an account.
func (a *Authenticator) isReserved(subject string) (reserved bool) {
	_ = a.viewLocal(func(v *meta.View) error { // the next read of the round reports an unreadable state
		reserved = v.Access().NameReserved(subject, time.Now().UnixNano())
		return nil
	})
	return reserved
}

func (a *Authenticator) recheckAccount(ctx context.Context, subject string, round *recheckRound) error {
	var previous *metav1.Account
	err := a.viewLocal(func(v *meta.View) error {
		if !v.Access().IsDisabled(subject) { // a disabled user's row must stay, to recognize the user after a rename
			previous = v.Access().Account(subject)
		}
		return nil
	})
	if err != nil || previous.GetSource() != policy.SourceLDAP {
		return err
	}
	name, seen := strings.TrimPrefix(subject, policy.KindUser), previous.GetChanged()
	p, err := a.cfg.Elsewhere.Directory.Lookup(ctx, name)
	var nameErr error
	if err != nil && !errors.Is(err, ErrAbsent) && !errors.Is(err, ErrUnavailable) { // several entries have the name
		nameErr = fmt.Errorf("look up %s: %w", subject, err)
		p, err = a.cfg.Elsewhere.lookupID(ctx, previous.GetId())
		// A new group may be meant for another entry, because groups can list their members by name.
		p.Groups = slices.DeleteFunc(slices.Clone(p.Groups), func(g string) bool { return !slices.Contains(previous.GetGroups(), g) })
	}
	if err = cmp.Or(err, checkStableID(previous, p)); err != nil && !errors.Is(err, ErrAbsent) {
		return fmt.Errorf("look up %s: %w", subject, err)
	}
	current := accountOf(policy.SourceLDAP, p)
	found := err == nil && !p.respells(name)
	reassigned := found && !meta.IsSameUser(previous, current)
	if reassigned && a.isReserved(subject) {
		round.reassigned = append(round.reassigned, name)
	}
	if !found || reassigned {
		current, nameErr = &metav1.Account{Source: policy.SourceLDAP, Id: previous.GetId(), Absent: true}, nil
	}
	round.count(subject, previous, current, err)
	c := noting(&metav1.NoteAccount{Subject: subject, Account: current, Seen: seen.GetIndex()})
	switch same := meta.SameAccount(previous, current); {
	case same && previous.GetExpired() && a.isReserved(subject):
	case same && previous.GetAbsent() && time.Since(time.Unix(0, seen.GetWallTime())) > forgetAfter:
		c.Kind = &metav1.Command_ForgetAccount{ForgetAccount: &metav1.ForgetAccount{Subject: subject, Seen: seen.GetIndex()}}
		round.deletions = append(round.deletions, c)
	case !same:
		round.updates = append(round.updates, c)
	}
	return nameErr
}
