package auth

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// forgetAfter is how long the tokens of somebody who is absent would work again if the same entry came back.
const forgetAfter = 24 * time.Hour

// Recheck looks up the accounts of the directory again and again, until ctx ends. It is a duty of the leader, and returns nil.
func (a *Authenticator) Recheck(ctx context.Context) error {
	defer a.directory.doubt.Store(nil)
	every := cmp.Or(a.cfg.Elsewhere.Recheck, 10*time.Minute)
	for wait := min(every, 10*time.Second); ; wait = every { // soon at first, or changes of leader would put it off for ever
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(wait):
		}
		err := a.recheck(ctx)
		if a.directory.doubt.Store(&err); err != nil && ctx.Err() == nil {
			a.cfg.Log.Warn("some LDAP accounts could not be rechecked; their tokens stay valid", "error", err)
		}
	}
}

// Rechecked answers what went wrong in the last round of Recheck; nil on a node that does not run it.
func (a *Authenticator) Rechecked(context.Context) error {
	if err := a.directory.doubt.Load(); err != nil {
		return *err
	}
	return nil
}

// round is what one look at all accounts has found.
type round struct {
	// losses end an account or take all its groups; news are the other changes.
	news, losses []*metav1.Command
	// present counts the accounts that had not been absent, and lost those of them that are among the losses.
	present, lost int
}

// recheck believes no loss of a round in which most accounts have one: that is how a wrong filter or a half-filled replica looks.
func (a *Authenticator) recheck(ctx context.Context) (err error) {
	var subjects []string
	if err := a.local(func(v *meta.View) error { subjects = v.Access().Accounts(); return nil }); err != nil {
		return err
	}
	var found round
	for i := 0; i < len(subjects) && ctx.Err() == nil; i++ {
		err = cmp.Or(err, a.lookAgain(ctx, subjects[i], &found))
	}
	if found.lost > 1 && 2*found.lost > found.present {
		found.losses, err = nil, fmt.Errorf("%d of %d accounts are missing from the directory or from all their groups, which suggests a configuration error: "+
			"check auth.ldap, or run `pontoon user delete` for users who have left", found.lost, found.present)
	}
	for _, c := range append(found.losses, found.news...) {
		if failed := a.propose(ctx, c); ctx.Err() != nil || meta.KindOf(failed) == metav1.Kind_KIND_UNAVAILABLE {
			return failed
		} else if meta.KindOf(failed) != metav1.Kind_KIND_CONFLICT { // else they have logged in since
			err = cmp.Or(err, failed)
		}
	}
	return err
}

func (a *Authenticator) lookAgain(ctx context.Context, subject string, found *round) error {
	var was *metav1.Account
	err := a.local(func(v *meta.View) error {
		if !v.Access().IsDisabled(subject) { // their row must stay, to know them under another name
			was = v.Access().Account(subject)
		}
		return nil
	})
	if err != nil || was.GetSource() != policy.SourceLDAP {
		return err
	}
	name, seen := strings.TrimPrefix(subject, policy.KindUser), was.GetChanged()
	p, err := a.cfg.Elsewhere.Directory.Lookup(ctx, name)
	if err = cmp.Or(err, identified(was, p)); err != nil && !errors.Is(err, ErrAbsent) {
		return fmt.Errorf("look up %s: %w", subject, err)
	}
	now := accountOf(policy.SourceLDAP, p)
	if err != nil || p.Name != name || p.ID != was.GetId() {
		now = &metav1.Account{Source: policy.SourceLDAP, Id: was.GetId(), Absent: true}
	}
	if !was.GetAbsent() {
		found.present++
	}
	c := &metav1.Command{Kind: &metav1.Command_NoteAccount{NoteAccount: &metav1.NoteAccount{Subject: subject, Account: now, Seen: seen.GetIndex()}}}
	switch same := meta.SameAccount(was, now); {
	case same && was.GetAbsent() && time.Since(time.Unix(0, seen.GetWallTime())) > forgetAfter:
		c.Kind = &metav1.Command_ForgetAccount{ForgetAccount: &metav1.ForgetAccount{Subject: subject, Seen: seen.GetIndex()}}
		found.losses = append(found.losses, c)
	case same:
	case !was.GetAbsent() && len(now.GetGroups()) == 0:
		found.losses, found.lost = append(found.losses, c), found.lost+1
	default:
		found.news = append(found.news, c)
	}
	return nil
}
