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

// login is a caller whose password or signature is verified, but who has yet to be checked against the metadata.
type login struct {
	policy.Identity
	// secretHash is the SHA-256 of the presented robot secret or personal token. line is the fingerprint of the user's
	// htpasswd line.
	secretHash []byte
	line       string
	// cluster is the ID of the cluster that issued the token. expired is the token's expiry time if that has passed, and
	// zero otherwise.
	cluster string
	expired time.Time
	// row is the secret's row. stale is true if it was read without a quorum.
	row   *metav1.Secret
	stale bool
	// recorded is true if the login's secret or htpasswd line has a row in the metadata, or should get one.
	recorded bool
	// personID is the provider's ID of the verified person. idToken is a verified ID token or client certificate, and
	// typedName the user name sent with a token.
	personID, typedName string
	idToken             *IDToken
	// certificateExpires is the expiry of the client certificate behind the login or its token, and zero if there is none.
	certificateExpires time.Time
	// user is the row of a local user. passwordGeneration identifies the local password that the request presented, or is 0.
	user               *metav1.User
	passwordGeneration uint64
	// firstFactorOnly is true while checkFirstFactor runs.
	firstFactorOnly bool
	// needsNewToken is true if the client can fix the error by fetching another token.
	needsNewToken bool
}

// Authorize returns the sender of r if the sender has all the required permissions. With none required, it only checks
// for a login, if the registry needs one. The error's chain contains a *meta.Error of one of these kinds:
//
//   - KIND_UNAUTHENTICATED, wrapped in a *ChallengeError.
//   - KIND_DENIED.
//   - KIND_QUOTA if the login is throttled, wrapped in an error with the method RetryAfter() string.
//   - KIND_UNAVAILABLE if too many logins are waiting or the metadata is unavailable.
//
// A grant may be based on outdated state. The caller must authorize the identity again, with meta.Access in the View that
// it reads, or with meta.ActorOf in the command that it proposes.
func (a *Authenticator) Authorize(r *http.Request, required ...policy.Access) (policy.Identity, error) {
	if token := a.scannerToken(r.Header); token != "" {
		return a.authorizeScanner(r, token, required)
	}
	begin := time.Now()
	l, err := a.identify(r)
	if err == nil {
		err = a.authorizeLogin(r, l, required)
	}
	a.reportLogin(r, l, err)
	noRepository := len(required) == 0 || required[0].Repository == ""
	if err == nil && noRepository && l.Subject == policy.Anonymous && l.Scopes == nil && !isAnonymousSearch(r, required) {
		// This applies even if anonymous pulls are allowed. After a 200 from /v2/, docker would never send its
		// credentials, and regctl would take the public part of the catalog for the whole.
		err = unauthenticated("%v", errNoCredentials)
	}
	if a.cfg.Timing != nil {
		a.cfg.Timing(r.Context(), "auth", time.Since(begin))
	}
	if err != nil {
		return policy.Identity{}, a.Challenge(r, err, required...)
	}
	return l.Identity, nil
}

// SearchPath is the path that docker search and podman search request.
const SearchPath = "/v1/search"

// HarborAPIPath starts the paths of the Harbor-compatible API.
const HarborAPIPath = "/api/v2.0/"

// isAnonymousSearch reports whether r is a search by a client that has no credentials to send. docker sends its credentials
// with every search, and follows no challenge. podman, recognizable by the header, never sends them with a search. Its
// search must fail: it then reads the catalog with its credentials, and so finds the user's private repositories too.
// Clients of Harbor's API send their credentials as docker does.
func isAnonymousSearch(r *http.Request, required []policy.Access) bool {
	isSearch := r.URL.Path == SearchPath || strings.HasPrefix(r.URL.Path, HarborAPIPath)
	return isSearch && len(required) > 0 && r.Header.Get("Docker-Distribution-Api-Version") == ""
}

// Allows reports whether the rules grant one permission to an identity from Authorize, regardless of its token's scopes.
// It reads this node's local state, which is never older than an open View.
func (a *Authenticator) Allows(id policy.Identity, access policy.Access) bool {
	if id.Method == policy.MethodScan { // a scanner has access to one image, not to a repository
		return false
	}
	if a.users == nil || a.cfg.Ledger == nil {
		return a.users == nil || id.Method == ModeHtpasswd
	}
	return id.Subject != "" && a.viewLocal(func(v *meta.View) error { return v.Access().Judge(id, access) }) == nil
}

func (a *Authenticator) viewLocal(fn func(*meta.View) error) error {
	return a.cfg.Ledger.View(context.Background(), meta.Read{Local: true}, fn) // a local read does not block
}

