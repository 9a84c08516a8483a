package meta

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A row in rangeUpstreamTag holds what a cache knows about an upstream's tag beyond the cached tag. With a minimum age,
// that is the sequence of digests through which the tag will advance. Otherwise it is the response to a HEAD request for
// a tag whose manifest no client has requested yet. The row does not depend on its repository, so it survives eviction.
//
// The row also records a tag that is served but not cached, such as over a full tag quota. Runtimes resolve a tag and then pull by
// digest, perhaps from another node, and the rules of the tag must apply to that pull.

const (
	// maxUpstreamDigests limits the digests of one tag. Beyond it the newest is replaced, so that the tag still advances.
	maxUpstreamDigests = 128
	// maxDescribedTags limits the tags that are cached together with one manifest.
	maxDescribedTags = 16
	// maxUpstreamTagsRead limits the tags of a repository that are read to label its waiting images.
	maxUpstreamTagsRead = 100_000
	// descriptionLifetime is how long the response to a HEAD request is kept by a cache that never evicts by age.
	descriptionLifetime = 30 * units.Day
)

func upstreamTagKey(repository, tag string) []byte {
	return addName(nameKey(nil, rangeUpstreamTag, repository), tag)
}

func describedKey(repository, tag string, row *metav1.UpstreamTag) []byte {
	return addName(inRepository(nil, rangeDescribed, repository, describedDigest(row)), tag)
}

// describedDigest returns the digest that clients got for an uncached tag, or "" if there is none.
func describedDigest(row *metav1.UpstreamTag) Digest {
	if row.GetMediaType() != "" {
		return LatestDigest(row)
	}
	return Digest(row.GetServed())
}

// describedTags returns at most n uncached tags for which clients got the digest d. n must be positive.
func (r *rows) describedTags(repository string, d Digest, n int) (tags []string) {
	prefix := inRepository(nil, rangeDescribed, repository, d)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		tag, _ := cutName(k[len(prefix):])
		tags = append(tags, tag)
		return len(tags) < n
	})
	return tags
}

// LatestDigest returns the digest that the upstream last gave for a tag. It is empty if row is nil.
func LatestDigest(row *metav1.UpstreamTag) Digest {
	if all := row.GetDigests(); len(all) > 0 {
		return Digest(all[len(all)-1])
	}
	return ""
}

func indexOfDigest(all [][]byte, d Digest) int {
	return slices.IndexFunc(all, func(packed []byte) bool { return Digest(packed) == d })
}

func (r *rows) upstreamTag(repository, tag string) *metav1.UpstreamTag {
	if row := (&metav1.UpstreamTag{}); r.read(upstreamTagKey(repository, tag), row) {
		return row
	}
	return nil
}

// replaceUpstreamTag writes a row with its index entry. A row without digests is deleted.
func (t *change) replaceUpstreamTag(repository, tag string, row *metav1.UpstreamTag) {
	old := t.upstreamTag(repository, tag)
	if describedDigest(old) != "" {
		t.del(describedKey(repository, tag, old))
	}
	if len(row.GetDigests()) == 0 {
		if old != nil {
			t.del(upstreamTagKey(repository, tag))
		}
		return
	}
	if describedDigest(row) != "" {
		t.putEmpty(describedKey(repository, tag, row))
	}
	if old == nil {
		t.postpone(cleanupTask{key: upstreamTagKey(repository, tag)}, row.GetExpires())
	}
	t.put(upstreamTagKey(repository, tag), row)
}

