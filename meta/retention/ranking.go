package retention

import (
	"cmp"
	"slices"
)

// A ranking returns a tag's rank, and whether the tag takes one of the N places. A tag without a place is still kept if its rank is
// high enough.
type ranking func(*Tag) (rank int64, counts bool)

// origin returns Origin, or a substitute if the caller has not set it.
func (t *Tag) origin(substitute int64) int64 { return cmp.Or(t.Origin, substitute) }

// byPush orders by push time. It leaves out adopted tags, whose dates come from files and must not displace tags pushed here.
func byPush(t *Tag) (int64, bool) {
	if t.Adopted {
		return Never, false
	}
	return t.origin(int64(t.Revision)), !t.Undated
}

// byDate orders by push time, including adopted tags.
func byDate(t *Tag) (int64, bool) { return t.Date, !t.Undated }

// byPull orders by the last pull.
func byPull(t *Tag) (int64, bool) { return t.Pulled, t.Pulled != Never }

// byUse orders by the last pull or the push, whichever is later. An adoption or a copy is not a use.
func byUse(t *Tag) (int64, bool) {
	pulled := t.Pulled
	if t.Origin != 0 && pulled != Never {
		pulled = t.PulledWall
	}
	if t.Adopted || t.Undated && pulled != Never {
		return max(0, pulled), true
	}
	return max(t.origin(t.Pushed), pulled), !t.Undated
}

// alternative returns the same order with Alternative in place of Origin.
func (o ranking) alternative(t *Tag) (int64, bool) {
	other := *t
	if t.Alternative == Never {
		other.Undated = true
	} else {
		other.Origin = cmp.Or(t.Alternative, t.Origin)
	}
	return o(&other)
}

// topN returns a test for the n tags or images of the highest rank in each artifact type. Ties are all kept. A restored
// tag takes no place, or undoing a run would displace the tags that the run had kept.
func topN(tags []*Tag, n int, images bool, by ranking) func(*Tag) bool {
	ranks, best := map[string][]int64{}, map[[2]string]int64{}
	for _, t := range tags {
		switch rank, counts := by(t); {
		case t.Restored || !counts:
		case images:
			image := [2]string{t.Type, t.Image}
			best[image] = max(best[image], rank)
		default:
			ranks[t.Type] = append(ranks[t.Type], rank)
		}
	}
	for image, rank := range best {
		ranks[image[0]] = append(ranks[image[0]], rank)
	}
	least := map[string]int64{}
	for artifactType, all := range ranks {
		if len(all) >= n {
			slices.Sort(all)
			least[artifactType] = all[len(all)-n]
		}
	}
	return func(t *Tag) bool {
		rank, _ := by(t)
		ofImage, ok := best[[2]string{t.Type, t.Image}]
		return rank >= least[t.Type] || ok && ofImage >= least[t.Type]
	}
}
