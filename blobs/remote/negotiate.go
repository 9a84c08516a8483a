package remote

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"
)

// maxAttempts limits how often one request is sent or a token is sought for it. It allows for a refused first guess, an
// expired token and a wider scope in a row.
const maxAttempts = 5

// harborService is the service in the challenges of every Harbor.
const harborService = "harbor-registry"

// harborReplicationAgent is the only User-Agent whose requests Harbor does not record as pulls.
const harborReplicationAgent = "harbor-registry-client"

// staleTokenPattern matches the message of a 403 that is about the token itself, not about its permissions.
var staleTokenPattern = regexp.MustCompile(`(?i)(invalid|expired|revoked) token|token (is |has |was |has been )?(invalid|expired|revoked)`)

// negotiation is the state of one request while the client looks for credentials that the registry accepts.
type negotiation struct {
	*Client
	r *request
	// chal is the challenge for the next attempt, and refused the token that the registry rejected last.
	chal    challenge
	refused string
	// adopted is true if the scheme and the token server come from a response to this request.
	adopted bool
	// Each of these steps is taken at most once.
	rediscovered, replacedToken, renewedLogin, triedBasic bool
}

// do sends an authenticated request and returns a 2xx response, whose Body the caller must close, or an error. It starts
// with the challenge that last worked for such a request or else, to save a round trip, with the challenge of /v2/ and
// the usual scope. From there it follows the registry's challenges.
func (c *Client) do(ctx context.Context, r *request) (*response, error) {
	root, err := c.knownChallenge(ctx)
	if err != nil {
		return nil, err
	}
	first, ok := c.learned.get(r.class())
	if !ok {
		first = *root
		first.scope = r.scope
	}
	n := &negotiation{Client: c, r: r, chal: first}
	resp, err := n.run(ctx)
	if n.chal != first && !errors.Is(err, ErrDenied) {
		c.learned.put(r.class(), n.chal)
	}
	return resp, err
}

func (n *negotiation) run(ctx context.Context) (resp *response, err error) {
	for range maxAttempts {
		var again bool
		if resp, again, err = n.attempt(ctx); !again {
			break
		}
	}
	return resp, err
}

// attempt sends the request once. If again is true, the attempt failed with err and another may succeed.
func (n *negotiation) attempt(ctx context.Context) (_ *response, again bool, err error) {
	creds, err := n.authenticate(ctx, n.chal, n.refused)
	if err != nil {
		resp, again, err := n.afterLoginError(ctx, err)
		if err != nil && !again && !errors.Is(err, ErrLimited) {
			again = n.fallBackToBasic(ctx)
		}
		return resp, again, err
	}
	resp, err := n.send(ctx, n.r, creds)
	if err != nil || resp.StatusCode/100 == 2 {
		return resp, false, err
	}
	e := resp.readError()
	switch {
	case !sameOrigin(resp.from, n.root):
		resp, err = n.answerRedirectTarget(ctx, n.r, resp, e)
		return resp, false, err
	case errors.Is(e.Kind, ErrNotFound):
		return nil, false, n.confirmNotFound(ctx, resp, e)
	case !n.adapt(ctx, resp, e, creds):
		e.needsScope = slices.ContainsFunc(strings.Fields(n.chal.scope), func(scope string) bool {
			return !strings.HasSuffix(scope, ":pull")
		})
		return nil, false, e
	case n.r.stream != nil: // prepare the credentials for the caller's retry
		if _, err := n.authenticate(ctx, n.chal, n.refused); err != nil {
			return nil, false, err
		}
		e.Kind = ErrUnavailable
		return nil, false, e
	}
	return nil, true, e
}

// adapt changes the negotiation according to an error response, and reports whether another attempt may succeed.
func (n *negotiation) adapt(ctx context.Context, resp *response, e *Error, creds credentials) bool {
	latest, code := parseChallenge(resp.Header)
	denied := e.Status == http.StatusUnauthorized || e.Status == http.StatusForbidden
	if latest.scheme == bearer && latest.realm == "" && n.chal.scheme == bearer {
		latest.realm, latest.service = n.chal.realm, n.chal.service
	}
	if denied && latest.scheme == basic && creds.token != "" {
		latest = n.challengeBehindBasic(ctx)
	}
	switch {
	case denied && latest.scheme == basic && n.chal.scheme == bearer && n.isAnonymous(ctx):
		// Only a new token can help. Artifactory's referrers route accepts tokens, but its challenge is always Basic.
		again := creds.token != "" && !n.replacedToken && !n.r.expectDenial
		n.refused, n.replacedToken = creds.token, true
		return again
	case denied && code == invalidToken && creds.token != "" && !n.replacedToken && !latest.sameIssuer(n.chal):
		// nvcr.io names another token server for an expired token, and that server denies anonymous clients
		// (NVIDIA/nvidia-container-toolkit#1945).
		n.refused, n.replacedToken = creds.token, true
		return true
	case denied && latest.scheme != "" && !latest.sameIssuer(n.chal):
		latest.scope = mergeScopes(latest.scope, n.r.scope)
		n.refused = cmp.Or(creds.token, n.refused) // the negotiation may return to this token's server
		n.adopt(latest, false)
		return true
	case denied && latest.scheme == bearer && !coversScope(n.chal.scope, latest.scope):
		n.chal.scope = mergeScopes(latest.scope, n.chal.scope)
		if len(n.chal.scope) > maxChallenge {
			n.chal.scope = latest.scope
		}
		return true
	case denied && n.chal.scheme == basic && !n.renewedLogin:
		n.renewedLogin = true
		return n.renew(ctx, creds.login)
	case code == insufficientScope: // a new token would have the same permissions and cost a login
		return false
	case creds.token != "" && !n.replacedToken && n.mayRejectToken(e, latest):
		n.refused, n.replacedToken = creds.token, true
		return true
	}
	return false
}

