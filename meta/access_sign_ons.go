package meta

import (
	"cmp"
	"fmt"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// An OIDC provider does not report that a user has left. Since version 12, the mirrors, webhooks and tokens of its users therefore stop
// signOnStopDays after the last login has ended, and continue at the next login. A warning starts after signOnWarnDays.
const signOnWarnDays, signOnStopDays = 30, 60

// SignOnAdvice says how to resolve the results of View.ExpiringAutomations.
const SignOnAdvice = "have the user log in, let a robot apply these objects, or run `pontoon user disable NAME` if the user has left"

// TokenSignOnAdvice says how to resolve the results of View.ExpiringTokens.
const TokenSignOnAdvice = "have the user log in, or give the token's client a robot account and revoke the token"

// LastSignOn returns the wall time of an OIDC user's last login, and the time at which all logins end. A login to the console
// counts as ended at once. Without any login, the account's creation counts. It leaves a store error to View.Err.
func (a Access) LastSignOn(subject string) (last, end int64) {
	account := a.Account(subject)
	last = cmp.Or(account.GetLastUsed(), account.GetCreated().GetWallTime())
	_ = a.EachSecret(subject, func(s SecretItem) bool { // the error is kept in rows.err
		if s.GetTraded() {
			last, end = max(last, s.GetCreated().GetWallTime()), max(end, s.GetExpires())
		}
		return true
	})
	return last, max(last, end)
}

// SignOnExpired reports whether a creator is an OIDC user whose logins have all ended at the wall time now.
func (a Access) SignOnExpired(creator *metav1.WebhookMaker, now int64) bool {
	return a.signOnEnded(creator, 0, now)
}

// signOnEnded reports whether a creator is an OIDC user whose last login ended more than some days before the wall time now.
func (a Access) signOnEnded(creator *metav1.WebhookMaker, days, now int64) bool {
	if creator.GetSource() == "" || creator.GetSource() == policy.SourceLDAP {
		return false
	}
	if now-a.Account(creator.GetSubject()).GetLastUsed() <= days*units.Day {
		return false // This avoids reading all secrets of the user for each request.
	}
	_, end := a.LastSignOn(creator.GetSubject())
	return now-end > days*units.Day
}

func (a Access) checkSignOn(creator *metav1.WebhookMaker) error {
	if a.system.GetVersion() < version12 || !a.signOnEnded(creator, signOnStopDays, a.wall) {
		return nil
	}
	return unauthenticated("%s has not logged in through %s for more than %d days, and must log in again",
		creator.GetSubject(), creator.GetSource(), signOnStopDays)
}

// userOfOldToken returns the user of a personal token as a creator, if the token is older than some days at the wall time now, and nil
// otherwise. An imported CLI secret has the lifetime that its import has set.
func (a Access) userOfOldToken(s SecretItem, days, now int64) *metav1.WebhookMaker {
	isOld := s.GetSource() != "" && now-s.GetCreated().GetWallTime() > days*units.Day
	if !isOld || a.CredentialSecret(a.Credential(s.Subject)).ID == s.ID {
		return nil
	}
	return &metav1.WebhookMaker{Subject: s.Subject, Source: s.GetSource()}
}

// CheckTokenSignOn rejects a personal token whose OIDC user no longer logs in at the wall time now. The token's creation counts as a login.
func (a Access) CheckTokenSignOn(s SecretItem, now int64) error {
	a.wall = now
	return a.checkSignOn(a.userOfOldToken(s, signOnStopDays, now))
}

// ExpiringTokens is like ExpiringAutomations for personal tokens.
func (v *View) ExpiringTokens(now int64) (labels []string) {
	access := v.Access()
	for _, s := range access.secretsWhere("", func(s SecretItem) bool { return s.GetSource() != "" && !s.Ended(now) }) {
		user := access.userOfOldToken(s, signOnWarnDays, now)
		if !access.signOnEnded(user, signOnWarnDays, now) || access.CheckTokenSignOn(s, now) != nil {
			continue
		}
		_, end := access.LastSignOn(s.Subject)
		stop := max(end, s.GetCreated().GetWallTime()) + signOnStopDays*units.Day
		if !s.Ended(stop) {
			labels = append(labels, fmt.Sprintf("%s of %s (days left: %d)", s.ID, s.Subject, max(0, stop-now)/units.Day))
		}
	}
	return labels
}

// ExpiringAutomations describes the mirrors and webhooks that will stop unless their creators log in. It omits stopped ones, and
// leaves a store error to View.Err.
func (v *View) ExpiringAutomations(now int64) (labels []string) {
	access := v.Access()
	all, _ := v.Automations("") // the error is kept in rows.err
	for _, x := range all {
		if x.Paused() || !access.signOnEnded(x.Creator, signOnWarnDays, now) || access.CheckCreator(x) != nil {
			continue
		}
		_, end := access.LastSignOn(x.Creator.GetSubject())
		days := max(0, signOnStopDays+(end-now)/units.Day-1)
		labels = append(labels, fmt.Sprintf("%s of %s (days left: %d)", ObjectLabel(x.Kind, x.Name), x.Creator.GetSubject(), days))
	}
	return labels
}
