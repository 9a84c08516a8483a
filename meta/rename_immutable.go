package meta

import (
	"bytes"
	"cmp"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A tag that is served under a former name, where moving it is protected, inherits that protection (META-24). Its row in
// rangeInheritedTag protects it under the new name, and a tombstone under the former one. Both outlive the alias.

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
			err = g.rights.Unprotected(former, tag, policy.Move)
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
		return g.rights.Unprotected(name, tag, policy.Move)
	}
	return nil
}

// inheritProtections records the content of a tag for each alias under which moving the tag is protected.
func (t *change) inheritProtections(repository, tag string, d Digest) {
	for _, alias := range t.formerNames(repository).GetAliases() {
		if isMoveProtected(t.rules, alias, tag) {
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
