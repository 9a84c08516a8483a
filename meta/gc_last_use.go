package meta

import "slices"

// lastUse returns the cluster time and log index of the last pull of an image, its platforms or anything attached to them. If
// pull counts were lost after the image was pushed, it counts as pulled then. The index is 0 if it was never pulled.
func (r *rows) lastUse(repository string, d Digest) (time int64, index uint64) {
	facts := repositoryRows{r, repository}
	last := lostPull(facts, d, r.retentionState().GetPullsLost())
	if r.hasPrefix(nameKey(nil, rangePulls, repository)) {
		for _, member := range (images{facts}).members(d) {
			last.add(facts.pullRow(member))
		}
	}
	return last.time, last.index
}

// usedWithin reports whether an image was pulled less than period nanoseconds before the cluster time clock.
func (r *rows) usedWithin(repository string, d Digest, clock, period int64) bool {
	time, index := r.lastUse(repository, d)
	return index > 0 && clock-time < period
}

// maxAncestors limits the indexes and subjects that PullIsUrgent reads, because a pull waits for it.
const maxAncestors = 16

// PullIsUrgent reports whether a pull by digest at the wall time now must be recorded before the response is sent. That
// is the case if no tag keeps the manifest and no pull was recorded in the last quarter of the grace period: the image
// could be deleted before a batched report arrives.
func (v *View) PullIsUrgent(repository string, d Digest, now int64) (bool, error) {
	if v.Stale() || v.system.GetVersion() < version6 ||
		now-v.pulls(repository, d).GetLastWallTime() < v.settings().GetGrace()/4 || isCached(v.repository(repository)) {
		return false, v.err
	}
	ancestors := []Digest{d}
	for i := 0; i < min(len(ancestors), maxAncestors); i++ {
		if v.isTagged(repository, ancestors[i]) {
			return false, v.err
		}
		ancestors = slices.Concat(ancestors, v.parents(repository, ancestors[i], maxAncestors))
		if subject := v.manifestSummary(repository, ancestors[i]).GetSubject(); len(subject) > 0 {
			ancestors = append(ancestors, Digest(subject))
		}
	}
	return true, v.err
}
