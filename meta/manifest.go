package meta

import (
	"cmp"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeManifestBody byte = 0x12 // digest -> ManifestBody
	rangeManifest     byte = 0x13 // name repository, digest -> Manifest
	rangeChild        byte = 0x1c // name repository, digest child, digest index -> nothing: the index contains the child
	rangeReferrer     byte = 0x1d // name repository, digest subject, name artifact type, digest -> Referrer
	rangePulls        byte = 0x1e // name repository, digest -> Pulls
)

// manifestFeature declares the commands and key ranges of manifests.
var manifestFeature = feature{
	commands: []commandSpec{
		command(version1, mayPutManifest, (*txn).putManifest, changesRepository, checksQuota),
		command(version1, mayDeleteManifest, (*txn).deleteManifest, changesRepository, allowedInProxy, endsAsDeleted),
		command(version1, nodesOnly, (*txn).addPulls),
	},
	ranges: []keyRange{
		{rangeManifestBody, "manifest body", restoreKeep},
		{rangeManifest, "manifest", restoreRewrite},
		{rangeChild, "child", restoreKeep},
		{rangeReferrer, "referrer", restoreKeep},
		{rangePulls, "pulls", restoreKeep},
	},
}

func mayPutManifest(t accounts, c *metav1.PutManifest) error {
	return t.may(policy.Push, c.GetRepository(), c.GetTags()...)
}

func mayDeleteManifest(t accounts, c *metav1.DeleteManifest) error {
	return t.may(t.deleteVerb(c.GetForEver()), c.GetRepository())
}

func (r *rows) manifest(repository string, d Digest) *metav1.Manifest {
	return lookup[metav1.Manifest](r, inRepository(r.key[:0], rangeManifest, repository, d))
}

// parents returns at most n indexes of the repository that contain child.
func (r *rows) parents(repository string, child Digest, n int) (out []Digest) {
	prefix := inRepository(nil, rangeChild, repository, child)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		d, _ := cutDigest(k[len(prefix):])
		out = append(out, d)
		return len(out) < n
	})
	return out
}

// putManifest stores a manifest with its tags, references, counters, referrer entry and events in one command (META-4).
func (t *txn) putManifest(c *metav1.PutManifest) (*metav1.Result, error) {
	m, err := checkManifest(c)
	if err != nil {
		return nil, err
	}
	if t.system.GetVersion() >= version4 {
		if err := m.setOptional(c.GetOptionalBlobs()); err != nil {
			return nil, err
		}
	}
	repository := c.GetRepository()
	if err := t.checkWritable(repository); err != nil {
		return nil, err
	}
	for _, tag := range c.GetTags() {
		if err := t.checkCondition(repository, tag, c.GetCondition()); err != nil {
			return nil, err
		}
	}
	if err := t.commitBody(c, m.digest); err != nil {
		return nil, err
	}
	absent, err := t.checkReferences(repository, m)
	if err != nil {
		return nil, err
	}
	old := t.manifest(repository, m.digest)
	if old != nil && old.GetMediaType() != c.GetMediaType() {
		if err := t.guard(repository).changeMediaType(m.digest); err != nil {
			return nil, err
		}
	}
	t.ensureRepository(repository)
	t.writeManifest(c, m, old, absent, t.pushedCopy(c, m, old))
	t.recordPush(c)
	for _, tag := range c.GetTags() {
		if err := t.setTag(repository, tag, m.digest); err != nil {
			return nil, err
		}
	}
	if err := t.checkCopies(repository, m.digest); err != nil { // last, so that a denied push does not wait
		return nil, err
	}
	return &metav1.Result{Value: &metav1.Result_Manifest{Manifest: &metav1.ManifestResult{Created: old == nil}}}, nil
}

