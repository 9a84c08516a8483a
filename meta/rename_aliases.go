package meta

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// HeaderRenamedTo has the current name of a repository in the response to a pull by an alias.
const HeaderRenamedTo = "Pontoon-Renamed-To"

// maxAliases limits the aliases of one repository, because a rename and each tag write visit all of them.
const maxAliases = 20

func mayRemoveAlias(t accounts, c *metav1.RemoveAlias) error {
	return t.may(policy.Administer, c.GetName())
}

func (r *rows) alias(name string) *metav1.Alias {
	return lookup[metav1.Alias](r, nameKey(r.key[:0], rangeAlias, name))
}

func (r *rows) formerNames(repository string) *metav1.FormerNames {
	return lookup[metav1.FormerNames](r, nameKey(r.key[:0], rangeFormerNames, repository))
}

// Resolve returns the current name of a renamed repository. It returns any other name unchanged.
func (a Access) Resolve(name string) string { return cmp.Or(a.r.alias(name).GetTarget(), name) }

// checkNotAlias rejects a write to an alias. The error has the new name only for a caller who may pull it, and not for a mirror.
func (t *change) checkNotAlias(name string) error {
	alias := t.alias(name)
	if alias == nil {
		return nil
	}
	if t.env.GetMirror() != "" || !t.rights.Allows(policy.Pull, alias.GetTarget()) {
		return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_NAME,
			"the name %s is reserved, and you have no access to it: ask an admin", alias.GetName())
	}
	return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_NAME,
		"%s was renamed to %s, and the old name only serves pulls: use the new name", alias.GetName(), alias.GetTarget())
}

// grant authorizes one access. A pull or pin by an alias follows the rules of the new name, which a denial does not reveal.
func (a Access) grant(rights policy.Rights, access policy.Access) (rule string, err error) {
	current := access.Repository
	if access.Verb == policy.Pull || access.Verb == policy.Pin {
		current = a.Resolve(current)
	}
	if rule, ok := rights.GrantByAlias(access, current); ok {
		return rule, nil
	}
	if err := rights.Judge(access, ""); err != nil {
		return "", err
	}
	reason := "no rule allows it"
	if strings.HasPrefix(rights.Subject(), policy.KindForeign) {
		reason = "it is an alias, and the token does not grant the new name: ask an admin"
	}
	return "", &policy.DeniedError{Message: rights.Subject() + " may not " + string(access.Verb) + " " + access.Repository + ": " + reason}
}

// JudgeAlias authorizes an access by an alias as a request does. An alias accepts no change of content.
func (a Access) JudgeAlias(rights policy.Rights, access policy.Access) error {
	if access.Verb == policy.Push || access.Verb == policy.Delete {
		return &policy.DeniedError{Message: access.Repository + " was renamed, and the old name only serves pulls"}
	}
	_, err := a.grant(rights, access)
	return err
}

// aliasesAfter returns the aliases that the new name has after the switch. It may have its own.
func (r renamer) aliasesAfter() []string {
	all := slices.Concat(r.tx.formerNames(r.to).GetAliases(), r.tx.formerNames(r.from).GetAliases(), []string{r.from})
	return slices.DeleteFunc(all, func(name string) bool { return name == r.to })
}

// moveAliases points the old name and its aliases at the new name, so that resolving a name takes one lookup.
func (r renamer) moveAliases() {
	t, names, protections := r.tx, r.aliasesAfter(), r.protectionsAfter()
	t.delIfExists(nameKey(nil, rangeAlias, r.to))
	for _, name := range names {
		alias := cmp.Or(t.alias(name), &metav1.Alias{Name: name, Created: t.stamp()})
		alias.Target = r.to
		t.put(nameKey(nil, rangeAlias, name), alias)
	}
	if t.formerNames(r.from) != nil { // the row also marks a name that may have inherited tags
		t.setAliases(r.from, nil)
	}
	t.put(nameKey(nil, rangeFormerNames, r.to), &metav1.FormerNames{Aliases: names, Protections: protections})
}

