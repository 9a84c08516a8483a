package meta

import (
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// What was fetched goes image by image: a manifest that is part of no other, with its platforms and all that is attached to them. A
// pull of any of these is a use of all. Layers are never evicted: they go as any blob does, when no manifest needs them.

// images are those of one repository.
type images struct{ lookups }

// family answers a manifest with those that go with it and are here.
func (f images) family(d Digest) []Digest {
	all := reach([]Digest{d}, func(d Digest) []Digest {
		if f.manifest(f.repository, d) == nil {
			return nil
		}
		near := append(f.children(d), f.referrersOf(f.repository, d)...)
		for _, tag := range tagsOfSubject(d) {
			near = append(near, Digest(f.tag(f.repository, tag).GetDigest()))
		}
		return near
	})
	return slices.DeleteFunc(all, func(d Digest) bool { return f.manifest(f.repository, d) == nil })
}

// alone says whether a manifest is an image, and not a part or an attachment of one that is here.
func (f images) alone(d Digest, row *metav1.Manifest) bool {
	if len(f.parents(f.repository, d, 1)) > 0 || len(row.GetSubject()) > 0 && f.manifest(f.repository, Digest(row.GetSubject())) != nil {
		return false
	}
	tags := f.tagsOf(f.repository, d, maxWalk)
	return len(tags) == 0 || slices.ContainsFunc(tags, func(tag string) bool {
		subject := SubjectOfTag(tag)
		return subject == "" || f.manifest(f.repository, subject) == nil || slices.Contains(f.family(d), subject)
	})
}

// used is the cluster time and the log index at which any of these was last fetched or pulled.
func (f images) used(family []Digest) (time int64, index uint64) {
	for _, d := range family {
		pushed, pulls := f.manifest(f.repository, d).GetPushed(), f.counted(d)
		time, index = max(time, pushed.GetClusterTime(), pulls.GetLastTime()), max(index, pushed.GetIndex(), pulls.GetLastIndex())
	}
	return time, index
}

// evictImage decides again what a view has found.
func (t *txn) evictImage(c *metav1.EvictImage) (*metav1.Result, error) {
	repository := c.GetRepository()
	d, err := UnpackDigest(c.GetDigest())
	if err := cmp.Or(err, t.pushable(repository)); err != nil {
		return nil, err
	}
	f, row := images{lookups{&t.rows, repository}}, t.manifest(repository, d)
	if row == nil {
		return nil, noManifest(repository, d)
	}
	family := f.family(d)
	if _, index := f.used(family); index > c.GetJudged() || !fetched(t.repository(repository)) || !f.alone(d, row) {
		return nil, conflict(metav1.Noun_NOUN_MANIFEST, "manifest %s: is in use in repository %s", d, repository)
	}
	if err := t.guard(repository).DropManifest(d); err != nil {
		return nil, err
	}
	t.cause = &metav1.Cause{Ending: metav1.Ending_ENDING_COLLECTED, ForEver: true} // the trash would keep the bytes
	for _, member := range family {
		if member != d && len(t.manifest(repository, member).GetSubject()) == 0 {
			continue // a platform that has a tag stays, as an image of its own
		}
		for _, tag := range t.tagsOf(repository, member, -1) {
			if err := t.dropTag(repository, tag, member); err != nil {
				return nil, err
			}
		}
	}
	t.doom(repository, d)
	return nil, nil
}

// FetchedImage is what eviction knows of one.
type FetchedImage struct {
	Digest Digest
	// Used is the cluster time of its last pull. It may have had another until Unsure, since a node has lost its counts.
	Used, Unsure int64
	// Blobs has the bytes of each that it needs.
	Blobs map[Digest]int64
	// Kept says that a pin, a protection or a freeze is against its eviction.
	Kept bool
}

// Images lists those of a repository among at most n manifests above after. next is where to go on, empty at the end.
func (p Proxies) Images(repository string, after Digest, n int) (out []FetchedImage, next Digest, err error) {
	v := p.v
	manifests, more, err := v.Manifests(repository, after, n)
	if err != nil {
		return nil, "", err
	}
	f, guard := images{lookups{&v.rows, repository}}, v.Access().Guard(v.rules.For(policy.Identity{}, nil), repository)
	frozen, lost := v.freeze(repository, v.now()) != nil, v.retentionState().GetPullsLost().GetClusterTime()
	for _, m := range manifests {
		if more {
			next = m.Digest
		}
		if !f.alone(m.Digest, m.Manifest) {
			continue
		}
		family := f.family(m.Digest)
		image := FetchedImage{Digest: m.Digest, Unsure: lost, Blobs: map[Digest]int64{}, Kept: frozen || guard.DropManifest(m.Digest) != nil}
		image.Used, _ = f.used(family)
		for _, member := range family {
			row := v.manifest(repository, member)
			for _, b := range slices.Concat(row.GetBlobs(), row.GetOptionalBlobs(), [][]byte{member.Bytes()}) {
				if blob := v.blob(Digest(b)); blob != nil && v.has(linkKey(nil, rangeReference, Digest(b), repository, member)) {
					image.Blobs[Digest(b)] = blob.GetSize()
				}
			}
		}
		out = append(out, image)
	}
	return out, next, v.err
}
