package retention

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Project returns the project that a rule belongs to, or "" if the rule is registry-wide.
func Project(r *metav1.RetentionRule) string { return policy.CommonProject(r.GetRepositories()...) }

// FullName returns the name that identifies a rule in the registry: PROJECT/NAME, or NAME for a registry-wide rule.
func FullName(r *metav1.RetentionRule) string {
	if project := Project(r); project != "" && !strings.Contains(r.GetName(), "/") {
		return project + "/" + r.GetName()
	}
	return r.GetName()
}

// Labels maps the full name of each rule to its name for messages: the plain name, unless another of the rules has it too.
func Labels(rules []*metav1.RetentionRule) map[string]string {
	labels, first, shared := map[string]string{}, map[string]string{}, map[string]bool{}
	for _, r := range rules {
		first[r.GetName()] = cmp.Or(first[r.GetName()], FullName(r))
		shared[r.GetName()] = shared[r.GetName()] || first[r.GetName()] != FullName(r)
	}
	for _, r := range rules {
		labels[FullName(r)] = r.GetName()
		if shared[r.GetName()] {
			labels[FullName(r)] = FullName(r)
		}
	}
	return labels
}

// Sort sorts rules by name, and then by project.
func Sort(rules []*metav1.RetentionRule) {
	slices.SortFunc(rules, func(a, b *metav1.RetentionRule) int {
		return cmp.Or(cmp.Compare(a.GetName(), b.GetName()), cmp.Compare(Project(a), Project(b)))
	})
}
