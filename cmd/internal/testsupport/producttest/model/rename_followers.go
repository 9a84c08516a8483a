package model

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Aliases, revocations and immutable tags follow a repository, and not its name.

func (s *Site) endAliases(repo string, r *Repo) {
	r.Aliases = s.aliasesOf(repo)
	maps.DeleteFunc(s.Aliases, func(_, target string) bool { return target == repo })
}

func (s *Site) restoreAliases(repo string, r *Repo) {
	for _, name := range r.Aliases {
		if s.Repos[name] == nil && s.Aliases[name] == "" && !s.isCache(name) {
			s.Aliases[name] = repo
		}
	}
}

// forgetFormerNames keeps a later project of the same name from getting aliases and protections.
func forgetFormerNames(s *Site, project string) {
	maps.DeleteFunc(s.Brought, func(key string, _ Protection) bool { return projectOf(key) == project })
	s.forgetEndedAliases(project)
}

// projectInUse reports whether a project that nobody has created has content or settings.
func (s *Site) projectInUse(project string) bool {
	_, hasQuota := s.Quotas[project]
	names := slices.Concat(keys(s.Repos), keys(s.Aliases))
	for _, r := range s.Rules {
		names = append(names, r.Repos)
	}
	for _, r := range s.Protections {
		names = append(names, r.Repos)
	}
	named := slices.ContainsFunc(names, func(name string) bool { return projectOf(name) == project })
	return named || hasQuota || s.Caches[project] != nil || s.hasTrash(project)
}

// forgetEndedAliases keeps the restore of a repository from bringing aliases into a new project.
func (s *Site) forgetEndedAliases(project string) {
	for _, deleted := range s.Deleted {
		for _, r := range deleted {
			r.Aliases = filter(r.Aliases, func(name string) bool { return projectOf(name) != project })
		}
	}
}

// copyRevocations revokes in to what all revokes in from.
func (s *Site) copyRevocations(all map[string]string, from, to string) {
	for _, key := range keys(all) {
		pattern, name, _ := strings.Cut(key, " ")
		owner := all[key]
		if !match(owner, to) {
			owner = projectOf(to) + "/**"
		}
		covered := slices.ContainsFunc(keys(s.Revocations), func(other string) bool {
			in, same := strings.CutSuffix(other, " "+name)
			return same && match(in, to) && match(s.Revocations[other], owner)
		})
		if match(pattern, from) && !covered {
			s.Revocations[to+" "+name] = owner
		}
	}
}

// returnRevocations copies revocations to the names that the repositories had in the backup.
func (s *Site) returnRevocations() {
	all := maps.Clone(s.Revocations)
	for _, repo := range Repos {
		for _, r := range slices.Concat(s.backup.content.Deleted[repo], []*Repo{s.backup.content.Repos[repo]}) {
			if r != nil && s.LastNames[r.Origin] != "" {
				s.copyRevocations(all, s.LastNames[r.Origin], repo)
			}
		}
	}
}

func (s *Site) bringProtections(from, to string) {
	for _, key := range keys(s.Brought) {
		if rest, ok := strings.CutPrefix(key, from+" "); ok && s.Brought[key].Repos != to {
			s.Brought[to+" "+rest] = s.Brought[key]
		}
	}
	for name, r := range s.Protections {
		if match(r.Repos, from) && r.Move != "" {
			r.Repos = from
			s.Brought[fmt.Sprintf("%s %s %s %d", to, from, name, s.world.Now)] = r
		}
	}
}

// followProtections repeats a user's change of the protections in the renamed repositories that the user administers.
func (s *Site) followProtections(user string, before map[string]Protection) {
	for _, key := range keys(s.Brought) {
		brought, words := s.Brought[key], strings.Fields(key)
		applies := func(r Protection) bool { return r.Move != "" && match(r.Repos, brought.Repos) }
		was := before[words[2]]
		if !applies(was) || !s.can(user, "administer", words[0]) {
			continue
		}
		delete(s.Brought, key)
		if !applies(s.Protections[words[2]]) {
			renamed := filter(keys(s.Protections), func(n string) bool {
				return applies(s.Protections[n]) && s.Protections[n].Tags == was.Tags
			})
			if len(renamed) == 0 {
				continue
			}
			words = slices.Insert(words, 2, renamed[0])
		}
		rule := s.Protections[words[2]]
		if rule.Tags != was.Tags && !match(rule.Tags, brought.Tags) {
			brought.Tags = rule.Tags
		}
		if rule.ExceptTag != was.ExceptTag {
			brought.ExceptTag = rule.ExceptTag
		}
		if rule.Move != was.Move {
			brought.Move = rule.Move
		}
		s.Brought[strings.Join(words, " ")] = brought
	}
}

// immutableAs reports whether a tag was immutable under a former name at the rename, and has not been released.
func (s *Site) immutableAs(user, repo, former, tag string) bool {
	return slices.ContainsFunc(keys(s.Brought), func(key string) bool {
		r := s.Brought[key]
		return strings.HasPrefix(key, repo+" ") && r.covers(former, tag) && r.Move != s.subject(user)
	})
}
