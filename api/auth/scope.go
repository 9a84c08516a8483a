package auth

import (
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

const (
	catalogScope = "registry:catalog:*"
	// mountScope lets a mount take a blob from wherever the caller may pull: a client cannot ask for a source that it does not know.
	mountScope = "registry:mount:*"
	// maxScopes bounds the scopes of one request. Some clients ask again for every repository that they have met.
	maxScopes = 1000
)

// parseScopes reads values of the parameter scope, each of any number of type:name:actions between blanks. The answer is
// never nil. What is well formed and means nothing here is left out, since granting less is no error: clients name sources of
// mounts in other registries' words.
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

// splitScope cuts at the first and the last colon, since a name may hold a host's port. A class, as in repository(plugin),
// counts for nothing.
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

// formatScopes spells what parseScopes reads.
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
