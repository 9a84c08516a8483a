package meta

import (
	"bytes"
	"slices"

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

// historyScan finds the expired history entries. It keeps the last deletion of a tag while older entries exist, because standbys,
// caches and restores would otherwise take an older entry for the tag's last value.
type historyScan struct {
	rangePager
	// deletedTag is the key prefix of the tag whose deletion was visited last.
	deletedTag []byte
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
		if !endedByMove(entry.FormerValue) && !bytes.Equal(tag, s.deletedTag) {
			s.deletedTag = tag
			expired = expired && v.first(keyAfter(k), prefixEnd(tag)) == nil
		}
		if expired {
			c.Expired = append(c.Expired, entry.Key)
		}
		return len(c.GetExpired()) < cleanupStep
	})
}
