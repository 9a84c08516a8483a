package chaos

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/chaos/internal/harness"
)

// copyChecker finds the copies of layers in the regions' stores, and knows which of them faults may have removed.
type copyChecker struct {
	harness.CopyFinder
	losses atomic.Pointer[storeLoss] // the last one; nil before the first
}

// storeLoss is the period from the destruction of a store until it is filled again.
type storeLoss struct {
	region int
	ended  time.Time // zero while it lasts
}

func (c *copyChecker) beginLoss(region int) { c.losses.Store(&storeLoss{region: region}) }

func (c *copyChecker) endLoss() {
	c.losses.Store(&storeLoss{region: c.losses.Load().region, ended: time.Now()})
}

// lostSince returns the region whose store may have lacked objects because of a fault since the given time.
func (c *copyChecker) lostSince(since time.Time) (region int, lost bool) {
	loss := c.losses.Load()
	if loss == nil {
		return 0, false
	}
	return loss.region, loss.ended.IsZero() || loss.ended.After(since)
}

// checkTwoCopies checks that two regions have each blob of an image whose push has just been acknowledged (I21).
func (c *workload) checkTwoCopies(m *poolImage, began time.Time) {
	found := c.testbed.copies.Find()
	for _, blob := range m.blobs {
		digest := harness.DigestOf(blob)
		copies := found[digest]
		if region, lost := c.testbed.copies.lostSince(began); lost {
			copies = append(copies, harness.Copy{Region: region, Key: "removed by a fault"})
		}
		c.countCheck("I21")
		if harness.CountRegions(copies) < 2 {
			c.violation("I21", "the push of %s:%s was acknowledged, but fewer than two regions have %s: %v", m.repo, m.tag, digest, copies)
		}
	}
}

// watchCopies checks that no store loses its copy of a layer while the image exists (I22). Clients would not notice that,
// because nodes read from another region and repair the copy.
func (r *chaosRun) watchCopies(ctx context.Context) {
	var before map[string][]harness.Copy
	var versions map[*poolImage]int
	var since time.Time
	for ; ctx.Err() == nil; pause(ctx, pollInterval) {
		began, current := time.Now(), r.images.presentVersions()
		found := r.testbed.copies.Find()
		for m, version := range r.images.presentVersions() {
			if versions[m] != version {
				continue
			}
			for _, blob := range m.blobs {
				digest := harness.DigestOf(blob)
				r.checkCopiesKept(m, before[digest], found[digest], since)
			}
		}
		before, versions, since = found, current, began
	}
}

// checkCopiesKept compares two lists of the copies of a needed blob. If the blob has several keys, the live key is unknown.
func (r *chaosRun) checkCopiesKept(m *poolImage, before, after []harness.Copy, since time.Time) {
	region, lost := r.testbed.copies.lostSince(since)
	for _, c := range before {
		ambiguous := slices.ContainsFunc(slices.Concat(before, after), func(other harness.Copy) bool { return other.Key != c.Key })
		if ambiguous || (lost && c.Region == region) {
			continue
		}
		r.workload.countCheck("I22")
		if !slices.Contains(after, c) {
			r.workload.violation("I22", "%s was deleted from %s, although %s:%s needs it",
				c.Key, harness.RegionName(c.Region), m.repo, m.tag)
		}
	}
}

// presentVersions returns the version of each image that is present.
func (s *imagePool) presentVersions() map[*poolImage]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	versions := map[*poolImage]int{}
	for _, m := range s.images {
		if m.state == present {
			versions[m] = m.version
		}
	}
	return versions
}

// checkPlacement waits until each region has one voter again (I23).
func (r *chaosRun) checkPlacement() {
	r.workload.countCheck("I23")
	if err := r.testbed.cluster.AwaitPlacement(); err != nil {
		r.workload.violation("I23", "%v after the cluster recovered: %v", harness.SettleTimeout, err)
	}
}
