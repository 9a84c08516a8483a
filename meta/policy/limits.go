package policy

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// FullError reports that a policy exceeds a limit that its entries share.
type FullError struct {
	error
	// Section is empty for a limit of bytes. Projects is set for a limit that each project has.
	Section  string
	Projects []string
}

// CheckShare returns a *FullError if next grows the entries of the caller's projects beyond a quarter of the bytes, or of the patterns
// for robots, that the other entries leave. Admins of Everything have no such limit.
func (r Rights) CheckShare(next *metav1.Policy) error {
	if r.Allows(Administer, Everything) {
		return nil
	}
	own := projects(r.Reach(Administer))
	isOwn := func(pattern string) bool { return slices.Contains(own, project(pattern)) }
	others := proto.CloneOf(next)
	others.Rules = slices.DeleteFunc(others.Rules, func(e *metav1.Rule) bool { return slices.ContainsFunc(e.GetRepositories(), isOwn) })
	others.Robots = slices.DeleteFunc(others.Robots, func(e *metav1.Robot) bool { return slices.ContainsFunc(e.GetOwner(), isOwn) })
	others.Protections = slices.DeleteFunc(others.Protections, func(e *metav1.Protection) bool {
		return slices.ContainsFunc(e.GetOwner(), isOwn)
	})
	const format = "the access rules of your projects would exceed their share of %d %s: combine rules, or ask a registry-wide admin"
	used := proto.Size(others)
	if share := (MaxPolicy - used) / 4; proto.Size(next) > max(used+share, proto.Size(r.rules.policy)) {
		return &FullError{error: fmt.Errorf(format, share, "bytes")}
	}
	used = Compile(others).robotPatterns()
	if share := (maxReach - used) / 4; Compile(next).robotPatterns() > max(used+share, r.rules.robotPatterns()) {
		return &FullError{error: fmt.Errorf(format, share, "patterns, counted for each robot"), Section: SectionRobots}
	}
	return nil
}

// CheckAdminLimit returns an error if the caller administers so many patterns of one project that Apply rejects all of their
// changes. It only reports projects with a pattern that visible accepts.
func (r Rights) CheckAdminLimit(visible func(pattern string) bool) error {
	patterns := r.Patterns(Administer)
	if len(patterns) <= maxAdministered || slices.Contains(patterns, Everything) {
		return nil
	}
	counts, shown := map[string]int{}, map[string]bool{}
	for _, p := range patterns {
		counts[project(p)]++
		shown[project(p)] = shown[project(p)] || visible(p)
	}
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		if counts[name] > maxAdministered && shown[name] {
			return fmt.Errorf("%s is an admin through more than %d patterns in the project %s, and cannot change rules, "+
				"protections or robots: an admin of ** must replace them with fewer, wider patterns such as %[3]s/**",
				r.subject, maxAdministered, name)
		}
	}
	return nil
}

// OwnerWidened reports whether a robot's Owner covers more than its permissions because these have too many patterns to
// store. Apply then makes the admins of whole projects, or of Everything, its owners.
func (r *Rules) OwnerWidened(subject string) bool {
	granted := sortedSet(r.granted(subject))
	return !slices.Equal(generalize(slices.Clone(granted)), granted) &&
		slices.ContainsFunc(r.Owner(subject), func(p string) bool { return !Covers(granted, p) })
}
