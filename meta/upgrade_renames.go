package meta

import (
	"math"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// upgradeRenames gives the renames of version 11 the effects that they have from version 12 on. The protections at the time of
// such a rename are unknown, so the current ones are inherited.
func (t *txn) upgradeRenames() {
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
	})
	t.eachLiftedRevocation(func(v *metav1.Revocation, to string) {
		t.putRevocations(v.GetWhat(), v.GetId(), withInherited(t.revocations(v.GetWhat(), v.GetId()), v, to))
	})
	for _, alias := range t.orphanedAliases() {
		l := Life{Repository: alias.GetTarget()}
		for _, former := range allRows[metav1.FormerLife](&t.rows, livesPrefix(l.Repository)) {
			if former.GetCreated().GetClusterTime() <= alias.GetCreated().GetClusterTime() {
				l.Created = former.GetCreated().GetIndex()
			}
		}
		t.endAlias(alias, l)
	}
}

// eachLiftedRevocation calls fn for each revocation that covered a repository until it was renamed, with the current name.
func (r *rows) eachLiftedRevocation(fn func(v *metav1.Revocation, to string)) {
	revocations := r.allRevocations(math.MaxInt)
	for _, alias := range allRows[metav1.Alias](r, prefixKey(nil, rangeAlias)) {
		for _, v := range revocations {
			if v.GetSet().GetIndex() <= alias.GetCreated().GetIndex() && revokesOnly(v, alias.GetName(), alias.GetTarget()) {
				fn(v, alias.GetTarget())
			}
		}
	}
}

// orphanedAliases returns the aliases whose repository was deleted. A later repository may have its name.
func (r *rows) orphanedAliases() []*metav1.Alias {
	return slices.DeleteFunc(allRows[metav1.Alias](r, prefixKey(nil, rangeAlias)), func(alias *metav1.Alias) bool {
		row := r.repository(alias.GetTarget())
		return row != nil && !row.GetDeleting() && row.GetCreated().GetClusterTime() <= alias.GetCreated().GetClusterTime()
	})
}

// aliasesToEnd returns the orphaned aliases that still serve pulls.
func (v *View) aliasesToEnd(int64) (names []string) {
	for _, alias := range v.orphanedAliases() {
		if v.repository(alias.GetTarget()) != nil {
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
