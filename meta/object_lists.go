package meta

import (
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Stored returns the quotas that were set for the projects whose names start with prefix. EachProject has the default quota.
func (q Quotas) Stored(prefix string) (map[string]*metav1.Quota, error) {
	all := map[string]*metav1.Quota{}
	q.v.scan(append(prefixKey(nil, rangeQuota), prefix...), nil, func(k, value []byte) bool {
		project, _ := cutName(k[1:])
		all[project] = &metav1.Quota{}
		return q.v.decode(k, value, all[project])
	})
	return all, q.v.err
}

// Projects returns the sorted names of the projects that may have their own retention policy.
func (r Retention) Projects() ([]string, error) {
	return r.v.retentionProjects([]string{policy.Everything}), r.v.err
}

// NamedExemption returns the exemption with an object's name, or nil. It may have expired.
func (v *View) NamedExemption(name string) *metav1.Exemption {
	pattern := policy.Everything
	if project, own, ok := strings.Cut(name, "/"); ok {
		pattern, name = policy.ProjectPattern(project), own
	}
	for _, e := range v.exemptions(pattern) {
		if e.GetName() == name && e.GetRepositories() == pattern {
			return e
		}
	}
	return nil
}

// RepositoryTexts returns the description and the README of a repository. Both are empty if it does not exist.
func (v *View) RepositoryTexts(name string) (description, readme string, err error) {
	l := v.life(name)
	description, readme = v.description(l).GetText(), v.readme(l)
	return description, readme, v.err
}
