package meta

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// From version 10 on, the rows of repositories and projects have the time of the last push and the total of pulls, so
// that lists read no tags. Signatures and other attachments count for neither. Deleting an image changes neither.
//
// After an upgrade, Tidy computes both from the existing rows in steps: first the last pushes, then the pulls.

const rangeActivityBackfill byte = 0xea // (single row) -> ActivityBackfill

// activityFeature declares the key range of the backfill.
var activityFeature = feature{ranges: []keyRange{{rangeActivityBackfill, "activity backfill", restoreKeep}}}

// addActivity adds pulls to an existing repository and its project, and advances their last push to the wall time pushed.
func (t *change) addActivity(repository string, pushed, pulls int64) {
	if t.system.GetVersion() < version10 {
		return
	}
	row := t.repository(repository)
	if pulls == 0 && pushed <= row.GetLastPush() {
		return
	}
	use := t.usage(ProjectOf(repository))
	row.LastPush, row.Pulls = max(row.GetLastPush(), pushed), row.GetPulls()+pulls
	use.LastPush, use.Pulls = max(use.GetLastPush(), pushed), use.GetPulls()+pulls
	t.put(nameKey(nil, rangeRepository, repository), row)
	t.put(nameKey(nil, rangeUsage, ProjectOf(repository)), use)
}

// recordPush records the push of a manifest, unless it is an attachment.
func (t *change) recordPush(c *metav1.PutManifest) {
	if len(c.GetSubject()) == 0 && !slices.ContainsFunc(c.GetTags(), isFallbackName) {
		t.addActivity(c.GetRepository(), t.wall, 0)
	}
}

// recordTagPush records the push time of a tag that was written, also by a promotion, an import or a restore.
func (t *change) recordTagPush(repository, tag string, row *metav1.Tag) {
	if !isFallbackName(tag) {
		t.addActivity(repository, ListedTime(row), 0)
	}
}

func isFallbackName(tag string) bool { return SubjectOfTag(tag) != "" }

// recordPulls adds the pulls of a manifest to the totals, unless the backfill has yet to read the manifest's row.
func (t *change) recordPulls(repository string, d Digest, n int64) {
	if t.system.GetVersion() < version10 {
		return
	}
	backfill := &metav1.ActivityBackfill{}
	backfilling := t.read(prefixKey(nil, rangeActivityBackfill), backfill)
	if backfilling && bytes.Compare(inRepository(nil, rangePulls, repository, d), backfill.GetNext()) >= 0 {
		return
	}
	if t.isPulledDirectly(repository, d) {
		t.addActivity(repository, 0, n)
	}
}

// isPulledDirectly reports whether a manifest is neither an attachment nor an untagged platform. A client reads those in
// addition to the image that it pulls.
func (r *rows) isPulledDirectly(repository string, d Digest) bool {
	if tags := r.tagsOf(repository, d, 1); len(tags) > 0 {
		return !isFallbackName(tags[0])
	}
	row := r.manifest(repository, d)
	return row != nil && len(row.GetSubject()) == 0 && len(r.parents(repository, d, 1)) == 0
}

// startActivityBackfill starts the backfill, if there is a repository.
func (t *change) startActivityBackfill() {
	if t.hasPrefix(prefixKey(nil, rangeRepository)) {
		t.continueActivityBackfill(prefixKey(nil, rangeRepository))
	}
}

func (t *change) continueActivityBackfill(next []byte) {
	t.put(prefixKey(nil, rangeActivityBackfill), &metav1.ActivityBackfill{Next: next})
}

// backfillActivity reads the next batch of repositories or pull counts. It needs a complete time index. It
// returns cleanupStep if more work remains.
func (t *change) backfillActivity() (work int) {
	backfill := &metav1.ActivityBackfill{}
	if !t.read(prefixKey(nil, rangeActivityBackfill), backfill) {
		return 0
	}
	var keys [][]byte
	current := backfill.GetNext()[0]
	t.scanRange(backfill.GetNext(), prefixKey(nil, current+1), func(k, _ []byte) bool {
		keys = append(keys, bytes.Clone(k))
		return len(keys) <= cleanupStep
	})
	for _, k := range keys[:min(len(keys), cleanupStep)] {
		if repository, d := cutName(k[1:]); current == rangeRepository {
			t.addActivity(repository, t.estimateLastPush(repository), 0)
		} else if t.isPulledDirectly(repository, Digest(d)) {
			t.addActivity(repository, 0, t.pulls(repository, Digest(d)).GetCount())
		}
	}
	switch {
	case len(keys) > cleanupStep:
		t.continueActivityBackfill(keys[cleanupStep])
	case current == rangeRepository:
		t.continueActivityBackfill(prefixKey(nil, rangePulls))
	default:
		t.del(prefixKey(nil, rangeActivityBackfill))
		return len(keys)
	}
	return cleanupStep
}

// estimateLastPush returns the time of the newest tag in the time index or, if there is none, the creation time of a
// repository with manifests.
func (t *change) estimateLastPush(repository string) (newest int64) {
	prefix := nameKey(nil, rangeTagsByTime, repository)
	if key := t.first(prefix, prefixEnd(prefix)); key != nil {
		newest = min(int64(^binary.BigEndian.Uint64(key[len(prefix):])), t.wall)
	}
	if row := t.repository(repository); row.GetManifests() > 0 {
		return cmp.Or(newest, row.GetCreated().GetWallTime())
	}
	return 0
}
