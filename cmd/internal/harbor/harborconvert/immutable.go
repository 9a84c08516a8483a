package harborconvert

import (
	"context"
	"fmt"
	"regexp"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor"
	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/doublestar"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxListedRepositories limits the repositories that replace an exclusion.
const maxListedRepositories = 200

// oneCharacter matches the wildcards for a single character.
var oneCharacter = regexp.MustCompile(`\[[^\]]*\]|\?`)

// convertImmutableRules returns the converted rules. Like Harbor, it reads only the first selector of each kind.
func (p *part) convertImmutableRules(ctx context.Context, repositories []harbor.Repository) ([]*metav1.Protection, error) {
	rules, err := p.ImmutableRules(ctx, p.project)
	var all []*metav1.Protection
	for _, rule := range rules {
		name := p.qualify(fmt.Sprintf("harbor-%d", rule.ID))
		if rule.Disabled || len(rule.Tags) == 0 || len(rule.Scope.Repositories) == 0 {
			p.note(disabled, "immutability rule "+name)
			continue
		}
		protection := &metav1.Protection{Move: []string{policy.Nobody}, Delete: []string{policy.Nobody}}
		protection.Repositories = p.protectedRepositories(name, rule.Scope.Repositories[0], repositories)
		protection.Tags, protection.ExceptTags = p.protectedTags(name, rule.Tags[0])
		if err := policy.CheckProjectSize(&metav1.Project{Name: p.project.Name, Protections: append(all, protection)}); err != nil {
			p.note(unprotected, name+": "+err.Error())
			continue
		}
		all = append(all, protection)
		p.settings = append(p.settings, &adminv1.Object{
			Name: name, Owner: []string{policy.ProjectPattern(p.project.Name)},
			Spec: &adminv1.Object_ImmutableTags{ImmutableTags: protection},
		})
	}
	return all, err
}

// protectedTags returns patterns for at least the tags of a selector.
func (p *part) protectedTags(rule string, s harbor.Selector) (tags, except []string) {
	tags, err := doublestar.Tags(s.Pattern)
	if err != nil {
		p.note(protectsMore, fmt.Sprintf("%s: tag %s %s", rule, s.Decoration, s.Pattern))
	}
	if s.Decoration == "excludes" {
		return []string{"*"}, tags
	}
	if err != nil {
		tags, err = doublestar.Tags(oneCharacter.ReplaceAllString(s.Pattern, "*"))
	}
	if err != nil {
		return []string{"*"}, nil
	}
	return tags, nil
}

// protectedRepositories returns patterns for at least the existing repositories of a selector. Protections have no exceptions for
// repositories, and protecting an excluded one would stop its pipelines, so the others are listed.
func (p *part) protectedRepositories(rule string, s harbor.Selector, existing []harbor.Repository) []string {
	patterns, err := doublestar.Repositories(p.qualify(""), s.Pattern)
	if err == nil && s.Decoration != "repoExcludes" {
		return patterns
	}
	var others []string
	for _, r := range existing {
		if !policy.Covers(patterns, r.Name) {
			others = append(others, r.Name)
		}
	}
	if err == nil && len(others) > 0 && len(others) <= maxListedRepositories {
		p.note(protectsExisting, rule)
		return sortedSet(others)
	}
	p.note(protectsMore, fmt.Sprintf("%s: %s %s", rule, s.Decoration, s.Pattern))
	return []string{policy.ProjectPattern(p.project.Name)}
}
