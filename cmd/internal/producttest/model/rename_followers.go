package model

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Aliases, revocations and immutable tags follow a repository, and not its name.

// Renamed is a name that a repository had until a time.
type Renamed struct {
	From string
	At   time.Duration
}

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
		for _, r := range slices.Concat(s.Deleted[repo], []*Repo{s.repo(repo)}) {
			i := slices.IndexFunc(r.Renames, func(n Renamed) bool { return n.At > s.backup.taken })
			if i >= 0 && s.backup.content.Repos[r.Renames[i].From] != nil {
				s.copyRevocations(all, repo, r.Renames[i].From)
			}
		}
	}
}

func (s *Site) bringProtections(from, to string) {
	for _, key := range keys(s.Brought) {
		if rest, ok := strings.CutPrefix(key, from+" "); ok {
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

// releaseProtections forgets the protections whose rules were deleted. A rule may be edited or renamed.
func releaseProtections(s *Site) {
	maps.DeleteFunc(s.Brought, func(key string, brought Protection) bool {
		return !slices.ContainsFunc(keys(s.Protections), func(name string) bool {
			r := s.Protections[name]
			return match(r.Repos, brought.Repos) && r.Move != "" && (name == strings.Fields(key)[2] || r.Tags == brought.Tags)
		})
	})
}

// immutableAs reports whether a tag was immutable under a former name at the rename, and still is.
func (s *Site) immutableAs(user, repo, former, tag string) bool {
	return s.immutable(user, former, tag) && slices.ContainsFunc(keys(s.Brought), func(key string) bool {
		r := s.Brought[key]
		return strings.HasPrefix(key, repo+" ") && r.covers(former, tag) && r.Move != s.subject(user)
	})
}
