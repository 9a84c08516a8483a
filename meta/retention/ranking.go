package retention

import (
	"cmp"
	"slices"
)

// A ranking orders tags for the rules that keep N tags. It returns a tag's rank (higher is newer), and whether the tag
// counts toward N. A tag that does not count is still kept if its rank is high enough.
type ranking func(*Tag) (rank int64, counts bool)

// origin returns Origin, or a substitute if the caller has not set it.
func (t *Tag) origin(substitute int64) int64 { return cmp.Or(t.Origin, substitute) }

// byPush orders by push time. It leaves out tags that were imported in place, whose dates come from files and must not
// displace tags pushed to this registry.
func byPush(t *Tag) (int64, bool) {
	if t.Adopted {
		return Never, false
	}
	return t.origin(int64(t.Revision)), !t.Undated
}

// byDate orders by push time, including tags that were imported in place.
func byDate(t *Tag) (int64, bool) { return t.Date, !t.Undated }

// pullOffset keeps ranks from being negative, which the time of an imported pull can be.
const pullOffset = 1 << 62

// byPull orders by the last pull.
func byPull(t *Tag) (int64, bool) {
	if t.Pulled == Never {
		return Never, false
	}
	return pullOffset + t.Pulled, true
}

// byPossiblePull is like byPull, but assumes that a tag was pulled until its import or restore. Such a tag displaces no other, even
// after a pull here, because clients may still use the registry from which it was copied.
func byPossiblePull(t *Tag) (int64, bool) {
	if t.Copied || t.Restored {
		return pullOffset + t.lastUsed(), false
	}
	return byPull(t)
}

// byUse orders by the last pull or the push, whichever is later. Importing or copying a tag does not count as a push.
func byUse(t *Tag) (int64, bool) {
	pulled := t.Pulled
	if t.Origin != 0 && pulled != Never {
		pulled = t.PulledWall
	}
	if t.Adopted || (t.Undated && pulled != Never) {
		return max(0, pulled), true
	}
	return max(t.origin(t.Pushed), pulled), !t.Undated
}

// byUseWithDate is like byUse, but includes the pushes to a registry that was imported in place.
func byUseWithDate(t *Tag) (int64, bool) {
	rank, counts := byUse(t)
	if t.Adopted && !t.Undated {
		rank = max(rank, t.Date)
	}
	return rank, counts
}

// alternative returns the same order with Alternative in place of Origin.
func (r ranking) alternative(t *Tag) (int64, bool) {
	other := *t
	if t.Alternative == Never {
		other.Undated = true
	} else {
		other.Origin = cmp.Or(t.Alternative, t.Origin)
	}
	return r(&other)
}

// own returns the same order without the pulls of shared platforms.
func (r ranking) own(t *Tag) (int64, bool) {
	if !t.SharedPull {
		return r(t)
	}
	other := *t
	other.Pulled, other.PulledWall = t.OwnPull, t.OwnPullWall
	return r(&other)
}

// topN returns a predicate that matches the n highest-ranked tags of each artifact type, or the tags of the n
// highest-ranked images if countImages is set. Ties are all kept. A restored tag does not count toward n, because undoing
// a run would otherwise displace the tags that the run had kept.
func topN(tags []*Tag, n int, countImages bool, by ranking) func(*Tag) bool {
	ranks, best := map[string][]int64{}, map[[2]string]int64{}
	for _, t := range tags {
		switch rank, counts := by(t); {
		case t.Restored || !counts:
		case countImages:
			image := [2]string{t.Type, t.Image}
			best[image] = max(best[image], rank)
		default:
			ranks[t.Type] = append(ranks[t.Type], rank)
		}
	}
	for image, rank := range best {
		ranks[image[0]] = append(ranks[image[0]], rank)
	}
	threshold := map[string]int64{}
	for artifactType, all := range ranks {
		if len(all) >= n {
			slices.Sort(all)
			threshold[artifactType] = all[len(all)-n]
		}
	}
	return func(t *Tag) bool {
		rank, _ := by(t)
		imageRank, ok := best[[2]string{t.Type, t.Image}]
		return rank >= threshold[t.Type] || (ok && imageRank >= threshold[t.Type])
	}
}
