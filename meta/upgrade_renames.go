package meta

import (
	"maps"
	"math"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// upgradeRenames gives the renames of version 11 the effects that they have from version 12 on. The protections at the time of
// such a rename are unknown, so the current ones are inherited.
func (t *txn) upgradeRenames() {
	t.vacateEarlierNames()
	t.eachFormerNames("", func(repository string, row *metav1.FormerNames) {
		names := slices.Clone(row.GetAliases())
		t.scan(nameKey(nil, rangeInheritedTag, repository), nil, func(k, _ []byte) bool {
			_, _, rest := cutTagKey(k)
			if former, _ := cutName(rest); !slices.Contains(names, former) {
				names = append(names, former)
			}
			return true
		})
		for _, former := range names {
			row.Protections = append(row.Protections, moveProtections(t.rules, former)...)
		}
		t.put(nameKey(nil, rangeFormerNames, repository), row)
		t.putRenamedLife(repository)
	})
	for _, alias := range allRows[metav1.Alias](&t.rows, prefixKey(nil, rangeAlias)) {
		if t.proxyOf(alias.GetName()) != nil {
			t.dropAlias(alias)
			continue
		}
		if !t.isOrphaned(alias) {
			continue
		}
		l := Life{Repository: alias.GetTarget()}
		for _, former := range allRows[metav1.FormerLife](&t.rows, livesPrefix(l.Repository)) {
			if former.GetCreated().GetClusterTime() <= alias.GetCreated().GetClusterTime() {
				l.Created = former.GetCreated().GetIndex()
			}
		}
		t.endAlias(alias, l)
	}
}

// inheritLiftedRevocations lets revocations follow the renames of version 11. A restore takes them from the newest state instead.
func (t *txn) inheritLiftedRevocations() {
	t.eachLiftedRevocation(func(v *metav1.Revocation, to string) {
		if all, added := withInherited(t.revocations(v.GetWhat(), v.GetId()), v, to); added {
			t.putRevocations(v.GetWhat(), v.GetId(), all)
		}
	})
}

// eachLiftedRevocation calls fn for each revocation that covered a repository until it was renamed, with the current name.
func (r *rows) eachLiftedRevocation(fn func(v *metav1.Revocation, to string)) {
	byProject := map[string][]*metav1.Revocation{} // only ** spans projects, and no rename leaves it
	for _, v := range r.allRevocations(math.MaxInt) {
		project := ProjectOf(v.GetRepositories())
		byProject[project] = append(byProject[project], v)
	}
	for _, alias := range r.knownRenames() {
		for _, v := range byProject[ProjectOf(alias.GetName())] {
			if v.GetSet().GetIndex() <= alias.GetCreated().GetIndex() && revokesOnly(v, alias.GetName(), alias.GetTarget()) {
				fn(v, alias.GetTarget())
			}
		}
	}
}

// knownRenames returns the aliases, including deleted ones whose renames are still recorded.
func (r *rows) knownRenames() []*metav1.Alias {
	all := allRows[metav1.Alias](r, prefixKey(nil, rangeAlias))
	for _, first := range allRows[metav1.Rename](r, prefixKey(nil, rangeRename)) {
		if !switchedAfter(first, 0) || r.alias(first.GetFrom()) != nil {
			continue
		}
		last := first
		for switchedAfter(r.rename(last.GetTo()), last.GetDecided().GetIndex()) {
			last = r.rename(last.GetTo())
		}
		all = append(all, &metav1.Alias{Name: first.GetFrom(), Target: last.GetTo(), Created: first.GetDecided()})
	}
	return all
}

func switchedAfter(row *metav1.Rename, index uint64) bool {
	switched := row.GetState() == metav1.RenameState_RENAME_STATE_CLEANING || row.GetState() == metav1.RenameState_RENAME_STATE_DONE
	return switched && row.GetDecided().GetIndex() > index
}

// isOrphaned reports whether the repository of an alias was deleted. A later repository may have its name.
func (r *rows) isOrphaned(alias *metav1.Alias) bool {
	row := r.repository(alias.GetTarget())
	return row == nil || row.GetDeleting() || row.GetCreated().GetClusterTime() > alias.GetCreated().GetClusterTime()
}

// aliasesToEnd returns the orphaned aliases that still serve pulls.
func (v *View) aliasesToEnd(int64) (names []string) {
	for _, alias := range allRows[metav1.Alias](&v.rows, prefixKey(nil, rangeAlias)) {
		if v.isOrphaned(alias) && v.repository(alias.GetTarget()) != nil {
			names = append(names, alias.GetName())
		}
	}
	return names
}

// aliasesInCaches returns the aliases whose names belong to a pull-through cache that was created before version 12.
func (v *View) aliasesInCaches(int64) (names []string) {
	for _, alias := range allRows[metav1.Alias](&v.rows, prefixKey(nil, rangeAlias)) {
		if v.proxyOf(alias.GetName()) != nil {
			names = append(names, alias.GetName())
		}
	}
	return names
}

func (v *View) revocationsToMove(int64) (names []string) {
	v.eachLiftedRevocation(func(r *metav1.Revocation, to string) {
		if v.revoked(to, r.GetWhat(), r.GetId()) == nil {
			names = append(names, RevokedName(r)+" in "+to)
		}
	})
	return names
}

// strandedRevocations returns the revocations for a name that may have been renamed, although no record of that is left.
// The name may be in use again, so it also returns the revocations of any content of a renamed repository.
func (v *View) strandedRevocations(now int64) (names []string) {
	if !v.hasPrefix(prefixKey(nil, rangeRevocation)) {
		return nil
	}
	found := map[string]bool{}
	v.eachFormerNames("", func(repository string, _ *metav1.FormerNames) {
		if row := v.repository(repository); row == nil || row.GetDeleting() {
			return
		}
		v.eachDigestIn(repository, func(d Digest) bool {
			for _, r := range v.revocationsInAnyRepository(d, v.verdict(repository, d)) {
				if v.revoked(repository, r.GetWhat(), r.GetId()) == nil {
					found[RevokedName(r)+" in "+repository] = true
				}
			}
			return true
		})
	})
	for _, name := range v.revocationsToMove(now) {
		delete(found, name)
	}
	names = slices.Sorted(maps.Keys(found))
	anyRenamed := v.hasPrefix(prefixKey(nil, rangeFormerNames))
	for _, r := range v.allRevocations(math.MaxInt) {
		name := r.GetRepositories()
		known := v.repository(name) != nil || v.alias(name) != nil || switchedAfter(v.rename(name), 0)
		if anyRenamed && !known && ParseRepository(name) == nil {
			names = append(names, RevokedName(r)+" in "+name)
		}
	}
	return names
}

// revocationsInAnyRepository returns the revocations of an image, and of the signatures and keys in its verdict.
func (r *rows) revocationsInAnyRepository(d Digest, verdict *metav1.Verdict) []*metav1.Revocation {
	all := slices.Clone(r.revocations(metav1.Revoked_REVOKED_IMAGE, d.Bytes()))
	for _, j := range allJudgements(verdict) {
		all = append(all, r.revocations(metav1.Revoked_REVOKED_SIGNATURE, j.GetSignature())...)
		for _, key := range j.GetKeys() {
			all = append(all, r.revocations(metav1.Revoked_REVOKED_KEY, key)...)
		}
	}
	return all
}
