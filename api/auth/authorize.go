package auth

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// login is a caller whose password or signature is proven, and whom the ledger has yet to confirm.
type login struct {
	policy.Identity
	// sum is the SHA-256 of the random secret that the caller brought; line the fingerprint of their htpasswd line.
	sum  []byte
	line string
	// cluster is the one that gave out the caller's token; expired is when that ended, zero if it has not.
	cluster string
	expired time.Time
	// row is that of the secret, and stale says that it is of a state without a quorum.
	row   *metav1.Secret
	stale bool
	// recorded says that the login has a row, or would get one.
	recorded bool
	// person is the id of whom the directory has proven; idToken is proven too, and was sent under the user name typed.
	person, typed string
	idToken       *IDToken
	// renew says that the refusal is one that clients mend by fetching another token.
	renew bool
}

// Authorize answers who sends r, if they may do all that is asked; nothing asked means "who has logged in, if
// login is required". A refusal is a *meta.Error in the chain, of KIND_UNAUTHENTICATED (with *ChallengeError around
// it), KIND_DENIED, KIND_QUOTA when the login is braked (with an error around it that has the method RetryAfter() string),
// or KIND_UNAVAILABLE when too many logins wait or the ledger does not answer.
//
// A yes to what is asked may be that of an old state: judge the identity again, by meta.Access in the View that reads or by
// meta.ActorOf in the command.
func (a *Authenticator) Authorize(r *http.Request, asked ...policy.Access) (policy.Identity, error) {
	if token := a.scannerToken(r.Header); token != "" {
		return a.authorizeScanner(r, token, asked)
	}
	begin := time.Now()
	l, err := a.identify(r)
	if err == nil {
		err = a.admit(r, l, asked)
	}
	a.report(r, l, err)
	if err == nil && (len(asked) == 0 || asked[0].Repository == "") && l.Subject == policy.Anonymous && l.Scopes == nil {
		// Also where anonymous may pull. After a 200 at /v2/ docker would never send its credentials, and regctl would take
		// the public part of the catalog for the whole.
		err = unauthenticated("%v", errNoCredentials)
	}
	if a.cfg.Timing != nil {
		a.cfg.Timing(r.Context(), "auth", time.Since(begin))
	}
	if err != nil {
		return policy.Identity{}, a.Challenge(r, err, asked...)
	}
	return l.Identity, nil
}

// Allows says whether rules allow id, as Authorize answered it, one thing; its token's scopes are not asked. It reads this
// node's own state, which is never older than a View that is open.
func (a *Authenticator) Allows(id policy.Identity, access policy.Access) bool {
	if id.Method == policy.MethodScan { // it has no repository, only an image
		return false
	}
	if a.users == nil || a.cfg.Ledger == nil {
		return a.users == nil || id.Method == ModeHtpasswd
	}
	return id.Subject != "" && a.local(func(v *meta.View) error { return v.Access().Judge(id, access) }) == nil
}

func (a *Authenticator) local(fn func(*meta.View) error) error {
	return a.cfg.Ledger.View(context.Background(), meta.Read{Local: true}, fn) // waits for nothing
}

// identify chooses the way in by the Authorization header. With a refusal, the login is who was claimed; nil: nobody.
func (a *Authenticator) identify(r *http.Request) (*login, error) {
	if a.users == nil {
		return &login{Identity: policy.Identity{Method: methodAnonymous}}, nil
	}
	if token, ok := bearerToken(r.Header); ok && a.cfg.Ledger != nil {
		if server := a.cfg.Elsewhere.TokenServer; server != nil && !a.tokens.ours(token) {
			return byForeignToken(server, token)
		}
		return a.byToken(token)
	}
	return a.byBasic(r)
}

func (a *Authenticator) byBasic(r *http.Request) (*login, error) {
	user, password, err := basicCredentials(r.Header.Values("Authorization"))
	switch {
	case errors.Is(err, errNoCredentials) && a.cfg.Ledger != nil:
		return &login{Identity: policy.Identity{Subject: policy.Anonymous, Method: methodAnonymous}}, nil
	case errors.Is(err, errNoCredentials):
		return nil, unauthenticated("%v", err)
	case err != nil:
		return claimed(methodUnknown), unauthenticated("%v", err)
	}
	return a.byCredentials(r, user, password)
}

