package meta

import (
	"bytes"
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A tag that is served under a former name, where moving it is protected, inherits that protection (META-24). Its row in
// rangeInheritedTag protects it under the new name, and a tombstone under the former one. Both outlive the alias.
//
// From version 12 on, the repository has copies of the protections at the rename (FormerNames.protections), and only these count.
// Only an admin of the current name can change a copy: by changing its rule, or with releaseInherited.

// inheritedRulePrefix and a repository form the name by which SetProjectProtection deletes the repository's inherited protections.
const inheritedRulePrefix = "inherited:"

// renameUpgradeKey exists from a restore that raises the version to 12 until Tidy has called upgradeRenames, which makes the copies.
func renameUpgradeKey() []byte { return dueKey(0, prefixKey(nil, rangeSystem)) }

// tagContent is a digest with its media type.
type tagContent interface {
	GetDigest() []byte
	GetMediaType() string
}

func sameContent(a, b tagContent) bool {
	return bytes.Equal(a.GetDigest(), b.GetDigest()) && a.GetMediaType() == b.GetMediaType()
}

func inheritedPrefix(repository, tag string) []byte {
	return addName(nameKey(nil, rangeInheritedTag, repository), tag)
}

// checkInherited checks giving a tag the content next against its inherited protections. A nil next differs from any content.
func (g Guard) checkInherited(tag string, next *metav1.Tombstone) (err error) {
	prefix := inheritedPrefix(g.repository, tag)
	g.access.r.scan(prefix, nil, func(k, value []byte) bool {
		former, _ := cutName(k[len(prefix):])
		if row := (&metav1.InheritedTag{}); g.access.r.decode(k, value, row) && !sameContent(row, next) {
			err = g.checkMoveUnder(former, tag)
		}
		return err == nil
	})
	for _, alias := range g.access.r.formerNames(g.repository).GetAliases() { // a restore keeps only the tombstones of later tags
		err = cmp.Or(err, g.checkTombstone(alias, tag, next))
	}
	return err
}

// checkTombstone checks serving the content next under a name where the tag may have had other content.
func (g Guard) checkTombstone(name, tag string, next *metav1.Tombstone) error {
	if was := (&metav1.Tombstone{}); g.access.r.read(tombstoneKey(name, tag), was) && !sameContent(was, next) {
		return g.checkMoveUnder(name, tag)
	}
	return nil
}

// checkMoveUnder checks moving a tag against the protections of the repository's current name, or those inherited from a former one.
func (g Guard) checkMoveUnder(name, tag string) error {
	if name == g.repository || g.access.system.GetVersion() < version12 || g.access.r.has(renameUpgradeKey()) {
		return g.rights.Unprotected(name, tag, policy.Move)
	}
	return g.rights.UnprotectedBy(g.access.r.inheritedProtections(g.repository, name, tag), name, tag, policy.Move)
}

func (r *rows) inheritedProtections(repository, former, tag string) []*metav1.Protection {
	return slices.DeleteFunc(slices.Clone(r.formerNames(repository).GetProtections()), func(p *metav1.Protection) bool {
		return p.GetRepositories()[0] != former || !policy.Protects(p, tag)
	})
}

// isMoveProtectedUnder reports whether moving a tag is protected under the current or a former name of a repository.
func (t *change) isMoveProtectedUnder(repository, name, tag string) bool {
	if name == repository || !t.tracksRenames() || t.has(renameUpgradeKey()) {
		return isMoveProtected(t.rules, name, tag)
	}
	return len(t.inheritedProtections(repository, name, tag)) > 0
}

// moveProtections returns the protections that restrict tag moves under a name, in the form of FormerNames.protections.
func moveProtections(rules *policy.Rules, name string) (all []*metav1.Protection) {
	for _, p := range rules.Protections(name, "") {
		if len(p.GetMove()) > 0 {
			all = append(all, &metav1.Protection{
				Name: p.GetName(), Repositories: []string{name}, Tags: p.GetTags(), ExceptTags: p.GetExceptTags(), Move: p.GetMove(),
				Owner: p.GetOwner(),
			})
		}
	}
	return all
}

// protectionsAfter returns the inherited protections of the new name after the switch.
func (r renamer) protectionsAfter() []*metav1.Protection {
	if !r.tx.tracksRenames() {
		return nil
	}
	all := r.tx.formerNames(r.to).GetProtections()
	for _, p := range append(r.tx.formerNames(r.from).GetProtections(), moveProtections(r.tx.rules, r.from)...) {
		if !slices.ContainsFunc(all, func(other *metav1.Protection) bool { return proto.Equal(p, other) }) {
			all = append(all, p)
		}
	}
	return slices.DeleteFunc(all, func(p *metav1.Protection) bool { return p.GetRepositories()[0] == r.to })
}

// eachFormerNames calls fn for each name that starts with prefix, and that a repository was renamed to.
func (r *rows) eachFormerNames(prefix string, fn func(repository string, row *metav1.FormerNames)) {
	r.scan(append(prefixKey(nil, rangeFormerNames), prefix...), nil, func(k, value []byte) bool {
		repository, _ := cutName(k[1:])
		if row := (&metav1.FormerNames{}); r.decode(k, value, row) {
			fn(repository, row)
		}
		return r.err == nil
	})
}

// changedProtections reports whether the command has changed a protection of the registry or of a project.
func (t *change) changedProtections(before *policy.Rules) bool {
	differ := func(a, b *metav1.Policy) bool {
		return !proto.Equal(&metav1.Policy{Protections: a.GetProtections()}, &metav1.Policy{Protections: b.GetProtections()})
	}
	changed := differ(before.Policy(), t.rules.Policy())
	for key := range t.buf.writes { // the order has no effect
		if key[0] == rangeProject {
			project, _ := cutName([]byte(key[1:]))
			changed = changed || differ(before.ProjectPolicy(project), t.rules.ProjectPolicy(project))
		}
	}
	return changed
}

// followProtections repeats the command's changes of protections in the renamed repositories that the actor administers.
func (t *change) followProtections(before *policy.Rules) {
	t.eachFormerNames("", func(repository string, row *metav1.FormerNames) {
		next := &metav1.FormerNames{Aliases: row.GetAliases()}
		for _, p := range row.GetProtections() {
			if edited := followRule(p, before, t.rules); edited != nil {
				next.Protections = append(next.Protections, edited)
			}
		}
		if !proto.Equal(row, next) && t.rights.Allows(policy.Administer, repository) {
			t.put(nameKey(nil, rangeFormerNames, repository), next)
		}
	})
}

// followRule returns an inherited protection with the fields that have changed in its rule, or nil if the rule was deleted.
// It ignores a change of the tag patterns that only adds tags.
func followRule(p *metav1.Protection, before, after *policy.Rules) *metav1.Protection {
	old, rules := moveProtections(before, p.GetRepositories()[0]), moveProtections(after, p.GetRepositories()[0])
	named := func(rule *metav1.Protection) bool { return rule.GetName() == p.GetName() }
	i, j := slices.IndexFunc(old, named), slices.IndexFunc(rules, named)
	if i < 0 {
		return p
	}
	if j < 0 { // the rule may have been renamed
		j = slices.IndexFunc(rules, func(rule *metav1.Protection) bool { return slices.Equal(rule.GetTags(), old[i].GetTags()) })
	}
	if j < 0 {
		return nil
	}
	was, rule, next := old[i], rules[j], proto.CloneOf(p)
	next.Name = rule.GetName()
	dropsTags := slices.ContainsFunc(p.GetTags(), func(pattern string) bool { return !policy.MatchesTag(rule.GetTags(), pattern) })
	if dropsTags && !slices.Equal(was.GetTags(), rule.GetTags()) {
		next.Tags = rule.GetTags()
	}
	if !slices.Equal(was.GetExceptTags(), rule.GetExceptTags()) {
		next.ExceptTags = rule.GetExceptTags()
	}
	if !slices.Equal(was.GetMove(), rule.GetMove()) {
		next.Move = rule.GetMove()
	}
	return next
}

// releaseInherited deletes the inherited protections of a repository.
func (t *txn) releaseInherited(project, repository string) error {
	row, label := t.formerNames(repository), inheritedRulePrefix+clip(repository)
	if ProjectOf(repository) != project || !t.rights.Allows(policy.Administer, repository) || len(row.GetProtections()) == 0 {
		return unknown(metav1.Noun_NOUN_POLICY, "immutable tags %q: not found", label)
	}
	for _, p := range row.GetProtections() {
		if slices.Contains(p.GetOwner(), policy.Everything) && !t.rights.Allows(policy.Administer, policy.Everything) {
			return Refuse(metav1.Kind_KIND_DENIED, metav1.Noun_NOUN_POLICY,
				"immutable tags %q: were set by a registry-wide admin, and only such an admin can change them", label)
		}
	}
	t.put(nameKey(nil, rangeFormerNames, repository), &metav1.FormerNames{Aliases: row.GetAliases()})
	t.projectEvent(metav1.Action_ACTION_REMOVE_PROTECTION, project, project+"/"+label)
	return nil
}

// inheritProtections records the content of a tag for each alias under which moving the tag is protected.
func (t *change) inheritProtections(repository, tag string, d Digest) {
	for _, alias := range t.formerNames(repository).GetAliases() {
		if t.isMoveProtectedUnder(repository, alias, tag) {
			mediaType := t.manifest(repository, d).GetMediaType()
			t.put(addName(inheritedPrefix(repository, tag), alias), &metav1.InheritedTag{Digest: d.Bytes(), MediaType: mediaType})
			t.put(tombstoneKey(alias, tag), &metav1.Tombstone{Digest: d.Bytes(), MediaType: mediaType})
		}
	}
}

// keepImmutable checks a copied tag against the content that the new name has had, and passes on the tag's protection.
func (r renamer) keepImmutable(tag string, content *metav1.Tombstone) error {
	g := r.tx.guard(r.to)
	err := cmp.Or(g.checkInherited(tag, content), g.checkTombstone(r.to, tag, content))
	r.inherit(tag, r.from, content)
	return fromPolicyError(r.tx.rights, err)
}

// inherit records the content that a tag has had under a former name, if moving it is protected there.
func (r renamer) inherit(tag, former string, content tagContent) {
	if !r.tx.isMoveProtectedUnder(r.from, former, tag) {
		return
	}
	if key := addName(inheritedPrefix(r.to, tag), former); !r.tx.has(key) {
		started := r.row.GetStarted().GetIndex()
		r.tx.put(key, &metav1.InheritedTag{Digest: content.GetDigest(), MediaType: content.GetMediaType(), Rename: started})
	}
}

// servesTag reports whether a tag exists outside the hidden copies of renames. Only such a tag replaces a tombstone.
func (r *rows) servesTag(repository, tag string) bool {
	return r.tag(repository, tag) != nil && !HiddenByRename(r.repository(repository))
}

// endTombstone deletes the tombstone of a tag that the new name serves, as a push does. It must follow the switch, because a rename
// that is undone keeps the tombstones.
func (r renamer) endTombstone(tag string) {
	if r.tx.tracksRenames() && r.tx.has(tombstoneKey(r.to, tag)) && r.tx.servesTag(r.to, tag) {
		r.tx.del(tombstoneKey(r.to, tag))
	}
}

func (r renamer) copyTombstone(key, value []byte) (int, error) {
	_, tag, _ := cutTagKey(key)
	row := &metav1.Tombstone{}
	r.tx.decode(key, value, row)
	r.inherit(tag, r.from, row)
	return 0, nil
}

func (r renamer) copyInheritedTag(key, value []byte) (int, error) {
	_, tag, rest := cutTagKey(key)
	former, _ := cutName(rest)
	row := &metav1.InheritedTag{}
	r.tx.decode(key, value, row)
	if former != r.to { // its tombstone is still there
		r.inherit(tag, former, row)
	}
	return 0, nil
}

// deleteInheritedTag undoes inherit. It keeps the rows of an earlier repository with the new name.
func (r renamer) deleteInheritedTag(key, value []byte) (int, error) {
	if row := (&metav1.InheritedTag{}); r.tx.decode(key, value, row) && row.GetRename() == r.row.GetStarted().GetIndex() {
		r.tx.del(key)
	}
	return 0, nil
}
