// Package harborconvert converts the projects, accounts and settings of Harbor to the files of `pontoon apply`.
//
// # Guarantees
//
//   - A permission or filter that cannot be expressed exactly is narrowed or omitted, or else it gets a note of the kind Wider.
//   - The name of an LDAP group comes from a node's directory. A group that is unknown there, or shares its name, gets no roles.
//     Without such a node, the name is derived from the DN, and reported as unverified.
//   - Neither the files nor the report contain a webhook's URL or header.
//   - The converted retention rules delete nothing until the operator activates them.
//   - Any failed request fails the conversion, because applying an incomplete result would prune objects. The exception is a
//     retention policy that Harbor cannot read: it is reported, and all its tags are kept.
//
// # Non-guarantees
//
//   - The result is no snapshot unless Harbor is read-only.
//   - Apart from the names of users and groups, it knows neither Pontoon's objects nor its configuration.
package harborconvert

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Pontoon's limits. One object above a limit would fail a whole apply, so the conversion omits and reports it.
const (
	maxMembers            = 1000
	maxProjectRobots      = 200
	maxPatterns           = 1000
	maxExemptions         = 500
	maxCaches             = 200
	maxRegistryMirrors    = 200
	maxProjectAutomations = 20
)

// Result is a converted Harbor.
type Result struct {
	// parts has the registry-wide objects, and then those of each project.
	parts []*part
}

// source holds the lists that the conversions of all projects share. They only read it.
type source struct {
	*harbor.Client
	resolver  harbor.Resolver
	now       time.Time
	projects  []harbor.Project
	allowlist harbor.Allowlist
	// sharesAllowlist is true if the system allowlist becomes registry-wide exemptions.
	sharesAllowlist bool
	// These map Harbor's IDs to names in Pontoon. They lack the objects that are not converted.
	users, groups, remotes map[int64]string
	// harbors holds the IDs of the registry endpoints of the type Harbor.
	harbors []int64
	// quotas and caches are keyed by the ID of the project.
	quotas map[int64]int64
	caches map[int64]bool
}

// part is the conversion of one project, or of the registry-wide objects.
type part struct {
	*source
	project                    harbor.Project
	access, settings, inactive []*adminv1.Object
	secrets                    []Secret
	notes                      []note
}

// Convert reads and converts everything. It calls progress after each project, from one goroutine at a time.
func Convert(
	ctx context.Context, client *harbor.Client, resolver harbor.Resolver, now time.Time, progress func(done, total int),
) (*Result, error) {
	r, err := newResult(ctx, client, now)
	if err != nil {
		return nil, err
	}
	system := r.parts[0]
	system.resolver = resolver
	for _, step := range []func(context.Context) error{
		system.convertAccounts, system.convertSystemRobots, system.convertQuotas, system.convertSystemAllowlist,
		system.convertRemotes, system.convertReplications, system.noteLabels, system.notePreheating, system.noteVersion,
	} {
		if err := step(ctx); err != nil {
			return nil, err
		}
	}
	var mu sync.Mutex // guards done
	done := 0
	return r, harbor.ForEach(ctx, client, r.parts[1:], func(ctx context.Context, p *part) error {
		if err := p.convertProject(ctx); err != nil {
			return fmt.Errorf("read the project %s: %w", p.project.Name, err)
		}
		mu.Lock()
		defer mu.Unlock()
		done++
		progress(done, len(p.projects))
		return nil
	})
}

// newResult returns a Result with empty parts.
func newResult(ctx context.Context, client *harbor.Client, now time.Time) (*Result, error) {
	projects, err := client.Projects(ctx)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(projects, func(a, b harbor.Project) int { return strings.Compare(a.Name, b.Name) })
	s := &source{Client: client, now: now}
	r := &Result{parts: []*part{{source: s}}}
	for _, project := range projects {
		if !validProject(project.Name) {
			r.parts[0].note(invalidProject, project.Name)
			continue
		}
		s.projects = append(s.projects, project)
		r.parts = append(r.parts, &part{source: s, project: project})
	}
	return r, nil
}

func (p *part) convertProject(ctx context.Context) error {
	for _, step := range []func(context.Context) error{p.convertMembers, p.convertProjectRobots, p.convertWebhooks, p.noteLabels} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	p.convertProjectSettings()
	if p.project.RegistryID != 0 {
		return p.convertCache(ctx)
	}
	repositories, err := p.Repositories(ctx, p.project)
	if err != nil {
		return err
	}
	p.convertDescriptions(repositories)
	protections, err := p.convertImmutableRules(ctx, repositories)
	if err != nil {
		return err
	}
	return p.convertRetention(ctx, repositories, protections)
}

// qualify returns the name of one of the part's objects.
func (p *part) qualify(name string) string {
	if p.project.Name == "" {
		return name
	}
	return p.project.Name + "/" + name
}

// withinLimit returns the first objects, and reports the others.
func (p *part) withinLimit(noun string, limit int, objects []*adminv1.Object) []*adminv1.Object {
	limit = min(limit, len(objects))
	for _, o := range objects[limit:] {
		p.note(aboveLimit, fmt.Sprintf("%s %s (limit: %d)", noun, o.GetName(), limit))
	}
	return objects[:limit]
}

func sortedSet(s []string) []string {
	slices.Sort(s)
	return slices.Compact(s)
}