// challengeBehindBasic returns the challenge to follow after a token was rejected with a Basic challenge. Harbor sends
// that for an expired token and a missing action too, and names the scope only to requests without credentials.
func (n *negotiation) challengeBehindBasic(ctx context.Context) challenge {
	if n.r.stream != nil {
		return n.chal
	}
	if !n.rediscovered {
		n.rediscovered = true
		resp, err := n.send(ctx, n.r, credentials{})
		if err != nil {
			return n.chal
		}
		resp.discard()
		if latest, _ := parseChallenge(resp.Header); latest.rank() > 1 && sameOrigin(resp.from, n.root) {
			return latest
		}
		return n.chal
	}
	return challenge{scheme: basic}
}

// mayRejectToken reports whether an error may mean that the token was revoked or expired early. Docker Hub has signaled
// that with a 401 without a challenge, and ECR Public signals it with 400 DENIED.
func (n *negotiation) mayRejectToken(e *Error, latest challenge) bool {
	switch e.Status {
	case http.StatusUnauthorized:
		return latest.scheme != "" || !n.r.expectDenial
	case http.StatusForbidden:
		return latest.scheme == bearer || staleTokenPattern.MatchString(e.Message)
	case http.StatusBadRequest:
		return e.Code == "DENIED" || n.r.method == http.MethodHead
	}
	return false
}

// adopt switches to another scheme or token server. That applies only to this class of requests, because Harbor requires
// Basic just for its catalog, unless the challenge of /v2/ is outdated.
func (n *negotiation) adopt(latest challenge, outdated bool) {
	n.chal, n.adopted = latest, true
	if outdated || n.r.url == n.root || n.challenge.Load().scheme == "" {
		n.challenge.Store(&latest)
	}
}

// afterLoginError handles a failure to get a token. The scope or the token server may have been a wrong guess, so it
// sends the request without credentials to read the request's own challenge.
func (n *negotiation) afterLoginError(ctx context.Context, loginErr error) (_ *response, again bool, err error) {
	if ctx.Err() != nil || n.chal.scheme != bearer || n.r.stream != nil || errors.Is(loginErr, ErrLimited) {
		return nil, false, loginErr
	}
	if !n.rediscovered && (!n.adopted || errors.Is(loginErr, ErrDenied)) {
		n.rediscovered = true
		resp, err := n.send(ctx, n.r, credentials{})
		if err != nil {
			return nil, false, err
		}
		// With a login, an anonymous read could show less than the login would.
		if resp.StatusCode/100 == 2 && (!n.r.isRead() || n.isAnonymous(ctx)) {
			return resp, false, nil
		}
		resp.discard()
		latest, _ := parseChallenge(resp.Header)
		latest.scope = cmp.Or(latest.scope, n.chal.scope)
		if latest.rank() > 1 && sameOrigin(resp.from, n.root) {
			if !latest.sameIssuer(n.chal) {
				n.adopt(latest, errors.Is(loginErr, ErrUnavailable))
				return nil, true, loginErr
			}
			if errors.Is(loginErr, ErrDenied) && (!coversScope(n.chal.scope, latest.scope) || !coversScope(latest.scope, n.chal.scope)) {
				n.chal = latest
				return nil, true, loginErr
			}
		}
	}
	if n.chal.scope == catalogScope && errors.Is(loginErr, ErrDenied) { // Quay rejects this scope, and requires none
		n.chal.scope = ""
		return nil, true, loginErr
	}
	return nil, false, loginErr
}

// fallBackToBasic switches to Basic after a failed login at a Harbor's token server on another origin, and reports whether it did.
// Before 2.14, Harbor names its external URL as the token server, even if that name now belongs to another registry. Other
// registries may ignore a password, and respond as to an anonymous client.
func (n *negotiation) fallBackToBasic(ctx context.Context) bool {
	if ctx.Err() != nil || n.triedBasic || n.chal.scheme != bearer || n.chal.service != harborService {
		return false
	}
	realm, err := n.root.Parse(n.chal.realm)
	if err != nil || sameOrigin(realm, n.root) || n.isAnonymous(ctx) {
		return false
	}
	n.triedBasic = true
	n.adopt(challenge{scheme: basic}, true)
	return true
}

// answerRedirectTarget handles an error from another origin. If that is a registry with a challenge of its own, as behind
// a gateway, it repeats a read there with an anonymous token (REMOTE-3).
func (c *Client) answerRedirectTarget(ctx context.Context, r *request, resp *response, e *Error) (*response, error) {
	var creds credentials
	for range 2 { // the first token may come from the cache and have expired
		chal, code := parseChallenge(resp.Header)
		if e.Status != http.StatusUnauthorized || chal.scheme != bearer || !r.isRead() || (code == insufficientScope && creds.token != "") {
			break
		}
		redirected := *r
		redirected.url, chal.scope = resp.from, cmp.Or(chal.scope, r.scope)
		var err error
		if creds, err = c.token(ctx, chal, resp.from, creds.token); err != nil {
			if loginErr, ok := errors.AsType[*Error](err); ok {
				return nil, resp.redirectedError(loginErr, r.url)
			}
			return nil, err
		}
		if resp, err = c.follow(ctx, &redirected, creds); err != nil || resp.StatusCode/100 == 2 {
			return resp, err
		}
		e = resp.readError()
	}
	return nil, resp.redirectedError(e, r.url)
}

// isRegistryChallenge reports whether a response is a registry's request for a token.
func (resp *response) isRegistryChallenge() bool {
	chal, _ := parseChallenge(resp.Header)
	return resp.StatusCode == http.StatusUnauthorized && chal.scheme == bearer && strings.Contains(resp.from.Path, "/v2/")
}