// commitBody commits the upload of a large manifest body as the blob of the manifest's digest (GC-2).
func (t *txn) commitBody(c *metav1.PutManifest, d Digest) error {
	u := c.GetUpload()
	if u == nil {
		return nil
	}
	if u.GetRepository() != c.GetRepository() || Digest(u.GetDigest()) != d || u.GetSize() != c.GetSize() {
		return invalid(metav1.Noun_NOUN_MANIFEST, "manifest: its upload is of another repository, digest or size")
	}
	commits := uploads{&t.contents}
	if _, err := commits.commitUpload(u); err != nil {
		return err
	}
	// A repeated commit stores nothing, and the body may have been deleted since the first.
	if t.liveBlob(c.GetRepository(), d, t.clock, t.settings().GetGrace()) == nil {
		return noBlob(c.GetRepository(), d)
	}
	return nil
}

// writesCached reports whether the command fetches or restores the content of a pull-through cache, which may be incomplete.
func (t *txn) writesCached(repository string) bool {
	if t.fetching() {
		return true
	}
	return t.restoring && t.system.GetVersion() >= version11 && isCached(t.repository(repository))
}

// checkReferences verifies that everything a manifest references is live in the repository, or is allowed to be absent
// (META-4). It returns the absent blobs.
func (t *txn) checkReferences(repository string, m manifestRefs) (absent map[Digest]bool, err error) {
	var missing []Digest
	for _, d := range m.blobs {
		if t.liveBlob(repository, d, t.clock, t.pushGrace(repository, d, t.settings())) == nil {
			missing = append(missing, d)
		}
	}
	if len(missing) > 0 && !t.settings().GetSparseImages() && !t.writesCached(repository) {
		return nil, missingError(metav1.Noun_NOUN_BLOB, repository, missing)
	}
	absent = make(map[Digest]bool, len(missing))
	for _, d := range missing {
		absent[d] = true
	}
	missing = nil
	for _, d := range m.children {
		if d != m.digest && t.manifest(repository, d) == nil {
			missing = append(missing, d)
		}
	}
	if len(missing) > 0 && !t.settings().GetSparseIndexes() && !t.writesCached(repository) {
		return nil, missingError(metav1.Noun_NOUN_MANIFEST, repository, missing)
	}
	return absent, nil
}

func missingError(noun metav1.Noun, repository string, missing []Digest) error {
	kind := "blobs"
	if noun == metav1.Noun_NOUN_MANIFEST {
		kind = "manifests"
	}
	e := unknown(noun, "manifest: %d of the %s that it references are not in repository %s; push them first",
		len(missing), kind, repository)
	e.Names = digestNames(missing[:min(len(missing), maxNamesInError)])
	return e
}

// writeManifest writes the rows of a validated manifest. For an existing manifest it renews the grace period, and
// replaces the parsed fields if this push gives different ones for the same bytes.
func (t *txn) writeManifest(
	c *metav1.PutManifest, m manifestRefs, old *metav1.Manifest, absent map[Digest]bool, copied *metav1.ManifestCopy,
) {
	repository := c.GetRepository()
	row := &metav1.Manifest{
		Pushed: t.stamp(), Confirmed: t.clock, MediaType: c.GetMediaType(), Size: c.GetSize(),
		Subject: c.GetSubject(), ArtifactType: c.GetArtifactType(), Annotations: c.GetAnnotations(),
		Blobs: packAll(m.blobs), Children: packAll(m.children), Large: c.GetUpload() != nil,
		OptionalBlobs: packAll(m.optional),
	}
	if row.GetLarge() && t.system.GetVersion() >= version10 {
		row.Nature = cmp.Or(c.GetNature(), old.GetNature())
		row.SignatureHashes = c.GetSignatureHashes()
		if len(row.SignatureHashes) == 0 {
			row.SignatureHashes = old.GetSignatureHashes()
		}
	}
	if t.restoring && t.system.GetVersion() >= version12 { // the pusher may delete more than others (checkFormerTags)
		held := t.held(cmp.Or(t.restoredFrom, t.life(repository)), m.digest)
		row.Pushed.Actor = held.GetManifest().GetPushed().GetActor()
	}
	if old == nil {
		t.retainBody(m.digest, c)
		t.recordSighting(repository, m.digest)
		t.added = append(t.added, ImageRef{Repository: repository, Digest: m.digest})
		t.count(repository, counterDelta{manifests: 1})
		pushed := &metav1.Event{Action: metav1.Action_ACTION_PUSH_MANIFEST, Repository: repository, After: m.digest.Bytes()}
		t.event(t.withManifest(row, pushed))
	} else {
		row.Pushed = old.GetPushed()
		if !sameFacts(old, row) {
			t.dropLinks(repository, m.digest, old, true)
		}
		if old.GetMediaType() != row.GetMediaType() && t.system.GetVersion() >= version5 {
			t.event(t.withManifest(row, &metav1.Event{
				Action:     metav1.Action_ACTION_PUSH_MANIFEST,
				Repository: repository,
				Before:     m.digest.Bytes(),
				After:      m.digest.Bytes(),
				Subject:    row.GetMediaType(),
			}))
		}
	}
	t.recordCopy(repository, m.digest, row, old, copied)
	t.put(inRepository(nil, rangeManifest, repository, m.digest), row)
	t.writeLinks(repository, m, row, absent)
	t.clearDeparture(repository, m.digest)
	t.trash().onManifestWritten(repository, m.digest)
	if old != nil {
		t.clearUnusedDeparture(repository, Digest(old.GetSubject()))
	}
}