// identify selects the authentication method by the Authorization header. On error, the login is the claimed identity, or
// nil.
func (a *Authenticator) identify(r *http.Request) (*login, error) {
	if a.users == nil {
		return &login{Identity: policy.Identity{Method: methodAnonymous}}, nil
	}
	if token, ok := bearerToken(r.Header); ok && a.cfg.Ledger != nil {
		if server := a.cfg.Elsewhere.TokenServer; server != nil && !a.tokens.hasOwnKeyID(token) {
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
		return unverifiedLogin(methodUnknown), unauthenticated("%v", err)
	}
	return a.byCredentials(r, user, password)
}

// byCredentials authenticates a user name and password. Anything that looks like a secret or an ID token is never tried
// as a password.
func (a *Authenticator) byCredentials(r *http.Request, user, password string) (*login, error) {
	if l := bySecret(user, password); l != nil && a.cfg.Ledger != nil {
		return l, nil
	}
	if token := trimSecret(password); a.cfg.Elsewhere.Issuers != nil && looksLikeJWT(token) {
		return a.byWorkload(r, user, token)
	}
	return a.byPassword(r, user, password)
}

// authorizeLogin checks a login and the required permissions against the metadata, and calls the hooks.
func (a *Authenticator) authorizeLogin(r *http.Request, l *login, required []policy.Access) (err error) {
	if a.users != nil && a.cfg.Ledger != nil {
		l.Time, l.Address = time.Now().UnixNano(), a.cfg.ClientAddress(r)
		err = a.checkLogin(r, l, required)
	}
	authenticated := err == nil || meta.KindOf(err) == metav1.Kind_KIND_DENIED
	if authenticated && !l.stale && a.cfg.Provision != nil && a.cfg.Provision(r.Context(), l.Identity) {
		err = a.checkLogin(r, l, required)
	}
	switch isCredentialCheck := l.secretHash != nil || l.idToken != nil; {
	case isCredentialCheck && authenticated:
		a.countLogin(loginOK)
	case isCredentialCheck && meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED:
		a.countLogin(loginFailed)
	}
	if authenticated && a.cfg.OnIdentity != nil {
		a.cfg.OnIdentity(r.Context(), l.Identity)
	}
	if err == nil && ((l.recorded && l.Trust == "") || l.personID != "" || l.Method == policy.MethodLocal) {
		a.queueUse(l)
	}
	return err
}

// freshStateTimeout is how long a registry without access rules waits for up-to-date state. After that it uses the local
// state, because its decisions do not depend on the cluster.
const freshStateTimeout = 500 * time.Millisecond

// checkLogin authenticates and authorizes a login against the metadata. If permissions are required, a grant from the
// local state suffices, because the caller checks those again. A denial, or a login that requires no permission, needs
// up-to-date state or, without a quorum, the stale state that pulls fall back to.
func (a *Authenticator) checkLogin(r *http.Request, l *login, required []policy.Access) error {
	ctx, initial := r.Context(), false
	localErr := a.viewLocal(func(v *meta.View) error {
		initial = v.Access().Rules().OnlyInitial()
		return a.evaluate(v, r, l, required)
	})
	if localErr == nil && len(required) > 0 {
		return nil
	}
	// Secrets, tokens and local users may depend on state that this node lacks.
	initial = initial && l.secretHash == nil && l.Scopes == nil && l.personID == "" && l.idToken == nil && l.Method != policy.MethodLocal
	if initial {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, freshStateTimeout)
		defer cancel()
	}
	err := a.cfg.Ledger.View(ctx, meta.Read{Content: !needsWrite(required) || l.Subject == policy.Anonymous}, func(v *meta.View) error {
		return a.evaluate(v, r, l, required)
	})
	if initial && meta.KindOf(err) == metav1.Kind_KIND_UNAVAILABLE {
		return localErr
	}
	return err
}

func needsWrite(required []policy.Access) bool {
	return slices.ContainsFunc(required, func(a policy.Access) bool { return a.Verb != policy.Pull })
}

// evaluate authenticates and authorizes a login against one View.
func (a *Authenticator) evaluate(v *meta.View, r *http.Request, l *login, required []policy.Access) (err error) {
	access := v.Access()
	l.stale, l.Judged, l.needsNewToken = v.Stale(), v.Index(), false
	if err := cmp.Or(a.mapWorkload(access, l), l.findAccount(access), l.checkClusterVersion(access)); err != nil {
		return err
	}
	if l.Method == methodRobot && l.secretHash != nil { // the robot of a project may log in without the project's name
		l.Subject = cmp.Or(access.RobotWithSecret(strings.TrimPrefix(l.Subject, policy.KindRobot), l.Secret), l.Subject)
	}
	if l.Subject != policy.Anonymous {
		l.Name = nameOf(l.Subject, access.Rules())
	}
	l.recorded = l.Secret != "" || (l.line != "" && recordsLines(v))
	if l.recorded {
		if l.row, err = access.Secret(l.Subject, cmp.Or(l.Secret, l.line)); err != nil {
			return err
		}
		if l.row == nil && l.stale && (l.secretHash != nil || l.Issued > v.Index()) {
			return meta.Refuse(metav1.Kind_KIND_UNAVAILABLE, metav1.Noun_NOUN_CLUSTER, "no quorum: this node cannot verify a new login")
		}
	}
	if err := cmp.Or(l.checkSecret(), a.checkUser(access, l), a.checkMapping(access, l)); err != nil {
		return err
	}
	if err := l.checkToken(v, r, required, a.cfg.Keys); err != nil {
		l.needsNewToken = true
		return err
	}
	l.Rule, err = access.Grant(l.Identity, required...)
	if l.Subject == policy.Anonymous && l.Scopes == nil && meta.KindOf(err) == metav1.Kind_KIND_UNAUTHENTICATED {
		return unauthenticated("%v", errNoCredentials)
	}
	return err
}

// nameOf returns a subject's display name for logs and lists. Without access rules, users have no prefix.
func nameOf(subject string, rules *policy.Rules) string {
	if rules.OnlyInitial() {
		return strings.TrimPrefix(subject, policy.KindUser)
	}
	return subject
}

func (a *Authenticator) countLogin(result string) {
	if a.cfg.OnLogin != nil && result != "" {
		a.cfg.OnLogin(result)
	}
}
