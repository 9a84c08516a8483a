package meta

import (
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A pull-through cache evicts whole images: a top-level manifest with its platforms and their attachments. A pull of any
// of them counts as a use of all. Layers are not evicted directly: garbage collection deletes them when no manifest needs
// them.

// images groups the manifests of one repository into images.
type images struct{ repositoryRows }

// members returns a manifest with its existing platforms and attachments.
func (im images) members(d Digest) []Digest {
	all := reachable([]Digest{d}, func(d Digest) []Digest {
		if im.manifest(im.repository, d) == nil {
			return nil
		}
		related := append(im.children(d), im.referrersOf(im.repository, d)...)
		for _, tag := range tagsOfSubject(d) {
			related = append(related, Digest(im.tag(im.repository, tag).GetDigest()))
		}
		return related
	})
	return slices.DeleteFunc(all, func(d Digest) bool { return im.manifest(im.repository, d) == nil })
}

// isTopLevel reports whether a manifest is an image of its own, and not a platform or attachment of an existing one.
func (im images) isTopLevel(d Digest, row *metav1.Manifest) bool {
	if len(im.parents(im.repository, d, 1)) > 0 ||
		(len(row.GetSubject()) > 0 && im.manifest(im.repository, Digest(row.GetSubject())) != nil) {
		return false
	}
	tags := im.tagsOf(im.repository, d, maxWalk)
	return len(tags) == 0 || slices.ContainsFunc(tags, func(tag string) bool {
		subject := SubjectOfTag(tag)
		return subject == "" || im.manifest(im.repository, subject) == nil || slices.Contains(im.members(d), subject)
	})
}

// lastUsed returns the cluster time and log index at which any of the manifests was last fetched or pulled.
func (im images) lastUsed(members []Digest) (time int64, index uint64) {
	for _, d := range members {
		pushed, pulls := im.manifest(im.repository, d).GetPushed(), im.pullRow(d)
		time, index = max(time, pushed.GetClusterTime(), pulls.GetLastTime()), max(index, pushed.GetIndex(), pulls.GetLastIndex())
	}
	return time, index
}

// evictImage deletes a cached image, after checking that it has not been used since a view selected it.
func (t *txn) evictImage(c *metav1.EvictImage) (*metav1.Result, error) {
	repository := c.GetRepository()
	d, err := UnpackDigest(c.GetDigest())
	if err := cmp.Or(err, t.checkWritable(repository)); err != nil {
		return nil, err
	}
	im, row := images{repositoryRows{&t.rows, repository}}, t.manifest(repository, d)
	if row == nil {
		return nil, noManifest(repository, d)
	}
	members := im.members(d)
	_, index := im.lastUsed(members)
	if index > c.GetJudged() || !isCached(t.repository(repository)) || !im.isTopLevel(d, row) || t.ages(repository).standsIn(d) {
		return nil, conflict(metav1.Noun_NOUN_MANIFEST, "manifest %s: is in use in repository %s", d, repository)
	}
	if err := t.guard(repository).DropManifest(d); err != nil {
		return nil, err
	}
	t.recordEviction(repository, members)
	t.cause = &metav1.Cause{Ending: metav1.Ending_ENDING_COLLECTED, ForEver: true} // bypass the trash, which would keep the blobs
	for _, member := range members {
		if member != d && len(t.manifest(repository, member).GetSubject()) == 0 {
			continue // a tagged platform stays, as an image of its own
		}
		for _, tag := range t.tagsOf(repository, member, -1) {
			if err := t.dropTag(repository, tag, member); err != nil {
				return nil, err
			}
		}
	}
	t.scheduleDeletion(repository, d)
	return nil, nil
}

// FetchedImage describes a cached image for eviction.
type FetchedImage struct {
	Digest Digest
	// Used is the cluster time of the last fetch or recorded pull. Unsure is the last cluster time at which a node lost
	// its pull counts, so the image may have been pulled until then.
	Used, Unsure int64
	// Blobs maps each blob that the image needs to its size in bytes.
	Blobs map[Digest]int64
	// Kept is true if a pin, a tag protection or a freeze prevents eviction, or if the image is served instead of one that has not
	// reached the minimum age.
	Kept bool
}

// Images lists the cached images among the next n manifests of a repository after the given digest. Pass next to
// continue; it is empty at the end.
func (p Proxies) Images(repository string, after Digest, n int) (out []FetchedImage, next Digest, err error) {
	v := p.v
	manifests, more, err := v.ManifestSummaries(repository, after, n)
	if err != nil {
		return nil, "", err
	}
	im, guard := images{repositoryRows{&v.rows, repository}}, v.Access().Guard(v.rules.For(policy.Identity{}, nil), repository)
	frozen, lost := v.freeze(repository, v.now()) != nil, v.retentionState().GetPullsLost().GetClusterTime()
	ages := p.ages(&Proxied{Proxy: v.proxyOf(repository), Repository: repository})
	for _, m := range manifests {
		if more {
			next = m.Digest
		}
		if !im.isTopLevel(m.Digest, m.Manifest) {
			continue
		}
		members := im.members(m.Digest)
		image := FetchedImage{
			Digest: m.Digest,
			Unsure: lost,
			Blobs:  map[Digest]int64{},
			Kept:   frozen || guard.DropManifest(m.Digest) != nil || ages.standsIn(m.Digest),
		}
		image.Used, _ = im.lastUsed(members)
		for _, member := range members {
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
