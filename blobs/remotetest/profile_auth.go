package remotetest

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"
)

// authRules describes how a service authenticates clients. The defaults follow Distribution's token authentication.
type authRules struct {
	// tokenPath is the path of the token server, or empty if the service has none. tokenHost is its host, if it is not the
	// registry's.
	tokenPath, tokenHost string
	// tokenField is the JSON field that holds the token. The default is "token".
	tokenField string
	// expiresIn is the token lifetime in seconds that the response states, or 0 if it states none.
	expiresIn int
	// acceptsBasic makes the registry accept a password in place of a token.
	acceptsBasic bool
	// unscoped makes a token carry all permissions of its owner.
	unscoped bool
	// noCatalogScope makes the token server ignore a request for catalogScope.
	noCatalogScope bool

	// rejectToken returns the response to a token request that the service rejects, or nil.
	rejectToken func(scopes []string, isUser bool) http.HandlerFunc
	// scopes replaces the scopes that a request needs.
	scopes func(c *call, standard []string) []string
	// challenge replaces the challenge for a request that is not authorized.
	challenge func(c *call, standard string) string
}

const (
	catalogScope = "registry:catalog:*"
	// userGrant is among the grants of each token that was issued for a password.
	userGrant = "user"
)

// splitScopes returns one scope for each action in scopes.
func splitScopes(scopes []string) (single []string) {
	for _, scope := range scopes {
		i := strings.LastIndex(scope, ":") + 1
		for action := range strings.SplitSeq(scope[i:], ",") {
			single = append(single, scope[:i]+action)
		}
	}
	return single
}

func (c *call) isUser() bool {
	user, password, ok := c.req.BasicAuth()
	return ok && user == c.options.User && password == c.options.Password
}

// anonymousMay reports whether a client without credentials may have a scope with one action.
func (c *call) anonymousMay(scope string) bool {
	return !c.options.Private && (strings.HasSuffix(scope, ":pull") || strings.HasSuffix(scope, ":metadata_read"))
}

func (c *call) issueToken() http.HandlerFunc {
	rules, isUser := c.options.Profile.auth, c.isUser()
	c.logins++
	if c.req.Method != http.MethodGet {
		return unsupported()
	}
	if c.req.Header.Get("Authorization") != "" && !isUser {
		return errorHandler(http.StatusUnauthorized, "UNAUTHORIZED")
	}
	scopes := strings.Fields(strings.Join(c.req.URL.Query()["scope"], " "))
	if rules.rejectToken != nil {
		if response := rules.rejectToken(scopes, isUser); response != nil {
			return response
		}
	}
	grants := slices.DeleteFunc(splitScopes(scopes), func(scope string) bool {
		return (!isUser && !c.anonymousMay(scope)) || (scope == catalogScope && rules.noCatalogScope)
	})
	if isUser {
		grants = append(grants, userGrant)
	}
	token := fmt.Sprintf("token-%d", c.logins)
	c.tokens[token] = grants
	response := map[string]any{cmp.Or(rules.tokenField, "token"): token}
	if rules.expiresIn > 0 {
		response["expires_in"] = rules.expiresIn
	}
	return reply(http.StatusOK, "application/json", encode(response))
}

// grants returns the grants of the request's bearer token, and whether the token is valid.
func (c *call) grants() ([]string, bool) {
	grants, valid := c.tokens[strings.TrimPrefix(c.req.Header.Get("Authorization"), "Bearer ")]
	return grants, valid
}

func (c *call) scope(actions string) string { return "repository:" + c.name + ":" + actions }

// neededScopes returns the scopes that the request needs.
func (c *call) neededScopes() (scopes []string) {
	switch {
	case c.kind == kindPing:
	case c.kind == kindCatalog:
		scopes = []string{catalogScope}
	case c.isRead():
		scopes = []string{c.scope("pull")}
	case c.req.Method == http.MethodDelete:
		scopes = []string{c.scope("delete")}
	default:
		scopes = []string{c.scope("pull,push")}
		if from := c.req.URL.Query().Get("from"); from != "" {
			scopes = append(scopes, "repository:"+from+":pull")
		}
	}
	if replace := c.options.Profile.auth.scopes; replace != nil {
		return replace(c, scopes)
	}
	return scopes
}

// authorize returns the challenge for a request to a profile, or nil if the request may proceed.
func (c *call) authorize() http.HandlerFunc {
	rules := c.options.Profile.auth
	if c.kind == "" || (rules.acceptsBasic && c.isUser()) {
		return nil
	}
	needed := c.neededScopes()
	grants, valid := c.grants()
	missing := slices.ContainsFunc(splitScopes(needed), func(scope string) bool {
		if rules.unscoped {
			return !slices.Contains(grants, userGrant) && !c.anonymousMay(scope)
		}
		return !slices.Contains(grants, scope)
	})
	if valid && !missing {
		return nil
	}
	origin := c.origin()
	if rules.tokenHost != "" {
		origin = c.otherHost(rules.tokenHost)
	}
	challenge := fmt.Sprintf(`Bearer realm="%s%s",service="%s"`, origin, rules.tokenPath, c.req.Host)
	if scopes := slices.DeleteFunc(needed, func(scope string) bool { return scope == userGrant }); len(scopes) > 0 {
		challenge += fmt.Sprintf(`,scope="%s"`, strings.Join(scopes, " "))
	}
	if valid {
		challenge += `,error="insufficient_scope"`
	}
	if rules.challenge != nil {
		challenge = rules.challenge(c, challenge)
	}
	return unauthorized(challenge)
}
