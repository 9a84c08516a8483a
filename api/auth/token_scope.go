package auth

import (
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

const (
	catalogScope = "registry:catalog:*"
	// mountScope allows mounting from any repository that the caller may pull, since a client cannot request a source
	// that it does not know.
	mountScope = "registry:mount:*"
	// maxScopes limits the scopes of one request. Some clients request every repository that they have ever used.
	maxScopes = 1000
)

// parseScopes parses scope parameters, each a space-separated list of type:name:actions. On success the result is not
// nil. Well-formed but unknown scopes are dropped, since granting less is allowed and clients send other registries'
// names as mount sources.
func parseScopes(values []string) ([]policy.Access, error) {
	scopes, out := strings.Fields(strings.Join(values, " ")), []policy.Access{}
	if len(scopes) > maxScopes {
		return nil, badRequest("scope: got %d, at most %d are accepted", len(scopes), maxScopes)
	}
	seen := map[policy.Access]bool{}
	add := func(repository string, verbs ...policy.Verb) {
		for _, verb := range verbs {
			if access := (policy.Access{Repository: repository, Verb: verb}); !seen[access] {
				out, seen[access] = append(out, access), true
			}
		}
	}
	for _, scope := range scopes {
		kind, name, actions, ok := splitScope(scope)
		if !ok {
			return nil, badRequest("scope: got %.80q, expected one like repository:team/app:pull,push", scope)
		}
		if kind == "registry" && name == "catalog" {
			add("", policy.List)
		}
		if scope == mountScope {
			add("", policy.Pull)
		}
		if kind != "repository" || meta.ParseRepository(name) != nil {
			continue
		}
		for action := range strings.SplitSeq(actions, ",") {
			switch verb := policy.Verb(action); verb {
			case policy.Pull, policy.Push, policy.Delete:
				add(name, verb)
			case "*":
				add(name, policy.Pull, policy.Push, policy.Delete)
			}
		}
	}
	return out, nil
}

// splitScope splits at the first and last colon, because a name may contain a port. A class, as in repository(plugin), is
// ignored.
func splitScope(scope string) (kind, name, actions string, ok bool) {
	kind, rest, _ := strings.Cut(scope, ":")
	kind, _, _ = strings.Cut(kind, "(")
	cut := strings.LastIndexByte(rest, ':')
	if kind == "" || cut < 0 {
		return "", "", "", false
	}
	name, actions = rest[:cut], rest[cut+1:]
	for part := range strings.SplitSeq(name, "/") {
		if part == "" || part == "." || strings.Contains(part, "..") || strings.Contains(part, "%") {
			return "", "", "", false
		}
	}
	return kind, name, actions, true
}

// formatScopes is the inverse of parseScopes.
func formatScopes(accesses []policy.Access) string {
	var scopes []string
	for i, a := range accesses {
		switch {
		case a.Repository == "" && a.Verb == policy.Pull:
			scopes = append(scopes, mountScope)
		case a.Repository == "":
			scopes = append(scopes, catalogScope)
		case i > 0 && accesses[i-1].Repository == a.Repository:
			scopes[len(scopes)-1] += "," + string(a.Verb)
		default:
			scopes = append(scopes, "repository:"+a.Repository+":"+string(a.Verb))
		}
	}
	return strings.Join(scopes, " ")
}
