package meta

import (
	"bytes"
	"slices"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// historyCutoff returns the deadline before which the trash window of an expired history entry has ended. History lasts as long as
// the audit log, but shortening that log does not shorten history.
func (r *rows) historyCutoff(clock, now int64) int64 {
	_, keep := r.auditRetention(clock)
	return now - max(keep, defaultAuditRetention)
}

// isExpiredEntry reports whether a history entry is old, and nothing of its image is left. Until then, former tags decide the retention
// of the image and its attachments, their trash window, and the permission to delete them.
func (r *rows) isExpiredEntry(v Value, cutoff int64) bool {
	if v.FormerValue == nil || v.Claims() || v.GetUntil() >= cutoff {
		return false
	}
	d := Digest(v.GetDigest())
	if r.has(inRepository(nil, rangeManifest, v.Repository, d)) || r.has(v.key(rangeHeld, d)) {
		return false
	}
	isComplete := r.life(v.Repository) == v.Life && r.repository(v.Repository).GetRenaming() == ""
	hasTag := func(tag string) bool { return r.tag(v.Repository, tag) != nil }
	return isComplete && !r.hasPrefix(inRepository(nil, rangeReferrer, v.Repository, d)) && !slices.ContainsFunc(tagsOfSubject(d), hasTag)
}

// recordExpiredEntry records that the history before the end of an entry is incomplete.
func (t *change) recordExpiredEntry(ended *metav1.Stamp) {
	last := t.system.GetHistoryExpired()
	next := &metav1.Stamp{Index: max(last.GetIndex(), ended.GetIndex()), WallTime: max(last.GetWallTime(), ended.GetWallTime())}
	if !proto.Equal(last, next) {
		row := proto.CloneOf(t.system)
		row.HistoryExpired = next
		t.putSystem(row)
	}
}

// HasGapsAt reports whether the value that some tag had at a point may have expired. It returns false for the zero Point.
func (h History) HasGapsAt(at Point) bool {
	return at != Point{} && at.Before(h.v.system.GetHistoryExpired())
}

// historyScan finds the expired history entries. It keeps the newest entry and the last deletion of a tag while older entries exist,
// because standbys, caches and restores would otherwise take an older entry for the tag's last value.
type historyScan struct {
	rangePager
	// tag is the key prefix of the tag that was visited last, and sawDeletion is true after its last deletion.
	tag         []byte
	sawDeletion bool
}

func (s *historyScan) next(v *View, c *metav1.Tidy) {
	cutoff := v.historyCutoff(v.ClusterTime(), v.now())
	s.done = s.done || cutoff <= 0
	s.page(v, rangeHistory, func(k, value []byte) bool {
		entry := valueAt(k)
		if entry.Tag == "" || !v.decode(k, value, entry.FormerValue) {
			return true
		}
		expired, tag := v.isExpiredEntry(entry, cutoff), addName(entry.key(rangeHistory, ""), entry.Tag)
		isNewest, isDeletion := !bytes.Equal(tag, s.tag), !endedByMove(entry.FormerValue)
		if isNewest || (isDeletion && !s.sawDeletion) {
			s.tag, s.sawDeletion = tag, isDeletion
			expired = expired && v.first(keyAfter(k), prefixEnd(tag)) == nil
		}
		if expired {
			c.Expired = append(c.Expired, entry.Key)
		}
		return len(c.GetExpired()) < cleanupStep
	})
}
