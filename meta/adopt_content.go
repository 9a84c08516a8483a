package meta

import (
	"cmp"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Content of an adopted store arrives in passes, while both registries may be written. The range seen has what the last pass
// found there, so that the next can tell a change there from a change here (adopt_tags.go).
//
// The old registry's dates are shown, and order tags for retention. Ages count from the adoption: nobody knows what was pulled
// before it.

// AdoptedStay is for how many nanoseconds neither retention nor the collection of untagged manifests removes what was adopted.
// Their rules were not written for it, and need some days of pulls to tell what is in use.
const AdoptedStay = 7 * units.Day

// seenKey is that of a tag. With an empty one it is the prefix of the repository's manifests.
func seenKey(store, repository, tag string) []byte {
	return addName(seenIn(store, repository), tag)
}

func seenIn(store, repository string) []byte {
	return addName(nameKey(nil, rangeSeen, store), repository)
}

// adoptContent is a push of what lies in an adopted store: the same rows, protections and quotas (META-4, META-10).
func (t *txn) adoptContent(c *metav1.AdoptContent) (*metav1.Result, error) {
	store, repository := c.GetStore(), c.GetRepository()
	err := cmp.Or(bounded("manifests", len(c.GetManifests())+len(c.GetForget())), bounded("tags", len(c.GetTags())),
		t.pushable(repository), t.adopting(store))
	if err != nil {
		return nil, err
	}
	t.adoptedFrom = store
	for _, m := range c.GetManifests() {
		if err := t.adoptManifest(store, repository, m); err != nil {
			return nil, err
		}
	}
	for _, tag := range c.GetTags() {
		if err := t.adoptTag(store, repository, tag); err != nil {
			return nil, err
		}
	}
	for _, packed := range c.GetForget() {
		t.del(append(seenKey(store, repository, ""), packed...))
	}
	return nil, nil
}

// adoptManifest leaves a manifest that is there as it is.
func (t *txn) adoptManifest(store, repository string, m *metav1.AdoptManifest) error {
	d, err := UnpackDigest(m.GetDigest())
	if err != nil {
		return err
	}
	t.mark(append(seenKey(store, repository, ""), d...))
	switch {
	case t.manifest(repository, d) != nil:
		return nil
	case m.GetFacts() == nil:
		return noManifest(repository, d)
	}
	t.ensureRepository(repository)
	for _, b := range m.GetBlobs() {
		if err := t.linkAdopted(store, repository, b); err != nil {
			return err
		}
	}
	if m.GetFacts().GetLarge() && t.liveBlob(repository, d, t.clock, t.settings().GetGrace()) == nil {
		return noBlob(repository, d)
	}
	if err := t.unpack(repository, d, &metav1.HeldManifest{Manifest: m.GetFacts(), Body: m.GetBody()}, nil, &metav1.ManifestCopy{External: true}); err != nil {
		return err
	}
	row := t.manifest(repository, d)
	row.Pushed, row.Confirmed = t.dated(m.GetDate()), t.clock+AdoptedStay
	t.put(inRepository(nil, rangeManifest, repository, d), row)
	return nil
}

// linkAdopted makes an object live in a repository, unless it was found lost or wrong: then the manifest is judged without it.
func (t *txn) linkAdopted(store, repository string, b *metav1.AdoptBlob) error {
	d, err := UnpackDigest(b.GetDigest())
	if err != nil {
		return err
	}
	blob, err := t.adoptBlob(store, d, b.GetKey(), b.GetSize())
	if err == nil && !blob.GetLost() && !t.needed(repository, d) {
		t.link(repository, d, blob.GetSize())
	}
	return err
}

func (t *contents) regainBlobs(c *metav1.RegainBlobs) (*metav1.Result, error) {
	digests, err := unpackAll(c.GetDigests())
	if err := cmp.Or(err, bounded("blobs", len(digests))); err != nil {
		return nil, err
	}
	for _, d := range digests {
		if was := t.blob(d); was.GetLost() && was.GetStore() == c.GetStore() {
			if _, err := t.adoptBlob(was.GetStore(), d, was.GetKey(), was.GetSize()); err != nil {
				return nil, err
			}
		}
	}
	return nil, nil
}

// dated is the command's stamp with a date of the old registry, if there is one.
func (t *change) dated(date int64) *metav1.Stamp {
	s := t.stamp()
	if date > 0 {
		s.WallTime = min(date, t.wall)
	}
	return s
}

// forgetSeen removes some of what the passes over a store have seen, and answers the work done. It is a chore, from the moment
// at which the store is given up.
func (t *change) forgetSeen(store string) (work int) {
	t.scan(nameKey(nil, rangeSeen, store), nil, func(k, _ []byte) bool {
		t.buf.del(k)
		work++
		return work < choreStep
	})
	if work == choreStep {
		t.soon(nameKey(nil, rangeSeen, store))
	}
	return work
}

// Seen is what the last pass over an adopted store found there. It is valid as long as its View.
type Seen struct {
	v     *View
	store string
}

// Seen is the view's, of one store.
func (v *View) Seen(store string) Seen { return Seen{v, store} }

// Repositories lists at most n names above after, in byte order.
func (s Seen) Repositories(after string, n int) (names []string, err error) {
	prefix := nameKey(nil, rangeSeen, s.store)
	for len(names) < n {
		key := s.v.first(beyond(seenIn(s.store, after)), beyond(prefix))
		if key == nil {
			break
		}
		after, _ = cutName(key[len(prefix):])
		names = append(names, after)
	}
	return names, s.v.err
}

// In answers all manifests and tags of a repository. They may be kept.
func (s Seen) In(repository string) (manifests map[Digest]bool, tags map[string]*metav1.SeenTag, err error) {
	manifests, tags = map[Digest]bool{}, map[string]*metav1.SeenTag{}
	prefix := seenIn(s.store, repository)
	s.v.scan(prefix, nil, func(k, value []byte) bool {
		tag, d := cutName(k[len(prefix):])
		if tag == "" {
			manifests[Digest(d)] = true
			return true
		}
		tags[tag] = &metav1.SeenTag{}
		return s.v.decode(k, value, tags[tag])
	})
	return manifests, tags, s.v.err
}
