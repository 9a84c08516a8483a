package meta

import (
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A revocation that covers only the old name of a repository is copied to the new name (META-23). The original stays, because the
// old name can be used again.

// maxInheritedRevocations limits the copies of one revocation in a project, because a pull of the revoked object reads them all.
const maxInheritedRevocations = 500

// revokesOnly reports whether a revocation applies to name, but not to other.
func revokesOnly(v *metav1.Revocation, name, other string) bool {
	patterns := []string{v.GetRepositories()}
	return policy.Covers(patterns, name) && !policy.Covers(patterns, other)
}

// withInherited adds a copy of v for the repository to, unless one of all covers it and is at least as hard to delete. all are the
// revocations of the same object. A copy that leaves the scope of its author belongs to the admins of the new project.
func withInherited(all []*metav1.Revocation, v *metav1.Revocation, to string) []*metav1.Revocation {
	copied := proto.CloneOf(v)
	copied.Repositories, copied.Inherited = to, true
	if !policy.Covers([]string{v.GetAuthority()}, to) {
		copied.Authority = namePrefix(policyProject(to)) + policy.Everything
	}
	for _, o := range all {
		if policy.Covers([]string{o.GetRepositories()}, to) && policy.Covers([]string{o.GetAuthority()}, copied.GetAuthority()) {
			return all
		}
	}
	all = slices.DeleteFunc(all, func(o *metav1.Revocation) bool { return o.GetRepositories() == to })
	return append(all, copied)
}

func (r renamer) moveRevocations() error {
	if !r.tx.tracksRenames() {
		return nil
	}
	for _, v := range r.tx.allRevocations(math.MaxInt) {
		if !revokesOnly(v, r.from, r.to) {
			continue
		}
		all := withInherited(r.tx.revocations(v.GetWhat(), v.GetId()), v, r.to)
		r.tx.putRevocations(v.GetWhat(), v.GetId(), all)
		copies := slices.DeleteFunc(all, func(o *metav1.Revocation) bool {
			return !o.GetInherited() || ProjectOf(o.GetRepositories()) != ProjectOf(r.to)
		})
		if len(copies) > maxInheritedRevocations {
			return tooLarge(metav1.Noun_NOUN_VERDICT, "%s: is revoked in %d renamed repositories of %s: revoke it in the whole project",
				RevokedName(v), maxInheritedRevocations, ProjectOf(r.to))
		}
	}
	return nil
}

// returnRevocations copies revocations to the names that repositories get back, if the restore undoes their renames.
func (r *restorer) returnRevocations(newest *rows) {
	byCreation := map[int64][]string{} // a rename keeps this time, which identifies a repository whose alias was deleted
	newest.eachFormerNames("", func(name string, _ *metav1.FormerNames) {
		if created := newest.repository(name).GetCreated(); created.GetIndex() > r.from {
			byCreation[created.GetWallTime()] = append(byCreation[created.GetWallTime()], name)
		}
	})
	laterNames := map[string][]string{}
	aliases := allRows[metav1.Alias](newest, prefixKey(nil, rangeAlias))
	newest.scan(prefixKey(nil, rangeLife), nil, func(k, _ []byte) bool {
		l, _ := cutLife(k[1:])
		aliases = append(aliases, newest.formerLife(l).GetAliases()...)
		return true
	})
	for _, alias := range aliases {
		if alias.GetCreated().GetIndex() > r.from && r.repository(alias.GetName()) != nil {
			laterNames[alias.GetName()] = append(laterNames[alias.GetName()], alias.GetTarget())
		}
	}
	r.repositoriesUnder("", func(name string, row *metav1.Repository) bool {
		if later := byCreation[row.GetCreated().GetWallTime()]; len(later) > 0 && newest.life(name) != r.life(name) {
			laterNames[name] = append(laterNames[name], later...)
		}
		return len(byCreation) > 0
	})
	names := slices.Sorted(maps.Keys(laterNames))
	for _, row := range allRows[metav1.Revocations](newest, prefixKey(nil, rangeRevocation)) {
		for _, v := range slices.Clone(row.GetRevocations()) {
			for _, name := range names {
				if slices.ContainsFunc(laterNames[name], func(later string) bool { return revokesOnly(v, later, name) }) {
					row.Revocations = withInherited(row.GetRevocations(), v, name)
					r.put(revocationKey(nil, v.GetWhat(), v.GetId()), row)
				}
			}
		}
	}
}