func (t *change) setAliases(repository string, names []string) {
	row := &metav1.FormerNames{Aliases: names, Protections: t.formerNames(repository).GetProtections()}
	t.put(nameKey(nil, rangeFormerNames, repository), row)
}

// endAliases deletes the aliases of a repository that is being deleted, so that they never serve a later one with its name.
func (t *change) endAliases(l Life) {
	for _, name := range t.formerNames(l.Repository).GetAliases() {
		t.endAlias(t.alias(name), l)
	}
}

// endAlias deletes an alias, and records it for a restore of the deleted repository l.
func (t *change) endAlias(alias *metav1.Alias, l Life) {
	t.dropAlias(alias)
	if former := t.formerLife(l); former != nil {
		former.Aliases = append(former.Aliases, alias)
		t.put(l.key(rangeLife, ""), former)
	}
}

// restoreAliases undoes endAliases, except for names that are in use again, or whose project has been deleted or created since.
func (t *change) restoreAliases(l Life) {
	former := t.formerLife(l)
	for _, alias := range former.GetAliases() {
		name := alias.GetName()
		holder := t.holderOf(name)
		if t.repository(name).GetRenaming() == name { // the rename that made the alias may still be cleaning up
			holder = t.holderOf(name, heldByRename)
		}
		if holder != "" || t.projectStart(ProjectOf(name)).GetIndex() >= former.GetDeleted().GetIndex() {
			continue
		}
		t.put(nameKey(nil, rangeAlias, name), alias)
		t.setAliases(l.Repository, append(t.formerNames(l.Repository).GetAliases(), name))
	}
}

// useAlias returns the repository that was pulled by a name, and records the pulls if the name is an alias.
func (t *change) useAlias(name string, pulls int64) string {
	alias := t.alias(name)
	if alias == nil {
		return name
	}
	alias.LastUsed, alias.Pulls = t.wall, alias.GetPulls()+pulls
	t.put(nameKey(nil, rangeAlias, name), alias)
	return alias.GetTarget()
}

func (t *txn) removeAlias(c *metav1.RemoveAlias) (*metav1.Result, error) {
	name := c.GetName()
	alias := t.alias(name)
	if alias == nil {
		return nil, unknown(metav1.Noun_NOUN_REPOSITORY, "alias %s: not found", clip(name))
	}
	if err := frozenError(name, t.storedFreeze(name, t.now()), t.now(), t.wall); err != nil {
		return nil, err
	}
	t.dropAlias(alias)
	return nil, nil
}

func (t *change) dropAlias(alias *metav1.Alias) {
	name := alias.GetName()
	others := slices.DeleteFunc(t.formerNames(alias.GetTarget()).GetAliases(), func(other string) bool { return other == name })
	t.setAliases(alias.GetTarget(), others)
	if t.tracksRenames() {
		t.moveTickets(name, alias.GetTarget())
		t.put(nameKey(nil, rangeDeletedVerdict, name), &metav1.Alias{Target: alias.GetTarget()})
	}
	t.del(nameKey(nil, rangeAlias, name))
	t.event(&metav1.Event{Action: metav1.Action_ACTION_REMOVE_ALIAS, Repository: name})
}

// Alias returns the alias with this name, or nil if there is none.
func (v *View) Alias(name string) (*metav1.Alias, error) {
	row := v.alias(name)
	return row, v.err
}

// AliasesOf returns the aliases of a repository, oldest first.
func (v *View) AliasesOf(repository string) (all []*metav1.Alias, err error) {
	for _, name := range v.formerNames(repository).GetAliases() {
		all = append(all, v.alias(name))
	}
	return all, v.err
}

// Aliases lists at most n aliases whose names start with prefix and sort after the given name.
func (v *View) Aliases(prefix, after string, n int) (rows []*metav1.Alias, more bool, err error) {
	var low []byte
	if after >= prefix {
		low = afterName(prefixKey(nil, rangeAlias), after)
	}
	return list(&v.rows, append(prefixKey(nil, rangeAlias), prefix...), low, n, func(rest, value []byte) (*metav1.Alias, bool) {
		row := &metav1.Alias{}
		return row, v.decode(rest, value, row)
	})
}
