package auth

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/internal/passwords"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

func looksLikeJWT(s string) bool {
	return (strings.HasPrefix(s, "ey") || strings.HasPrefix(s, "ew")) && strings.Count(s, ".") == 2 && len(s) > passwords.BcryptMaxLen
}

// byIDToken verifies an ID token. Its subject is resolved later, against the metadata. accessToken may be empty.
func (a *Authenticator) byIDToken(r *http.Request, user, token, accessToken string) (*login, error) {
	if a.cfg.Elsewhere.Issuers == nil {
		return unverifiedLogin(methodWorkload), unauthenticated("this registry does not accept ID tokens: auth.oidc is not configured")
	}
	idToken, err := a.cfg.Elsewhere.verify(r.Context(), token, accessToken)
	if err != nil {
		if r.URL.Path == LoginPath { // a token that is sent as a password lacks the claims of the userinfo endpoint
			a.suspendIfNotAdmitted(r.Context(), err)
		}
		err = providerError(err)
		a.countLogin(resultOf(err))
		return unverifiedLogin(methodWorkload), err
	}
	return &login{idToken: idToken, typedName: user, Identity: policy.Identity{Method: methodWorkload, Workload: idToken.spiffeID()}}, nil
}

// byWorkload authenticates a workload's ID token that was sent as a password.
func (a *Authenticator) byWorkload(r *http.Request, user, token string) (*login, error) {
	l, err := a.byIDToken(r, user, token, "")
	if err == nil && l.idToken.Person != nil {
		return unverifiedLogin(policy.MethodOIDC), unauthenticated("a person's ID token cannot be used as a password: run `pontoon login`")
	}
	return l, err
}

// mapWorkload finds the robot that trusts an ID token (AUTH-11).
func (a *Authenticator) mapWorkload(access meta.Access, l *login) error {
	token := l.idToken
	if token == nil {
		return nil
	}
	mapped := slices.DeleteFunc(access.Rules().Mapped(token.Issuer, token.Claims), func(t policy.Trusted) bool {
		return a.CheckTrust(token.Issuer, t.Claims) != nil // the issuer's configuration may have changed since the mapping was written
	})
	credential := "ID token"
	if !l.certificateExpires.IsZero() {
		credential = "client certificate"
	}
	if len(mapped) == 0 {
		return unauthenticated("the %s is valid, but no robot trusts its claims (issuer %s, sub %.200q)%s",
			credential, token.Issuer, token.subject(), a.describeNearMatch(access.Rules(), token))
	}
	mapped = slices.DeleteFunc(mapped, func(t policy.Trusted) bool { return a.issuerChanged(access, token.Issuer, t.Since) })
	if len(mapped) == 0 {
		return unauthenticated("the mapping for this %s was written for another URL of the issuer %s: ask an admin to %s",
			credential, token.Issuer, issuerAdvice)
	}
	chosen, err := chooseRobot(access.Rules(), mapped, policy.KindRobot+l.typedName)
	if err != nil && !l.certificateExpires.IsZero() {
		return unauthenticated("several robots trust the client certificate %.200q: narrow their trust mappings so that one matches",
			l.Workload)
	}
	l.Subject, l.Trust = chosen.Subject, chosen.ID
	return err
}

// chooseRobot returns the named robot, or else the one with the oldest mapping. Any project administrator can write a
// mapping for another project's workload, and that must not take over its logins. A tie, or several robots of one owner,
// is an error.
func chooseRobot(rules *policy.Rules, mapped []policy.Trusted, named string) (policy.Trusted, error) {
	if i := slices.IndexFunc(mapped, func(t policy.Trusted) bool { return t.Subject == named }); i >= 0 {
		return mapped[i], nil
	}
	first := slices.MinFunc(mapped, func(a, b policy.Trusted) int { return cmp.Compare(a.Since, b.Since) })
	for _, t := range mapped {
		if t.Subject != first.Subject && (t.Since == first.Since || slices.Equal(rules.Owner(t.Subject), rules.Owner(first.Subject))) {
			return policy.Trusted{}, unauthenticated("several robots trust this ID token, such as %s and %s: "+
				"log in with the name of one as the user", first.Subject, t.Subject)
		}
	}
	return first, nil
}

// describeNearMatch lists the claims in which a token differs from a mapping, but only if the matching claims show that
// the token is not an outsider's.
func (a *Authenticator) describeNearMatch(rules *policy.Rules, token *IDToken) string {
	for _, t := range rules.Mappings(token.Issuer) {
		matching, differing := map[string][]string{}, []string{}
		for name, patterns := range t.Claims {
			if policy.MatchesClaims(map[string][]string{name: patterns}, token.Claims) {
				matching[name] = patterns
			} else {
				differing = append(differing, fmt.Sprintf("%s %.100q", name, strings.Join(token.Claims[name], " ")))
			}
		}
		slices.Sort(differing)
		if len(matching) > 0 && a.CheckTrust(token.Issuer, matching) == nil {
			return fmt.Sprintf(": %s does not take %s", t.Subject, strings.Join(differing, ", "))
		}
	}
	return ""
}

func (t *IDToken) subject() string { return strings.Join(t.Claims["sub"], " ") }

// CheckTrust returns an error if this node would accept no login through the given trust mapping.
func (a *Authenticator) CheckTrust(issuer string, claims map[string][]string) error {
	if a.cfg.Elsewhere.Issuers == nil {
		return fmt.Errorf("issuer %s: this node has no auth.oidc", issuer)
	}
	return a.cfg.Elsewhere.Issuers.CheckTrust(issuer, claims)
}

// checkMapping rejects credentials obtained through a trust mapping that this node's configuration no longer allows.
func (a *Authenticator) checkMapping(access meta.Access, l *login) error {
	t := access.Rules().Trust(l.Subject, l.Trust)
	if t == nil {
		return nil
	}
	if a.CheckTrust(t.GetIssuer(), policy.ClaimsOf(t)) != nil || a.issuerChanged(access, t.GetIssuer(), t.GetSince()) {
		return unauthenticated("%s logged in by the issuer %s, which this node's configuration no longer allows", l.Subject, t.GetIssuer())
	}
	return nil
}

const issuerAdvice = "correct the claims for the new issuer or, if they are still right, remove the mapping and add it again"

// issuerChanged reports whether an issuer had another URL when a policy revision added a mapping. It ignores trailing slashes.
func (a *Authenticator) issuerChanged(access meta.Access, issuer string, revision uint64) bool {
	if a.cfg.IssuerURLs[issuer] == "" && !a.cfg.Standby { // a standby has only the records of the other site
		issuer += meta.PerSite
	}
	then, now := access.IssuerURL(issuer, revision), a.cfg.IssuerURLs[issuer]
	return then != "" && now != "" && strings.TrimRight(then, "/") != strings.TrimRight(now, "/")
}

// checkIssuerURLs reports the robots with a mapping for which issuerChanged is true.
func (a *Authenticator) checkIssuerURLs(context.Context) error {
	var robots []string
	_ = a.viewLocal(func(v *meta.View) error { // other checks report an unreadable state
		for name := range a.cfg.IssuerURLs {
			issuer := strings.TrimSuffix(name, meta.PerSite)
			for _, t := range v.Access().Rules().Mappings(issuer) {
				if a.issuerChanged(v.Access(), issuer, t.Since) {
					robots = append(robots, t.Subject)
				}
			}
		}
		return nil
	})
	return listProblem("trust mappings do not apply, because their issuer's URL has changed", robots, issuerAdvice)
}
