package auth

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

func likeJWT(s string) bool {
	return (strings.HasPrefix(s, "ey") || strings.HasPrefix(s, "ew")) && strings.Count(s, ".") == 2 && len(s) > bcryptReads
}

// byIDToken proves a token. Whose it is, the state says.
func (a *Authenticator) byIDToken(r *http.Request, user, token string) (*login, error) {
	if a.cfg.Elsewhere.Issuers == nil {
		return claimed(methodWorkload), unauthenticated("this registry does not accept ID tokens: auth.oidc is not configured")
	}
	proven, err := a.cfg.Elsewhere.Issuers.Verify(r.Context(), token)
	if err != nil {
		err = refusalOf(err)
		a.counted(resultOf(err))
		return claimed(methodWorkload), err
	}
	return &login{idToken: proven, typed: user, Identity: policy.Identity{Method: methodWorkload}}, nil
}

// byWorkload takes an ID token as a password.
func (a *Authenticator) byWorkload(r *http.Request, user, token string) (*login, error) {
	l, err := a.byIDToken(r, user, token)
	if err == nil && l.idToken.Person != nil {
		return claimed(policy.MethodOIDC), unauthenticated("a person's ID token cannot be used as a password: run `pontoon login`")
	}
	return l, err
}

// mapWorkload finds the robot of an ID token (AUTH-11).
func (a *Authenticator) mapWorkload(access meta.Access, l *login) error {
	token := l.idToken
	if token == nil {
		return nil
	}
	mapped := slices.DeleteFunc(access.Rules().Mapped(token.Issuer, token.Claims), func(t policy.Trusted) bool {
		return a.CheckTrust(token.Issuer, t.Claims) != nil // the issuer may have been another when it was written
	})
	if len(mapped) == 0 {
		return unauthenticated("the ID token is valid, but no robot trusts its claims (issuer %s, sub %.200q)%s", token.Issuer, token.subject(), a.nearest(access.Rules(), token))
	}
	chosen, err := choose(access.Rules(), mapped, policy.KindRobot+l.typed)
	l.Subject, l.Trust = chosen.Subject, chosen.ID
	return err
}

// choose takes the robot that is named, or else the one that trusted the token first: any admin of a project can write a mapping
// for another's workload, and must not take its logins away by that. Between robots of one owner it does not guess.
func choose(rules *policy.Rules, mapped []policy.Trusted, named string) (policy.Trusted, error) {
	if i := slices.IndexFunc(mapped, func(t policy.Trusted) bool { return t.Subject == named }); i >= 0 {
		return mapped[i], nil
	}
	first := slices.MinFunc(mapped, func(a, b policy.Trusted) int { return cmp.Compare(a.Since, b.Since) })
	for _, t := range mapped {
		if t.Subject != first.Subject && (t.Since == first.Since || slices.Equal(rules.Owner(t.Subject), rules.Owner(first.Subject))) {
			return policy.Trusted{}, unauthenticated("several robots trust this ID token, such as %s and %s: log in with the name of one as the user", first.Subject, t.Subject)
		}
	}
	return first, nil
}

// nearest names the claims in which a token differs from a mapping, if the others show that it is no stranger's.
func (a *Authenticator) nearest(rules *policy.Rules, token *IDToken) string {
	for _, t := range rules.Mappings(token.Issuer) {
		met, differ := map[string][]string{}, []string{}
		for name, patterns := range t.Claims {
			if policy.MatchesClaims(map[string][]string{name: patterns}, token.Claims) {
				met[name] = patterns
			} else {
				differ = append(differ, fmt.Sprintf("%s %.100q", name, strings.Join(token.Claims[name], " ")))
			}
		}
		if slices.Sort(differ); len(met) > 0 && a.CheckTrust(token.Issuer, met) == nil {
			return fmt.Sprintf(": %s does not take %s", t.Subject, strings.Join(differ, ", "))
		}
	}
	return ""
}

func (t *IDToken) subject() string { return strings.Join(t.Claims["sub"], " ") }

// CheckTrust says why this node would let nobody in by a mapping.
func (a *Authenticator) CheckTrust(issuer string, claims map[string][]string) error {
	if a.cfg.Elsewhere.Issuers == nil {
		return fmt.Errorf("issuer %s: this node has no auth.oidc", issuer)
	}
	return a.cfg.Elsewhere.Issuers.CheckTrust(issuer, claims)
}

// confirmTrust ends what was given for the ID tokens of an issuer that this node no longer believes.
func (a *Authenticator) confirmTrust(access meta.Access, l *login) error {
	if t := access.Rules().Trust(l.Subject, l.Trust); t != nil && a.CheckTrust(t.GetIssuer(), policy.ClaimsOf(t)) != nil {
		return unauthenticated("%s logged in by the issuer %s, which this node's configuration no longer allows", l.Subject, t.GetIssuer())
	}
	return nil
}
