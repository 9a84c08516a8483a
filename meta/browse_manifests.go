package meta

import (
	"google.golang.org/protobuf/encoding/protowire"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ListedManifest has the properties by which a list selects and sorts manifests.
type ListedManifest struct {
	Digest Digest
	// PushTime and PushIndex are the wall time and the log index of the push.
	PushTime  int64
	PushIndex uint64
	Tags      []string
	// InIndex is true if an index of the repository contains the manifest. IsReferrer is true if the manifest has a subject.
	InIndex, IsReferrer bool
}

// WalkManifests calls each for all manifests of a repository, in digest order. It reads three key ranges sequentially, and buffers
// only the tags of one manifest. The repository's counts of manifests and tags predict the cost.
func (v *View) WalkManifests(repository string, each func(ListedManifest)) error {
	if err := v.checkVisible(repository, metav1.Noun_NOUN_REPOSITORY); err != nil {
		return err
	}
	open := func(r byte) *cursor {
		prefix := nameKey(nil, r, repository)
		return newCursor(v, prefix, prefixEnd(prefix))
	}
	tags, children := open(rangeTagged), open(rangeChild)
	var related []byte
	prefix, pushed := nameKey(nil, rangeManifest, repository), &metav1.Stamp{}
	v.scan(prefix, nil, func(key, value []byte) bool {
		stamp, subject := stampAndSubject(value)
		if !v.decode(key, stamp, pushed) {
			return false
		}
		m := ListedManifest{PushTime: pushed.GetWallTime(), PushIndex: pushed.GetIndex(), IsReferrer: len(subject) > 0}
		m.Digest, _ = cutDigest(key[len(prefix):])
		related = append(prefixKey(related[:0], rangeChild), key[1:]...)
		m.InIndex = children.advanceToPrefix(related)
		related[0] = rangeTagged
		for ; tags.advanceToPrefix(related); tags.ok = tags.it.Next() {
			tag, _ := cutName(tags.it.Key()[len(related):])
			m.Tags = append(m.Tags, tag)
		}
		each(m)
		return true
	})
	tags.close()
	children.close()
	return v.err
}

// stampAndSubject returns the fields pushed and subject of an encoded metav1.Manifest. Decoding the whole row would copy all its
// annotations and digests.
func stampAndSubject(row []byte) (stamp, subject []byte) {
	const pushedField, subjectField = 1, 5
	for {
		number, _, size := protowire.ConsumeField(row)
		switch {
		case size < 0 || number > subjectField:
			return stamp, subject
		case number == pushedField:
			stamp, _ = protowire.ConsumeBytes(row[1:])
		case number == subjectField:
			subject, _ = protowire.ConsumeBytes(row[1:])
		}
		row = row[size:]
	}
}
