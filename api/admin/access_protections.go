package admin

import (
	"iter"
	"regexp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// looksLikeRegexp matches v.* and dev-.*, but not v1.* or *.*.*.
var looksLikeRegexp = regexp.MustCompile(`[^0-9*]\.\*`)

// changedProtections returns the names of the protections that the change modifies or removes, and whose old form
// satisfies keep. The caller administers them, and so may see their tags.
func (r policyReview) changedProtections(keep func(*metav1.Protection) bool) []string {
	return namesOf(r.before.Policy().GetProtections(), func(was *metav1.Protection) bool {
		now, _ := findByName(r.after.Policy().GetProtections(), was.GetName())
		return !proto.Equal(was, now) && !r.pastDeadline() && keep(was)
	})
}

// isDelegated reports whether a protection was written by an admin of a narrower pattern than the caller's.
func (r policyReview) isDelegated(p *metav1.Protection) bool {
	return slices.ContainsFunc(r.rights.Patterns(policy.Administer), func(own string) bool {
		wider := func(other string) bool { return own != other && policy.Covers([]string{own}, other) }
		return !r.pastDeadline() && slices.ContainsFunc(p.GetOwner(), wider) && r.rights.Allows(policy.Administer, own)
	})
}

// isWeakened reports whether any existing or future tag loses protection. Renaming or splitting a protection does not
// weaken it.
func (r policyReview) isWeakened(former *metav1.Protection) bool {
	members := groupsOf(r.after.Policy())
	return slices.ContainsFunc(former.GetRepositories(), func(repository string) bool {
		return slices.ContainsFunc(slices.Concat(former.GetTags(), r.exceptionsTouching(former, repository)), func(tag string) bool {
			return !r.pastDeadline() && !policy.MatchesTag(former.GetExceptTags(), tag) &&
				r.losesProtection(former, members, repository, tag)
		})
	})
}

// exceptionsTouching returns the except_tags of the new rules that overlap the tags of a former protection. They are checked
// separately, because a protection still matches the pattern * when only latest is excepted.
func (r policyReview) exceptionsTouching(former *metav1.Protection, repository string) (out []string) {
	for _, now := range r.after.Protections(repository, "") {
		out = append(out, filter(now.GetExceptTags(), func(except string) bool {
			return !r.pastDeadline() && slices.ContainsFunc(former.GetTags(), func(tag string) bool {
				return componentsOverlap(tag, except)
			})
		})...)
	}
	return out
}

// losesProtection reports whether a tag is left without a protection as strict as former. The repository and the tag may
// be patterns. It returns false after the deadline.
func (r policyReview) losesProtection(former *metav1.Protection, members groups, repository, tag string) bool {
	left := r.after.Protections(repository, tag)
	loosened := func(exempt func(*metav1.Protection) []string) bool {
		return len(exempt(former)) > 0 && !slices.ContainsFunc(left, func(now *metav1.Protection) bool {
			if r.pastDeadline() {
				return true
			}
			if len(exempt(now)) == 0 {
				return false
			}
			newlyExempt := without(members.expand(exempt(now)), append(members.expand(exempt(former)), policy.Nobody))
			return len(newlyExempt) == 0
		})
	}
	return loosened((*metav1.Protection).GetMove) || loosened((*metav1.Protection).GetDelete)
}

// unprotectedTags returns the first few existing tags that lose the given protections.
func (r policyReview) unprotectedTags(former ...*metav1.Protection) (out []string) {
	members := groupsOf(r.after.Policy())
	for _, was := range former {
		for repository, tag := range r.tagsIn(was.GetRepositories()) {
			if policy.Protects(was, tag) && r.losesProtection(was, members, repository, tag) {
				out = distinct(append(out, repository+":"+tag))
				if len(out) > maxNamesInMessage {
					return append(out[:maxNamesInMessage], "and more")
				}
			}
		}
	}
	return out
}

// tagsIn yields the tags of the matching repositories. It stops at the deadline or when a read fails.
func (r policyReview) tagsIn(patterns []string) iter.Seq2[string, string] {
	const step = 100
	return func(yield func(repository, tag string) bool) {
		for viewer, repository := viewerOf(patterns...), ""; !r.pastDeadline(); {
			names, _, err := r.Access().Repositories(viewer, repository, step)
			if err != nil || len(names) == 0 {
				return
			}
			for _, repository = range names {
				for last := ""; !r.pastDeadline(); {
					tags, more, err := r.Tags(repository, last, step)
					for _, tag := range tags {
						last = tag.Name
						if !yield(repository, last) {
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
