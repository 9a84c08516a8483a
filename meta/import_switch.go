package meta

import (
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// InUse reports whether an import must treat a repository as in use here. That is always so once the store's migration has begun.
// If remote names a Harbor, a pull, a push or a rule back to it is sufficient, because Harbor's retention cannot see that use.
// distribution deletes tags only on request, and released scripts expect a pass to repeat that after a test pull.
// A result of false proves nothing, because clients can switch without sending a request.
func (s Seen) InUse(remote, repository string) (bool, error) {
	migrates := func(a Adopted) bool { return a.Name == s.store && a.IsSettling }
	pushesBack := func(m *metav1.Mirror) bool {
		return !m.GetRule().GetPull() && policy.Covers([]string{m.GetRule().GetRepositories()}, repository)
	}
	stores, _ := s.v.AdoptedStores() // errors are kept in rows.err
	if migrating := slices.ContainsFunc(stores, migrates); migrating || remote == "" {
		return migrating, s.v.err
	}
	rules, _ := s.v.Mirrors().Using(remote)
	used := slices.ContainsFunc(rules, pushesBack) || s.wasPulled(repository) || s.hasOwnTag(repository)
	return used, s.v.err
}

// wasPulled reports whether a client has pulled a manifest of a repository from this registry.
func (s Seen) wasPulled(repository string) (pulled bool) {
	row := &metav1.Pulls{}
	s.v.scan(nameKey(nil, rangePulls, repository), nil, func(k, value []byte) bool {
		pulled = s.v.decode(k, value, row) && row.GetCount() > 0 // Imported pulls have no count.
		return !pulled
	})
	return pulled
}

// hasOwnTag reports whether a repository has a tag whose last write was not an in-place import.
func (s Seen) hasOwnTag(repository string) (found bool) {
	row := &metav1.Tag{}
	s.v.scan(nameKey(nil, rangeTag, repository), nil, func(k, value []byte) bool {
		found = s.v.decode(k, value, row) && !row.GetAdopted()
		return !found
	})
	return found
}
