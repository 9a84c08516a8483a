package meta

import (
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Garbage collection keeps a manifest that has a tag, a pin, a freeze, a parent index or an existing subject, or that was
// confirmed to a pusher (GC-8) or pulled within the grace period.
//
// A referrer whose subject is missing is also kept, because the subject may still be pushed, unless the subject was
// deleted more than a grace period ago. To tell these cases apart, from version 3 on the deletion of a subject with
// referrers is recorded until the subject returns or its last referrer is deleted.
//
// From version 4 on, a tagged referrer keeps its subject. An untagged referrer does not, or the two would keep each other
// forever. Nor does a referrer that only an index contains: clients without the referrers API keep such an index under a
// tag that nobody deletes with the subject.
//
// Such fallback tags are deleted when their subject is collected, because no retention rule can match them. This happens
// only if the trash keeps them, so an upgraded cluster without a trash window loses no tag to garbage collection.

// recordDeparture records the deletion of a manifest that has referrers in the repository.
func (t *contents) recordDeparture(repository string, d Digest) {
	if t.system.GetVersion() < version3 || !t.hasPrefix(inRepository(nil, rangeReferrer, repository, d)) {
		return
	}
	t.put(inRepository(nil, rangeDeparted, repository, d), &metav1.Departed{Since: t.clock})
}

// clearDeparture deletes the record of a manifest's deletion.
func (t *contents) clearDeparture(repository string, d Digest) {
	if t.system.GetVersion() < version3 {
		return
	}
	if key := inRepository(nil, rangeDeparted, repository, d); t.has(key) {
		t.del(key)
	}
}

// clearUnusedDeparture deletes the record of a subject's deletion once it has no referrers left.
func (t *contents) clearUnusedDeparture(repository string, subject Digest) {
	if subject != "" && !t.hasPrefix(inRepository(nil, rangeReferrer, repository, subject)) {
		t.clearDeparture(repository, subject)
	}
}

// WhyUntagged explains why a manifest without a tag or parent index may be deleted.
type WhyUntagged struct {
	// Confirmed is the cluster time at which the manifest was last confirmed to a pusher.
	Confirmed int64
	// Subject is the manifest's subject, or empty if it has none. Departed is the cluster time at which the subject was
	// deleted.
	Subject  Digest
	Departed int64
	// Signed is true if fallback tags are deleted with the manifest.
	Signed bool
}

// String returns the explanation as text for users.
func (w WhyUntagged) String() string {
	reason := "no tag and no index names it"
	if w.Subject != "" {
		reason += ", and its subject " + w.Subject.String() + " is gone"
	}
	if w.Signed {
		reason += "; the tags of its signatures go with it"
	}
	return reason
}

// maxReferrerDepth limits how far a chain of referrers is followed. A signature of a signature of an image has depth two.
// A subject with a longer chain is kept.
const maxReferrerDepth = 8

// hasTaggedReferrer reports whether a tagged manifest refers to the subject, directly or through other referrers.
func (r *rows) hasTaggedReferrer(repository string, subject Digest, depth int) (kept bool) {
	prefix := inRepository(nil, rangeReferrer, repository, subject)
	r.scan(prefix, nil, func(k, _ []byte) bool {
		_, rest := cutName(k[len(prefix):])
		d, _ := cutDigest(rest)
		kept = depth == maxReferrerDepth || r.hasPrefix(inRepository(nil, rangeTagged, repository, d)) ||
			r.hasTaggedReferrer(repository, d, depth+1)
		return !kept
	})
	return kept
}

// collectible reports whether garbage collection may delete a manifest at the cluster time clock, and why (GC-3, GC-8).
func (r *rows) collectible(
	repository string, d Digest, row *metav1.Manifest, clock int64, system *metav1.System,
) (reason WhyUntagged, deletable bool) {
	grace := system.GetSettings().GetGrace()
	reason = WhyUntagged{Confirmed: row.GetConfirmed(), Subject: Digest(row.GetSubject())}
	if clock-row.GetConfirmed() < grace ||
		r.hasPrefix(inRepository(nil, rangeTagged, repository, d)) || r.hasPrefix(inRepository(nil, rangeChild, repository, d)) ||
		(system.GetVersion() >= version4 && r.hasTaggedReferrer(repository, d, 1)) ||
		(pins{r, repository, clock - system.GetSkipped()}).checkImage(false, d) != nil ||
		r.freeze(repository, clock-system.GetSkipped()) != nil ||
		r.proxyOf(repository) != nil { // a cache evicts by last use, and is often pulled from by digest
		return reason, false
	}
	if system.GetVersion() >= version10 && r.usedWithin(repository, d, clock, grace) {
		return reason, false
	}
	if reason.Subject == "" {
		return reason, true
	}
	var left metav1.Departed
	if r.has(inRepository(nil, rangeManifest, repository, reason.Subject)) ||
		!r.read(inRepository(nil, rangeDeparted, repository, reason.Subject), &left) {
		return reason, false
	}
	reason.Departed = left.GetSince()
	return reason, clock-reason.Departed >= grace
}

// deleteUntagged deletes those of the listed manifests that nothing keeps at this index. Their blobs get a new grace
// period, because a HEAD request did not renew it while the manifests existed (GC-8).
func (t *txn) deleteUntagged(c *metav1.DeleteUntagged) (*metav1.Result, error) {
	if err := checkLength("manifests", len(c.GetDigests())); err != nil {
		return nil, err
	}
	digests, err := unpackAll(c.GetDigests())
	if err != nil {
		return nil, err
	}
	repository := c.GetRepository()
	if err := t.checkWritable(repository); err != nil {
		return nil, err
	}
	cycle := cycles{&t.contents}
	run, err := cycle.runningCycle(c.GetCycle())
	if err != nil {
		return nil, err
	}
	if !run.GetRunning().GetUntagged() {
		return nil, conflict(metav1.Noun_NOUN_CYCLE, "cycle %d: leaves untagged manifests alone", c.GetCycle())
	}
	if lacksFormerTags(t.system, t.life(repository)) { // they decide the trash window, so the manifests wait for the next cycle
		return countResult(0, false), nil
	}
	var n, work int64
	defer func() { cycle.countInCycle(run, &metav1.CycleCount{UntaggedManifests: n}) }()
	for i, d := range digests {
		row := t.manifest(repository, d)
		if row == nil {
			continue
		}
		if _, deletable := t.collectible(repository, d, row, t.clock, t.system); !deletable {
			continue
		}
		former := t.formerTags(t.life(repository), d)
		t.trash().claimCollected(repository, d, row, former)
		t.dropManifest(repository, d, row, true)
		t.event(&metav1.Event{Action: metav1.Action_ACTION_DELETE_MANIFEST, Repository: repository, Before: d.Bytes()})
		if Window(t.system, repository, "") > 0 {
			t.dropFallbackTags(repository, d, t.startGrace)
		}
		n++
		work += int64(manifestCost(row) + len(former))
		if work >= maxStep {
			return countResult(n, i+1 < len(digests)), nil
		}
	}
	return countResult(n, false), nil
}

// collectedWindow returns the longest trash window of a manifest's former tags and collected indexes, or that of the repository if it
// had none. A tag that was emptied from the trash has no window, unless the manifest was deleted and pushed again.
func (t trash) collectedWindow(repository string, row *metav1.Manifest, former []Value) int64 {
	if len(former) == 0 && row.IndexWindow == nil {
		return Window(t.tx.system, repository, "")
	}
	keep := row.GetIndexWindow()
	for _, v := range former {
		if v.GetRelease() != metav1.Release_RELEASE_EMPTIED || v.GetEnded().GetIndex() < row.GetPushed().GetIndex() {
			keep = max(keep, Window(t.tx.system, repository, v.Tag))
		}
	}
	return keep
}

// claimCollected adds the history entry that keeps a collected image in the trash. holdIfClaimed adds that of a referrer.
func (t trash) claimCollected(repository string, d Digest, row *metav1.Manifest, former []Value) {
	if t.tx.system.GetVersion() < version12 || len(row.GetSubject()) > 0 {
		return
	}
	l, keep := t.tx.life(repository), t.collectedWindow(repository, row, former)
	for _, child := range row.GetChildren() { // they are collected a grace period later, when the index may have left the trash
		if platform := t.tx.manifest(repository, Digest(child)); platform != nil {
			platform.IndexWindow = new(max(keep, platform.GetIndexWindow()))
			t.tx.put(inRepository(nil, rangeManifest, repository, Digest(child)), platform)
		}
	}
	pulledAlone := t.tx.usedWithin(repository, d, t.tx.clock, t.tx.clock-row.GetConfirmed())
	if len(former) == 0 && !pulledAlone && len(t.tx.heldParents(l, d)) > 0 {
		return // it is restored and erased with its index
	}
	value := t.tx.valueOf(repository, &metav1.Tag{Digest: d.Bytes(), Pushed: row.GetPushed()})
	value.EvictFirst = !t.tx.hasPrefix(l.key(rangeClaim, d))
	t.addEntryFor(l, "", value, metav1.Ending_ENDING_COLLECTED, keep)
}

// UntaggedCursor is the position of a search for untagged manifests. The zero value starts at the beginning.
type UntaggedCursor struct {
	Repository string
	Digest     Digest
}

// UntaggedManifest is a manifest that DeleteUntagged would delete at the view's index.
type UntaggedManifest struct {
	Repository string
	Digest     Digest
	*metav1.Manifest
	Why WhyUntagged
	// Held is true if the manifest may move to the trash, which keeps its layers.
	Held bool
}

// Untagged returns at most limit manifests that nothing keeps, ordered by repository and digest, starting after the
// cursor. It examines at most visit manifests and returns that number as visited. Unless done is true, pass next to
// continue. It skips repositories that are being deleted.
func (v *View) Untagged(
	after UntaggedCursor, limit, visit int,
) (rows []UntaggedManifest, next UntaggedCursor, done bool, visited int64, err error) {
	low := prefixKey(nil, rangeManifest)
	if after != (UntaggedCursor{}) {
		low = prefixEnd(inRepository(nil, rangeManifest, after.Repository, after.Digest))
	}
	manifests, more := nextKeys(v, low, visit)
	s := manifestMarker{view: v, tagged: cursorSpanning(v, rangeTagged, manifests), children: cursorSpanning(v, rangeChild, manifests)}
	next = after
	for ; int(visited) < len(manifests) && len(rows) < limit && v.err == nil; visited++ {
		row, deletable := s.check(manifests[visited])
		next = UntaggedCursor{row.Repository, row.Digest}
		if deletable {
			rows = append(rows, row)
		}
	}
	done = !more && int(visited) == len(manifests)
	s.tagged.close()
	s.children.close()
	if v.err != nil {
		return nil, after, false, 0, v.err
	}
	return rows, next, done, visited, nil
}

// manifestMarker merges the manifests with the tags and indexes that keep them.
type manifestMarker struct {
	view             *View
	tagged, children *cursor
	// prefix is a reused buffer.
	prefix []byte
}

// check makes the same decision as DeleteUntagged for the manifest with the given key. The cursors save most lookups.
// It also keeps an index whose signature a tagged platform needs.
func (s *manifestMarker) check(key string) (out UntaggedManifest, deletable bool) {
	v := s.view
	repository, digest, _ := strings.Cut(key, "\x00")
	out.Repository, out.Digest = repository, Digest(digest)
	if s.hasRow(s.tagged, rangeTagged, key) || s.hasRow(s.children, rangeChild, key) ||
		v.checkVisible(out.Repository, metav1.Noun_NOUN_REPOSITORY) != nil {
		return out, false
	}
	out.Manifest = v.manifest(out.Repository, out.Digest)
	if out.Manifest == nil {
		return out, false
	}
	out.Why, deletable = v.collectible(out.Repository, out.Digest, out.Manifest, v.ClusterTime(), v.system)
	if deletable && v.system.GetVersion() < version10 { // Apply checks pulls only from version 10 on
		deletable = !v.usedWithin(out.Repository, out.Digest, v.ClusterTime(), v.settings().GetGrace())
	}
	if deletable && isIndex(out.Manifest) {
		deletable = v.signsPlatform(out.Repository, out.Digest, nil) == ""
	}
	if deletable {
		held := Window(v.system, out.Repository, "") > 0
		getsEntry := out.Why.Subject != "" || v.system.GetVersion() >= version12
		out.Held = (held && getsEntry) || v.hasPrefix(v.life(out.Repository).key(rangeClaim, out.Digest))
		out.Why.Signed = held && len(v.fallbackTags(v.rules, out.Repository, out.Digest)) > 0
	}
	return out, deletable
}

// hasRow reports whether key range r has a row for the manifest with the given key.
func (s *manifestMarker) hasRow(c *cursor, r byte, key string) bool {
	s.prefix = append(append(s.prefix[:0], r), key...)
	return c.advanceToPrefix(s.prefix)
}
