package admin

import (
	"iter"
	"regexp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// likeRegexp finds v.* and dev-.*, and leaves v1.* and *.*.* alone.
var likeRegexp = regexp.MustCompile(`[^0-9*]\.\*`)

// altered names the protections that the change rewrites or removes, and that keep likes as they were. The caller administers
// them, and so may know their tags.
func (r review) altered(keep func(*metav1.Protection) bool) []string {
	return namesOf(r.before.Policy().GetProtections(), func(was *metav1.Protection) bool {
		now, _ := find(r.after.Policy().GetProtections(), was.GetName())
		return !proto.Equal(was, now) && !r.late() && keep(was)
	})
}

// delegated says whether a protection was written by an admin of less than the caller.
func (r review) delegated(p *metav1.Protection) bool {
	return slices.ContainsFunc(r.rights.Patterns(policy.Administer), func(mine string) bool {
		wider := func(theirs string) bool { return mine != theirs && policy.Covers([]string{mine}, theirs) }
		return !r.late() && slices.ContainsFunc(p.GetOwner(), wider) && r.rights.Allows(policy.Administer, mine)
	})
}

// weakened says whether any tag, present or to come, loses what a protection gave it. One that is renamed or split loses nothing.
func (r review) weakened(was *metav1.Protection) bool {
	members := groupsOf(r.after.Policy())
	return slices.ContainsFunc(was.GetRepositories(), func(repository string) bool {
		return slices.ContainsFunc(slices.Concat(was.GetTags(), r.exceptionsTouching(was, repository)), func(tag string) bool {
			return !r.late() && !policy.MatchesTag(was.GetExceptTags(), tag) && r.loses(was, members, repository, tag)
		})
	})
}

// exceptionsTouching returns the except_tags of the new rules that overlap the tags of a former protection. They are checked
// separately, because a protection still matches the pattern * when only latest is excepted.
func (r review) exceptionsTouching(was *metav1.Protection, repository string) (out []string) {
	for _, now := range r.after.Protections(repository, "") {
		out = append(out, filter(now.GetExceptTags(), func(except string) bool {
			return !r.late() && slices.ContainsFunc(was.GetTags(), func(tag string) bool { return componentsOverlap(tag, except) })
		})...)
	}
	return out
}

// loses says whether it is found, in time, that a tag is left without a protection as strict as one that it had. The repository
// and the tag may be patterns.
func (r review) loses(was *metav1.Protection, members groups, repository, tag string) bool {
	left := r.after.Protections(repository, tag)
	opens := func(exempt func(*metav1.Protection) []string) bool {
		return len(exempt(was)) > 0 && !slices.ContainsFunc(left, func(now *metav1.Protection) bool {
			return r.late() || len(exempt(now)) > 0 && len(without(members.expand(exempt(now)), append(members.expand(exempt(was)), policy.Nobody))) == 0
		})
	}
	return opens((*metav1.Protection).GetMove) || opens((*metav1.Protection).GetDelete)
}

// exposed answers the first tags that lose what the named protections gave them.
func (r review) exposed(names []string) (out []string) {
	members := groupsOf(r.after.Policy())
	for _, name := range names {
		was, _ := find(r.before.Policy().GetProtections(), name)
		for repository, tag := range r.tagsIn(was.GetRepositories()) {
			if policy.Protects(was, tag) && r.loses(was, members, repository, tag) {
				if out = distinct(append(out, repository+":"+tag)); len(out) > namedBound {
					return append(out[:namedBound], "and more")
				}
			}
		}
	}
	return out
}

// tagsIn yields the tags of the repositories that match, until it is late or a read fails.
func (r review) tagsIn(patterns []string) iter.Seq2[string, string] {
	const step = 100
	return func(yield func(repository, tag string) bool) {
		for viewer, repository := viewerOf(patterns...), ""; !r.late(); {
			names, _, err := r.Access().Repositories(viewer, repository, step)
			if err != nil || len(names) == 0 {
				return
			}
			for _, repository = range names {
				for last := ""; !r.late(); {
					tags, more, err := r.Tags(repository, last, step)
					for _, tag := range tags {
						if last = tag.Name; !yield(repository, last) {
							return
						}
					}
					if err != nil || !more {
						break
					}
				}
			}
		}
	}
}