// byCredentials never tries as a password what looks like a random secret or an ID token.
func (a *Authenticator) byCredentials(r *http.Request, user, password string) (*login, error) {
	if l := bySecret(user, password); l != nil && a.cfg.Ledger != nil {
		return l, nil
	}
	if token := bare(password); a.cfg.Elsewhere.Issuers != nil && likeJWT(token) {
		return a.byWorkload(r, user, token)
	}
	return a.byPassword(r, user, password)
}

// admit has the ledger confirm a login and judge what is asked, and tells who wants to know.
func (a *Authenticator) admit(r *http.Request, l *login, asked []policy.Access) (err error) {
	if a.users != nil && a.cfg.Ledger != nil {
		l.Time, l.Address = time.Now().UnixNano(), a.cfg.ClientAddress(r)
		err = a.consult(r, l, asked)
	}
	known := err == nil || meta.KindOf(err) == metav1.Kind_KIND_DENIED
	switch first := l.sum != nil || l.idToken != nil; {
	case first && known:
		a.counted(loginOK)
	case first && meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED:
		a.counted(loginFailed)
	}
	if known && a.cfg.OnIdentity != nil {
		a.cfg.OnIdentity(r.Context(), l.Identity)
	}
	if err == nil && (l.recorded && l.Trust == "" || l.person != "") {
		a.used(l)
	}
	return err
}

// initialPatience is how long a door without rules waits for a fresh state. Its answers need no cluster.
const initialPatience = 500 * time.Millisecond

// consult takes a yes of this node's own state where somebody judges again. A no, and a bare login, need a fresh state,
// or without a quorum the one that pulls fall back to.
func (a *Authenticator) consult(r *http.Request, l *login, asked []policy.Access) error {
	ctx, initial := r.Context(), false
	own := a.local(func(v *meta.View) error {
		initial = v.Access().Rules().OnlyInitial()
		return a.judge(v, r, l, asked)
	})
	if own == nil && len(asked) > 0 {
		return nil
	}
	initial = initial && l.sum == nil && l.Scopes == nil && l.person == "" && l.idToken == nil // secrets and tokens tell of a state that this node may lack
	if initial {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, initialPatience)
		defer cancel()
	}
	err := a.cfg.Ledger.View(ctx, meta.Read{Content: !writes(asked) || l.Subject == policy.Anonymous}, func(v *meta.View) error {
		return a.judge(v, r, l, asked)
	})
	if initial && meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE {
		return own
	}
	return err
}

func writes(asked []policy.Access) bool {
	return slices.ContainsFunc(asked, func(a policy.Access) bool { return a.Verb != policy.Pull })
}

// judge is all that one state says of a request.
func (a *Authenticator) judge(v *meta.View, r *http.Request, l *login, asked []policy.Access) (err error) {
	access := v.Access()
	l.stale, l.Judged, l.renew = v.Stale(), v.Index(), false
	if err := cmp.Or(a.mapWorkload(access, l), l.findAccount(access), l.confirmVersion(access)); err != nil {
		return err
	}
	if l.Subject != policy.Anonymous {
		l.Name = nameOf(l.Subject, access.Rules())
	}
	if l.recorded = l.Secret != "" || l.line != "" && recordsLines(v); l.recorded {
		if l.row, err = access.Secret(l.Subject, cmp.Or(l.Secret, l.line)); err != nil {
			return err
		}
		if l.row == nil && l.stale && (l.sum != nil || l.Issued > v.Index()) {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum: this node cannot verify a new login")
		}
	}
	if err := cmp.Or(l.confirmSecret(), a.confirmUser(l), a.confirmTrust(access, l)); err != nil {
		return err
	}
	if err := l.confirmToken(v, r, asked); err != nil {
		l.renew = true
		return err
	}
	l.Rule, err = access.Grant(l.Identity, asked...)
	if l.Subject == policy.Anonymous && l.Scopes == nil && meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED {
		return unauthenticated("%v", errNoCredentials)
	}
	return err
}

// nameOf is what logs and lists call a subject: without rules, a user has the bare name.
func nameOf(subject string, rules *policy.Rules) string {
	if rules.OnlyInitial() {
		return strings.TrimPrefix(subject, policy.KindUser)
	}
	return subject
}

func (a *Authenticator) counted(result string) {
	if a.cfg.OnLogin != nil && result != "" {
		a.cfg.OnLogin(result)
	}
}
