package auth

import (
	"cmp"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

// byForeignToken authenticates a token from an external token server. Its "access" claim grants permissions, limited to
// the server's repository patterns.
func byForeignToken(server TokenServer, token string) (*login, error) {
	t, err := server.Verify(token)
	if err != nil {
		return unverifiedLogin(methodToken), providerError(err)
	}
	if policy.CheckDescription(t.Subject) != nil || len(t.Access) > maxScopes {
		return unverifiedLogin(methodToken), unauthenticated("expected a token with one short line as its sub, "+
			"and at most %d entries of access", maxScopes)
	}
	subject := policy.KindForeign + cmp.Or(t.Subject, policy.Anonymous)
	l := &login{Identity: policy.Identity{Subject: subject, Method: methodForeign, Scopes: scopesOf(t.Access)}}
	for _, scope := range l.Scopes {
		if scope.Verb == policy.List {
			for _, pattern := range server.Repositories() {
				l.Grants = append(l.Grants, policy.Access{Repository: pattern, Verb: policy.List})
			}
		} else if policy.Covers(server.Repositories(), scope.Repository) {
			l.Grants = append(l.Grants, scope)
		}
	}
	if time.Since(t.Expires) > Leeway {
		l.expired = t.Expires
	}
	return l, nil
}

// scopesOf converts an "access" claim to scopes, and never returns nil. Servers list denied scopes with no actions, and
// do not validate names.
func scopesOf(access []Resource) []policy.Access {
	scopes := []policy.Access{}
	for _, r := range access {
		all := slices.Contains(r.Actions, "*")
		catalog := policy.Access{Verb: policy.List}
		if all && r.Type == "registry" && r.Name == "catalog" && !slices.Contains(scopes, catalog) {
			scopes = append(scopes, catalog)
		}
		if r.Type != "repository" || meta.ParseRepository(r.Name) != nil {
			continue
		}
		for _, verb := range []policy.Verb{policy.Pull, policy.Push, policy.Delete} {
			if all || slices.Contains(r.Actions, string(verb)) {
				scopes = append(scopes, policy.Access{Repository: r.Name, Verb: verb})
			}
		}
	}
	return scopes
}

// checkClusterVersion rejects external tokens until the cluster's command version supports them. Other external logins
// need no such check, because they depend on a row that cannot exist before then.
func (l *login) checkClusterVersion(access meta.Access) error {
	if l.Method != methodForeign {
		return nil
	}
	return checkExternalLoginsSupported(access)
}
