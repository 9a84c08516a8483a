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
// A protection counts only if it existed at the rename (FormerNames.protections), and still exists. The admins of the former name
// can therefore release a tag, but never lock one.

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
	forbids := func(p *metav1.Protection) bool {
		return protectsUnder(p, name, tag) && !slices.ContainsFunc(p.GetMove(), g.rights.Includes)
	}
	recorded := name != g.repository && g.access.system.GetVersion() >= versionOfScaling
	if recorded && !slices.ContainsFunc(g.access.r.formerNames(g.repository).GetProtections(), forbids) {
		return nil
	}
	return g.rights.Unprotected(name, tag, policy.Move)
}

func protectsUnder(p *metav1.Protection, former, tag string) bool {
	return slices.Contains(p.GetRepositories(), former) && policy.Protects(p, tag)
}

// moveProtections returns the protections that restrict tag moves under a name, in the form of FormerNames.protections.
func moveProtections(rules *policy.Rules, name string) (all []*metav1.Protection) {
	for _, p := range rules.Protections(name, "") {
		if len(p.GetMove()) > 0 {
			all = append(all, &metav1.Protection{
				Name: p.GetName(), Repositories: []string{name}, Tags: p.GetTags(), ExceptTags: p.GetExceptTags(), Move: p.GetMove(),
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
	return all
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

// releaseProtections deletes the inherited protections whose rules were deleted, so that a later rule does not revive them.
func (t *change) releaseProtections() {
	deleted := func(p *metav1.Protection) bool {
		return !slices.ContainsFunc(moveProtections(t.rules, p.GetRepositories()[0]), func(rule *metav1.Protection) bool {
			return rule.GetName() == p.GetName() || slices.Equal(rule.GetTags(), p.GetTags()) // it may have been edited or renamed
		})
	}
	t.eachFormerNames("", func(repository string, row *metav1.FormerNames) {
		if slices.ContainsFunc(row.GetProtections(), deleted) {
			row.Protections = slices.DeleteFunc(row.Protections, deleted)
			t.put(nameKey(nil, rangeFormerNames, repository), row)
		}
	})
}

// inheritProtections records the content of a tag for each alias under which moving the tag is protected.
func (t *change) inheritProtections(repository, tag string, d Digest) {
	former := t.formerNames(repository)
	for _, alias := range former.GetAliases() {
		inherited := slices.ContainsFunc(former.GetProtections(), func(p *metav1.Protection) bool { return protectsUnder(p, alias, tag) })
		if (inherited || !t.tracksRenames()) && isMoveProtected(t.rules, alias, tag) {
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
	if !isMoveProtected(r.tx.rules, former, tag) {
		return
	}
	if key := addName(inheritedPrefix(r.to, tag), former); !r.tx.has(key) {
		started := r.row.GetStarted().GetIndex()
		r.tx.put(key, &metav1.InheritedTag{Digest: content.GetDigest(), MediaType: content.GetMediaType(), Rename: started})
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
