package meta

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Webhooks, mirrors and remotes are named PROJECT/NAME if they belong to a project, and NAME if they are registry-wide.

// maxChoices limits the names that an error lists for an ambiguous name.
const maxChoices = 10

// namePrefix returns the prefix of the names in a project, or "" if project is empty.
func namePrefix(project string) string {
	if project == "" {
		return ""
	}
	return project + "/"
}

// namesIn returns the names in a key range that belong to a project, or the registry-wide names if project is empty.
func (r *rows) namesIn(in byte, project string) (names []string) {
	r.scan(append(prefixKey(nil, in), namePrefix(project)...), nil, func(k, _ []byte) bool {
		if name, _ := cutName(k[1:]); project != "" || !strings.Contains(name, "/") {
			names = append(names, name)
		}
		return true
	})
	return names
}

// namesMentioning returns the names of the rows in a key range whose encoding contains a text. It saves decoding the rows of
// all projects.
func (r *rows) namesMentioning(in byte, text string) (names []string) {
	wanted := []byte(text)
	r.scan(prefixKey(nil, in), nil, func(k, value []byte) bool {
		if bytes.Contains(value, wanted) {
			name, _ := cutName(k[1:])
			names = append(names, name)
		}
		return true
	})
	return names
}

// namedKind describes the webhooks, mirrors or remotes.
type namedKind struct {
	in     byte
	noun   metav1.Noun
	plural string
	// perProject limits the entries of a project. registry limits the registry-wide entries, and before version 10 all entries.
	perProject, registry int
}

// checkRoom returns KIND_TOO_LARGE if no entry can be added under a name.
func (t *change) checkRoom(k namedKind, name string) error {
	project := name[:max(strings.IndexByte(name, '/'), 0)]
	switch full := project != "" && len(t.namesIn(k.in, project)) >= k.perProject; {
	case t.system.GetVersion() < version10:
		all := 0
		t.scan(prefixKey(nil, k.in), nil, func(_, _ []byte) bool { all++; return true })
		if full || all >= k.registry {
			return tooLarge(k.noun, "a project may have %d %s, and the cluster %d: delete one", k.perProject, k.plural, k.registry)
		}
	case full:
		return tooLarge(k.noun, "project %s has the maximum of %d %s: delete one", project, k.perProject, k.plural)
	case project == "" && t.buf.isFull(k.in, k.registry, func() int { return len(t.namesIn(k.in, "")) }):
		return tooLarge(k.noun, "the cluster has the maximum of %d registry-wide %s: delete one", k.registry, k.plural)
	}
	return nil
}

// resolveName returns the full name of the only entry that a name without a project selects among those that the caller owns. It
// returns other names unchanged. For an admin of **, a name without a project is always that of a registry-wide entry, so that
// the admin's scripts cannot change a project's entry by accident.
func (r *rows) resolveName(k namedKind, rights policy.Rights, name string, owns func(fullName string) bool) (string, error) {
	if ParseTag(name) != nil || owns(name) {
		return name, r.err
	}
	var choices []string
	r.scan(prefixKey(nil, k.in), nil, func(key, _ []byte) bool {
		if full, _ := cutName(key[1:]); strings.HasSuffix(full, "/"+name) {
			choices = append(choices, full)
		}
		return true
	})
	choices = slices.DeleteFunc(choices, func(full string) bool { return !owns(full) })
	list := strings.Join(choices[:min(len(choices), maxChoices)], ", ")
	switch singular := strings.TrimSuffix(k.plural, "s"); {
	case len(choices) == 0:
		return name, r.err
	case rights.Allows(policy.Administer, policy.Everything):
		return name, cmp.Or[error](r.err, unknown(k.noun,
			"%s %q: not found among the registry-wide %s: to select a project's, use its full name: %s", singular, name, k.plural, list))
	case len(choices) > 1:
		return name, cmp.Or[error](r.err, invalid(k.noun, "%s %q: several of your projects have one: use the full name: %s",
			singular, name, list))
	}
	return choices[0], r.err
}

// hasProjectAutomation reports whether a project has retention rules, a retention schedule, webhooks, mirrors or remotes.
func (r *rows) hasProjectAutomation(project string) bool {
	own := r.retentionPolicyOf(project)
	return len(own.GetRules()) > 0 || own.GetSchedule() != "" || own.GetApproveAbove() != 0 ||
		slices.ContainsFunc(r.retentionPolicy().GetRules(), belongsTo(project)) ||
		len(r.namesIn(rangeWebhook, project))+len(r.namesIn(rangeMirror, project))+len(r.namesIn(rangeRemote, project)) > 0
}

// dropProjectAutomation deletes a project's retention rules, schedule and runs, and its webhooks, mirrors and remotes. A remote
// stays if a pull-through cache uses it. The repository that is named like the project is not in the project, so it keeps its
// webhooks, and its mirrors that use a registry-wide remote.
func (t *txn) dropProjectAutomation(project string) {
	runs{t}.dropProject(project)
	for _, w := range t.webhooksUnder(project + "/") {
		if w.GetRepositories() != project {
			webhooks{&t.change}.drop(w)
		}
	}
	for _, m := range t.mirrorsUnder(project + "/") {
		if r := m.GetRule(); r.GetRepositories() != project || RemoteOwners(r.GetRemote()) != policy.Everything {
			mirrors{&t.change}.drop(m)
		}
	}
	for _, name := range t.namesIn(rangeRemote, project) {
		if len(t.remoteUsers(name)) == 0 {
			remotes{&t.change}.drop(name)
		}
	}
}
