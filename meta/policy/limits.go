package policy

import (
	"fmt"
	"maps"
	"slices"
)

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