// writeLinks writes the links from a manifest to its blobs, children and subject.
func (t *txn) writeLinks(repository string, m manifestRefs, row *metav1.Manifest, absent map[Digest]bool) {
	for _, b := range m.blobs {
		if absent[b] {
			t.putEmpty(linkKey(nil, rangeAbsent, b, repository, m.digest))
			continue
		}
		t.addReference(repository, b, m.digest)
	}
	t.linkOptional(repository, m.digest, m.optional, row.GetPushed().GetClusterTime()) // a repeated push keeps the links that it had
	t.putEmpty(linkKey(nil, rangeReference, m.digest, repository, m.digest))
	if row.GetLarge() {
		t.addReference(repository, m.digest, m.digest)
	}
	t.linkRelatives(repository, m.digest, row)
}

// linkRelatives writes the links from a manifest to its children and subject.
func (t *txn) linkRelatives(repository string, d Digest, row *metav1.Manifest) {
	for _, child := range row.GetChildren() {
		t.putEmpty(childKey(nil, repository, Digest(child), d))
	}
	if subject := Digest(row.GetSubject()); subject != "" {
		t.put(referrerKey(nil, repository, subject, row.GetArtifactType(), d), &metav1.Referrer{
			MediaType: row.GetMediaType(), Size: row.GetSize(), Annotations: row.GetAnnotations(), Large: row.GetLarge(),
		})
	}
}

// dropLinks deletes the links that writeLinks wrote.
func (t *txn) dropLinks(repository string, d Digest, row *metav1.Manifest, graced bool) {
	for _, b := range slices.Concat(row.GetBlobs(), row.GetOptionalBlobs()) {
		t.removeReference(repository, Digest(b), d, graced)
	}
	for _, child := range row.GetChildren() {
		t.del(childKey(nil, repository, Digest(child), d))
		t.startGrace(repository, Digest(child))
	}
	if len(row.GetSubject()) > 0 {
		t.del(referrerKey(nil, repository, Digest(row.GetSubject()), row.GetArtifactType(), d))
	}
}

// startGrace starts the grace period of a manifest that lost a tag or a parent index. While it had one, confirming it to
// a pusher did not renew the period (GC-8).
func (t *txn) startGrace(repository string, d Digest) {
	if row := t.manifest(repository, d); row != nil && row.GetConfirmed() < t.clock {
		row.Confirmed = t.clock
		t.put(inRepository(nil, rangeManifest, repository, d), row)
	}
}

