package meta

import (
	"cmp"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// An in-place import copies metadata in passes, while clients may write to both registries. rangeSeen records what the
// last pass found in the old registry, so that the next pass can tell a change there from a change here (see TagCourse).
//
// The old registry's dates are displayed and order tags for retention. Ages count from the import, because only Harbor
// reports earlier pulls.

// AdoptedStay is how long, in nanoseconds, imported content is exempt from retention and from the collection of untagged
// manifests. Those rules were not written for this content, and need some days of pull statistics to tell what is in use.
const AdoptedStay = 7 * units.Day

// seenKey returns the key of a tag in rangeSeen. For an empty tag it returns the prefix of the repository's manifests.
func seenKey(store, repository, tag string) []byte {
	return addName(seenPrefix(store, repository), tag)
}

func seenPrefix(store, repository string) []byte {
	return addName(nameKey(nil, rangeSeen, store), repository)
}

// adoptContent imports manifests and tags whose blobs are in an imported store. It writes the same rows as a push, and
// the same reference checks, tag protections and quotas apply (META-4, META-10).
func (t *txn) adoptContent(c *metav1.AdoptContent) (*metav1.Result, error) {
	store, repository := c.GetStore(), c.GetRepository()
	err := cmp.Or(checkLength("manifests", len(c.GetManifests())+len(c.GetForget())), checkLength("tags", len(c.GetTags())),
		t.checkWritable(repository), t.checkImportable(store))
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

// adoptManifest imports one manifest. A manifest that already exists gets only the date of its last pull.
func (t *txn) adoptManifest(store, repository string, m *metav1.AdoptManifest) error {
	d, err := UnpackDigest(m.GetDigest())
	if err != nil {
		return err
	}
	t.putEmpty(append(seenKey(store, repository, ""), d...))
	switch {
	case t.manifest(repository, d) != nil:
		t.importPull(repository, d, min(m.GetPulled(), t.wall))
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
	held := &metav1.HeldManifest{Manifest: m.GetFacts(), Body: m.GetBody()}
	if err := t.unpackManifest(repository, d, held, nil, &metav1.ManifestCopy{External: true}); err != nil {
		return err
	}
	row := t.manifest(repository, d)
	row.Pushed, row.Confirmed = t.stampWithDate(m.GetDate()), t.clock+AdoptedStay
	t.put(inRepository(nil, rangeManifest, repository, d), row)
	return nil
}

// importPull records a pull from the old registry, without counting it. Its cluster time is negative if it precedes the cluster.
func (t *txn) importPull(repository string, d Digest, date int64) {
	if !t.isNewPull(t.system, repository, d, date) {
		return
	}
	row, at := t.pulls(repository, d), t.clock-(t.wall-date)
	if row.GetLastIndex() > 0 {
		at = max(at, row.GetLastTime())
	}
	row.LastWallTime, row.LastTime, row.LastIndex = date, at, t.index
	t.put(inRepository(nil, rangePulls, repository, d), row)
	t.updateRenameCopy(repository, d)
}

func (r *rows) isNewPull(system *metav1.System, repository string, d Digest, date int64) bool {
	return system.GetVersion() >= version12 && date > 0 && date > r.pulls(repository, d).GetLastWallTime()
}

// linkAdopted makes an imported blob live in a repository. It skips a blob that was found missing or corrupt, so the
// manifest is then validated without it.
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
	if err := cmp.Or(err, checkLength("blobs", len(digests))); err != nil {
		return nil, err
	}
	for _, d := range digests {
		if old := t.blob(d); old.GetLost() && old.GetStore() == c.GetStore() {
			if _, err := t.adoptBlob(old.GetStore(), d, old.GetKey(), old.GetSize()); err != nil {
				return nil, err
			}
		}
	}
	return nil, nil
}

// stampWithDate returns the command's stamp with its wall time replaced by a date from the old registry, if there is one.
func (t *change) stampWithDate(date int64) *metav1.Stamp {
	s := t.stamp()
	if date > 0 {
		s.WallTime = min(date, t.wall)
	}
	return s
}

// deleteSeenRows deletes a batch of a store's rows in rangeSeen and returns the work done. It is a cleanup task that
// starts when the store is decommissioned.
func (t *change) deleteSeenRows(store string) (work int) {
	t.scan(nameKey(nil, rangeSeen, store), nil, func(k, _ []byte) bool {
		t.buf.del(k)
		work++
		return work < cleanupStep
	})
	if work == cleanupStep {
		t.scheduleCleanup(nameKey(nil, rangeSeen, store))
	}
	return work
}

// Seen reads what the last import pass found in the old registry. It is valid until its View is closed.
type Seen struct {
	v     *View
	store string
}

// Seen returns the result of the last import pass over a store.
func (v *View) Seen(store string) Seen { return Seen{v, store} }

// Repositories lists at most n repository names that sort after the given one, in byte order.
func (s Seen) Repositories(after string, n int) (names []string, err error) {
	prefix := nameKey(nil, rangeSeen, s.store)
	for len(names) < n {
		key := s.v.first(prefixEnd(seenPrefix(s.store, after)), prefixEnd(prefix))
		if key == nil {
			break
		}
		after, _ = cutName(key[len(prefix):])
		names = append(names, after)
	}
	return names, s.v.err
}

// Tag returns a tag that was found in a repository, or nil.
func (s Seen) Tag(repository, tag string) (*metav1.SeenTag, error) {
	row := s.v.seenTag(s.store, repository, tag)
	return row, s.v.err
}

// IsNewPull reports whether AdoptManifest.pulled would record a date for an existing manifest. It is false before version 12.
func (s Seen) IsNewPull(repository string, d Digest, date int64) (bool, error) {
	isNew := s.v.isNewPull(s.v.system, repository, d, date) && s.v.has(inRepository(nil, rangeManifest, repository, d))
	return isNew, s.v.err
}

// In returns all manifests and tags that were found in a repository. The results may outlive the View.
func (s Seen) In(repository string) (manifests map[Digest]bool, tags map[string]*metav1.SeenTag, err error) {
	manifests, tags = map[Digest]bool{}, map[string]*metav1.SeenTag{}
	prefix := seenPrefix(s.store, repository)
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

// FirstTag returns the first tag that a pass has recorded, or nil if the first maxStep repositories have none.
func (s Seen) FirstTag() (*metav1.SeenTag, error) {
	after := ""
	for range maxStep {
		names, err := s.Repositories(after, 1)
		if len(names) == 0 {
			return nil, err
		}
		after = names[0]
		if key := s.v.first(prefixEnd(seenKey(s.store, after, "")), prefixEnd(seenPrefix(s.store, after))); key != nil {
			tag, _ := cutName(key[len(seenPrefix(s.store, after)):])
			return s.Tag(after, tag)
		}
	}
	return nil, s.v.err
}
