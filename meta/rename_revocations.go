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
func withInherited(all []*metav1.Revocation, v *metav1.Revocation, to string) (next []*metav1.Revocation, added bool) {
	copied := proto.CloneOf(v)
	copied.Repositories, copied.Inherited = to, true
	if !policy.Covers([]string{v.GetAuthority()}, to) {
		copied.Authority = namePrefix(policyProject(to)) + policy.Everything
	}
	for _, o := range all {
		if policy.Covers([]string{o.GetRepositories()}, to) && policy.Covers([]string{o.GetAuthority()}, copied.GetAuthority()) {
			return all, false
		}
	}
	all = slices.DeleteFunc(all, func(o *metav1.Revocation) bool { return o.GetRepositories() == to })
	return append(all, copied), true
}

func (r renamer) moveRevocations() error {
	if !r.tx.tracksRenames() {
		return nil
	}
	r.tx.delIfExists(r.tx.life(r.from).key(rangeRenamedLife, ""))
	r.tx.putRenamedLife(r.to)
	for _, v := range r.tx.allRevocations(math.MaxInt) {
		if !revokesOnly(v, r.from, r.to) {
			continue
		}
		all, added := withInherited(r.tx.revocations(v.GetWhat(), v.GetId()), v, r.to)
		if !added {
			continue
		}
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

// putRenamedLife records a renamed repository for returnRevocations. Like a revocation, the row outlives the repository.
func (t *change) putRenamedLife(repository string) {
	if row := t.repository(repository); row != nil && !HiddenByRename(row) {
		t.put(t.life(repository).key(rangeRenamedLife, ""), &metav1.FormerLife{Created: row.GetCreated()})
	}
}

// eachLifeMissingIn calls fn for each repository, including those in the trash, that another state lacks or has under another name.
func (r *rows) eachLifeMissingIn(other *rows, fn func(name string, created *metav1.Stamp)) {
	visit := func(name string, created *metav1.Stamp) {
		l := Life{name, created.GetIndex()}
		exists := other.life(name) == l && !HiddenByRename(other.repository(name))
		if !exists && other.formerLife(l) == nil {
			fn(name, created)
		}
	}
	r.repositoriesUnder("", func(name string, row *metav1.Repository) bool {
		if !HiddenByRename(row) {
			visit(name, row.GetCreated())
		}
		return true
	})
	for _, in := range []byte{rangeLife, rangeRenamedLife} {
		r.scan(prefixKey(nil, in), nil, func(k, _ []byte) bool {
			l, _ := cutLife(k[1:])
			visit(l.Repository, lookup[metav1.FormerLife](r, l.key(in, "")).GetCreated())
			return true
		})
	}
}

// returnRevocations copies revocations to the names that repositories get back, if the restore undoes their renames.
func (r *restorer) returnRevocations(newest *rows) {
	byCreation, laterNames := map[int64][]string{}, map[string][]string{} // a rename keeps the time of creation
	newest.eachLifeMissingIn(&r.rows, func(name string, created *metav1.Stamp) {
		byCreation[created.GetWallTime()] = append(byCreation[created.GetWallTime()], name)
	})
	r.eachLifeMissingIn(newest, func(name string, created *metav1.Stamp) {
		laterNames[name] = append(laterNames[name], byCreation[created.GetWallTime()]...)
		if alias := newest.alias(name); alias != nil && newest.isOrphaned(alias) { // version 11 has no rangeRenamedLife
			laterNames[name] = append(laterNames[name], alias.GetTarget())
		}
	})
	names := slices.Sorted(maps.Keys(laterNames))
	for _, row := range allRows[metav1.Revocations](newest, prefixKey(nil, rangeRevocation)) {
		for _, v := range slices.Clone(row.GetRevocations()) {
			for _, name := range names {
				if slices.ContainsFunc(laterNames[name], func(later string) bool { return revokesOnly(v, later, name) }) {
					row.Revocations, _ = withInherited(row.GetRevocations(), v, name)
					r.put(revocationKey(nil, v.GetWhat(), v.GetId()), row)
				}
			}
		}
	}
}