// retainBody increments the reference count of a manifest body, which is stored once for all repositories.
func (t *txn) retainBody(d Digest, c *metav1.PutManifest) {
	body := &metav1.ManifestBody{}
	if !t.read(digestKey(nil, rangeManifestBody, d), body) {
		body = &metav1.ManifestBody{MediaType: c.GetMediaType(), Body: c.GetBody()}
	}
	body.Repositories++
	t.put(digestKey(nil, rangeManifestBody, d), body)
}

func (t *txn) releaseBody(d Digest) {
	body := &metav1.ManifestBody{}
	t.read(digestKey(nil, rangeManifestBody, d), body)
	body.Repositories--
	if body.Repositories <= 0 {
		t.del(digestKey(nil, rangeManifestBody, d))
		reports{&t.change}.scheduleCleanupOf(d)
		return
	}
	t.put(digestKey(nil, rangeManifestBody, d), body)
}

// deleteManifest deletes a manifest and its tags. Its blobs get a grace period in the repository, so that pushing the
// same image again needs no upload. Garbage collection deletes them later.
func (t *txn) deleteManifest(c *metav1.DeleteManifest) (*metav1.Result, error) {
	d, err := UnpackDigest(c.GetDigest())
	if err != nil {
		return nil, err
	}
	repository := c.GetRepository()
	if err := t.checkWritable(repository); err != nil {
		return nil, err
	}
	row := t.manifest(repository, d)
	if row == nil {
		return nil, noManifest(repository, d)
	}
	if err := t.guard(repository).DropManifest(d); err != nil {
		return nil, err
	}
	if parents := t.parents(repository, d, maxNamesInError); len(parents) > 0 && !t.settings().GetSparseIndexes() {
		rejection := Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_MANIFEST,
			"manifest %s: indexes in repository %s reference it; delete them first", d, repository)
		rejection.Names = digestNames(parents)
		return nil, rejection
	}
	if err := t.checkSeen(repository, "", d, c.GetSeen()); err != nil {
		return nil, err
	}
	if c.GetWhole() {
		if err := t.guard(repository).DropPlatforms(d); err != nil {
			return nil, err
		}
	}
	tags := t.tagsOf(repository, d, -1)
	if len(tags) == 0 {
		t.deletedUntagged = d
	}
	for _, tag := range tags {
		if err := t.dropTag(repository, tag, d); err != nil {
			return nil, err
		}
	}
	t.dropManifest(repository, d, row, true)
	t.event(&metav1.Event{Action: metav1.Action_ACTION_DELETE_MANIFEST, Repository: repository, Before: d.Bytes()})
	if t.cause.GetForEver() || (c.GetWhole() && t.system.GetVersion() >= version9) {
		t.scheduleDependents(repository, d, row)
	}
	return nil, nil
}

// dropManifest deletes the rows of a manifest that has no tags.
func (t *txn) dropManifest(repository string, d Digest, row *metav1.Manifest, graced bool) {
	t.trash().holdIfClaimed(repository, d, row)
	t.keepAdmitted(repository, d)
	t.recordDeletion(repository, "", d)
	t.del(inRepository(nil, rangeManifest, repository, d))
	t.del(inRepository(nil, rangePulls, repository, d))
	t.keepSignatures(repository, d, formerSignatures(t.verdict(repository, d), nil))
	t.deleteVerdict(repository, d)
	t.deleteUpstreamListing(repository, d)
	reports{&t.change}.deleteAttachments(repository, d)
	t.dropLinks(repository, d, row, graced)
	if row.GetLarge() {
		t.removeReference(repository, d, d, graced)
	} else {
		t.del(linkKey(nil, rangeReference, d, repository, d))
	}
	t.releaseBody(d)
	t.count(repository, counterDelta{manifests: -1})
	t.recordDeparture(repository, d)
	t.clearUnusedDeparture(repository, Digest(row.GetSubject()))
}

func noManifest(repository string, d Digest) *Error {
	e := unknown(metav1.Noun_NOUN_MANIFEST, "manifest %s: is not in repository %s", d, clip(repository))
	e.Names = []string{d.String()}
	return e
}