// noteUpstreamTag records the upstream's current digest of a tag.
func (t *txn) noteUpstreamTag(c *metav1.NoteUpstreamTag) (*metav1.Result, error) {
	repository, tag := c.GetRepository(), c.GetTag()
	if err := cmp.Or(ParseRepository(repository), ParseTag(tag)); err != nil {
		return nil, err
	}
	if len(c.GetDigest()) == 0 {
		t.replaceUpstreamTag(repository, tag, nil)
		return nil, nil
	}
	d, err := UnpackDigest(c.GetDigest())
	if err != nil {
		return nil, err
	}
	if c.GetServed() && t.system.GetVersion() >= version11 {
		return nil, t.noteServedTag(repository, tag, d)
	}
	if len(c.GetMediaType()) > maxName {
		return nil, tooLarge(metav1.Noun_NOUN_MANIFEST, "media type: got %d bytes, at most %d are accepted", len(c.GetMediaType()), maxName)
	}
	row, proxy := &metav1.UpstreamTag{Confirmed: t.wall}, t.proxyOf(repository)
	if proxy.GetMinAge() == 0 {
		row.MediaType, row.Size, row.Expires = c.GetMediaType(), c.GetSize(), t.now()+cmp.Or(proxy.GetKeep(), descriptionLifetime)
	} else {
		row.Digests, row.Expires = t.upstreamTag(repository, tag).GetDigests(), t.now()+sightingLifetime
		row.Served = t.upstreamTag(repository, tag).GetServed()
		if cached := t.tag(repository, tag); len(row.Digests) == 0 && cached != nil {
			row.Digests = [][]byte{bytes.Clone(cached.GetDigest())}
		}
		row.Digests = slices.DeleteFunc(row.Digests, func(packed []byte) bool { return bytes.Equal(packed, c.GetWithdrawn()) })
	}
	if i := indexOfDigest(row.Digests, d); i >= 0 { // the tag has moved back, which withdraws the later digests
		row.Digests = row.Digests[:i]
	}
	row.Digests = append(row.Digests[:min(len(row.Digests), maxUpstreamDigests-1)], d.Bytes())
	t.replaceUpstreamTag(repository, tag, row)
	return nil, nil
}

// noteServedTag records that clients get the manifest d for a tag that could not be cached. An immutable tag gets a tombstone, so it
// can never have other content (META-10).
func (t *txn) noteServedTag(repository, tag string, d Digest) error {
	if t.manifest(repository, d) == nil {
		return noManifest(repository, d)
	}
	if err := t.guard(repository).SetTag(tag, d); err != nil {
		return err
	}
	if t.tag(repository, tag) == nil && SubjectOfTag(tag) == "" { // a tombstone would block further signatures
		t.putTombstone(repository, tag, d)
	}
	row := &metav1.UpstreamTag{Digests: [][]byte{d.Bytes()}, Served: d.Bytes(), Confirmed: t.wall, Expires: t.now() + descriptionLifetime}
	if old := t.upstreamTag(repository, tag); old != nil && t.ages(repository).minAge > 0 {
		row.Digests = old.GetDigests()[max(indexOfDigest(old.GetDigests(), d), 0):] // the newer digests keep waiting
		row.Expires = t.now() + sightingLifetime
	}
	t.replaceUpstreamTag(repository, tag, row)
	return nil
}

// advanceUpstreamTag drops the digests that a cached tag has passed on its way to d.
func (t *change) advanceUpstreamTag(repository, tag string, d Digest) {
	row := t.upstreamTag(repository, tag)
	switch i := indexOfDigest(row.GetDigests(), d); {
	case t.ages(repository).minAge == 0:
		t.replaceUpstreamTag(repository, tag, nil)
	case i > 0 || len(row.GetServed()) > 0:
		row.Digests, row.Served = row.Digests[max(i, 0):], nil
		t.replaceUpstreamTag(repository, tag, row)
	}
}

// expireUpstreamTag is the cleanup task of a row in rangeUpstreamTag.
func (t *change) expireUpstreamTag(key []byte) {
	repository, rest := cutName(key[1:])
	tag, _ := cutName(rest)
	if expires := t.upstreamTag(repository, tag).GetExpires(); expires > t.now() {
		t.postpone(cleanupTask{key: key}, expires)
		return
	}
	t.replaceUpstreamTag(repository, tag, nil)
}

