package remote

import (
	"net/http"
	"regexp"
	"slices"
	"strings"
)

const (
	basic, bearer = "basic", "bearer"
	// maxChallenge limits the bytes of a challenge's realm, service and scope together.
	maxChallenge = 4 << 10
	// insufficientScope and invalidToken are error codes of a challenge (RFC 6750).
	insufficientScope, invalidToken = "insufficient_scope", "invalid_token"
)

var (
	// challengePart matches a scheme, or a parameter and its value. Beyond RFC 9110, it accepts single quotes, a missing
	// closing quote, and an unquoted scope with several actions.
	challengePart = regexp.MustCompile(`([\w.-]+)(\s*=\s*(?:"((?:[^"\\]|\\.)*)"?|'([^']*)'|([^\s,;]*(?:,(?:pull|push|delete)\b)*)))?`)
	quotedPair    = regexp.MustCompile(`\\(.)`)
)

// challenge says how to authenticate a request. An empty scheme means that no authentication is required.
type challenge struct {
	scheme, realm, service string
	// scope is a space-separated list of scopes.
	scope string
}

// parseChallenge parses WWW-Authenticate, and also returns its error code, if any. It prefers Bearer with a realm to
// Basic, so that the password is sent less often.
func parseChallenge(h http.Header) (best challenge, code string) {
	var all []challenge
	for _, line := range h.Values("Www-Authenticate") {
		for _, part := range challengePart.FindAllStringSubmatch(line, -1) {
			name, value := strings.ToLower(part[1]), strings.TrimSpace(quotedPair.ReplaceAllString(part[3], "$1")+part[4]+part[5])
			if part[2] == "" {
				all = append(all, challenge{scheme: name})
			} else if len(all) > 0 && all[len(all)-1].scheme == bearer {
				all[len(all)-1].set(name, value)
				if name == "error" && code != insufficientScope {
					code = strings.ToLower(value)
				}
			}
		}
	}
	for _, c := range all {
		if c.rank() > best.rank() {
			best = c
		}
	}
	return best, code
}

func (c *challenge) set(name, value string) {
	if len(c.realm)+len(c.service)+len(c.scope)+len(value) > maxChallenge {
		return
	}
	switch name {
	case "realm":
		c.realm = value
	case "service":
		c.service = value
	case "scope":
		c.scope = mergeScopes(c.scope, value)
	}
}

// rank orders challenges by preference. Unknown schemes have rank 0.
func (c challenge) rank() int {
	switch {
	case c.scheme == bearer && c.realm != "":
		return 3
	case c.scheme == basic:
		return 2
	case c.scheme == bearer:
		return 1
	}
	return 0
}

// sameIssuer reports whether two challenges differ at most in their scopes.
func (c challenge) sameIssuer(other challenge) bool {
	return c.scheme == other.scheme && c.realm == other.realm && c.service == other.service
}

// mergeScopes returns the union of two scope lists, with one entry for each resource. The resources of a come first,
// because some token servers read only the first scope.
func mergeScopes(a, b string) string {
	var resources []string
	actions := map[string][]string{}
	for scope := range strings.FieldsSeq(a + " " + b) {
		at := strings.LastIndexByte(scope, ':') + 1
		resource, list := scope[:at], strings.Split(scope[at:], ",")
		if at == 0 { // an opaque scope, such as "aws" at ECR Public
			resource, list = scope, []string{""}
		}
		if actions[resource] == nil {
			resources = append(resources, resource)
		}
		for _, action := range list {
			if !slices.Contains(actions[resource], action) {
				actions[resource] = append(actions[resource], action)
			}
		}
	}
	for i, resource := range resources {
		resources[i] += strings.Join(actions[resource], ",")
	}
	return strings.Join(resources, " ")
}

// coversScope reports whether the list have includes every action of the list want.
func coversScope(have, want string) bool { return mergeScopes(have, want) == mergeScopes(have, "") }