// newerDigests returns the digests that the upstream gave a tag after the cached one, newest first. It omits those that
// a user has deleted.
func (a ages) newerDigests(tag string) (newer []Digest) {
	all := a.upstreamTag(a.repository, tag).GetDigests()
	for _, packed := range slices.Backward(all[1+indexOfDigest(all, Digest(a.tag(a.repository, tag).GetDigest())):]) {
		if d := Digest(packed); !a.wasDeleted(d) {
			newer = append(newer, d)
		}
	}
	return newer
}

// dueDigests returns the digests to which a tag may advance. It skips those that the upstream replaced before they were admitted, which
// may be bad releases. A tag that always moves within the minimum age would then never advance. Once its oldest digest has waited twice
// as long, it therefore skips only that digest.
func (a ages) dueDigests(tag string, wall int64) (due []Digest) {
	newer := a.newerDigests(tag)
	if len(newer) == 0 {
		return nil
	}
	oldest := newer[len(newer)-1]
	since, isServed := a.firstSeen(oldest)
	stalled := !isServed && since+2*a.minAge <= a.now+max(wall-a.wall, 0)
	for i, d := range newer {
		_, admitted := a.firstSeen(d)
		eligible := i == 0 || admitted || (stalled && d != oldest)
		if eligible && a.isDue(d, wall) {
			due = append(due, d)
		}
	}
	return due
}

// standsIn reports whether a tag keeps the manifest d while a newer digest is waiting.
func (a ages) standsIn(d Digest) bool {
	return a.minAge > 0 && slices.ContainsFunc(a.tagsOf(a.repository, d, maxWalk), func(tag string) bool {
		return slices.ContainsFunc(a.newerDigests(tag), func(newer Digest) bool { return a.remaining(newer) > 0 })
	})
}

func (a ages) upstreamTagsByDigest() map[Digest][]string {
	tags, prefix, read := map[Digest][]string{}, nameKey(nil, rangeUpstreamTag, a.repository), 0
	a.scan(prefix, nil, func(k, value []byte) bool {
		tag, _ := cutName(k[len(prefix):])
		row := &metav1.UpstreamTag{}
		a.decode(k, value, row)
		for _, packed := range row.GetDigests() {
			tags[Digest(packed)] = append(tags[Digest(packed)], tag)
		}
		read++
		return read < maxUpstreamTagsRead
	})
	return tags
}

// UpstreamTag returns what a cache knows about an upstream's tag beyond the cached tag, or nil.
func (p Proxies) UpstreamTag(repository, tag string) (*metav1.UpstreamTag, error) {
	row := p.v.upstreamTag(repository, tag)
	return row, p.v.err
}

// WaitingDigest returns the digest that the upstream last gave for a tag of a cache with a minimum age, or KIND_UNKNOWN.
func (p Proxies) WaitingDigest(repository, tag string) (Digest, error) {
	if d := LatestDigest(p.v.upstreamTag(repository, tag)); d != "" || p.v.err != nil {
		return d, p.v.err
	}
	return "", notWaiting(clip(repository) + ":" + clip(tag))
}

// DueDigests returns the digests to which a tag can probably advance at a wall time, newest first. It is empty without a
// minimum age.
func (p Proxies) DueDigests(from *Proxied, tag string, wall int64) (due []Digest, err error) {
	if a := p.ages(from); a.minAge > 0 {
		due = a.dueDigests(tag, wall)
	}
	return due, p.v.err
}

// DescribesTags reports whether the cluster version supports NoteUpstreamTag.
func (p Proxies) DescribesTags() bool { return p.v.system.GetVersion() >= version10 }

// RecordsServedTags reports whether the cluster version supports NoteUpstreamTag.served.
func (p Proxies) RecordsServedTags() bool { return p.v.system.GetVersion() >= version11 }

// DescribedTags returns the uncached tags for which clients got the digest d, and when the upstream confirmed each.
func (p Proxies) DescribedTags(repository string, d Digest) (confirmed map[string]int64, err error) {
	confirmed = map[string]int64{}
	for _, tag := range p.v.describedTags(repository, d, maxDescribedTags) {
		confirmed[tag] = p.v.upstreamTag(repository, tag).GetConfirmed()
	}
	return confirmed, p.v.err
}
