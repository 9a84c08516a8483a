package cluster

import (
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// versionOfRegions is the command version from which the address book holds regions.
	versionOfRegions = 11
	// regionTimeout is how long all members of a region must be unreachable before that is an outage of the region.
	regionTimeout = 10 * time.Second
)

// placeVoters returns the largest odd set of at most limit live candidates in which no region has a majority. It prefers earlier
// candidates. It returns nil if there is no such set, or if a candidate has no region.
func placeVoters(eligible []candidate, limit int) []candidate {
	if slices.ContainsFunc(eligible, func(c candidate) bool { return c.region == "" }) {
		return nil
	}
	for seats := usefulVoters(limit); seats >= 3; seats -= 2 {
		var placed []candidate
		votes := map[string]int{}
		for _, c := range eligible {
			if !c.dead && votes[c.region] < seats/2 {
				votes[c.region]++
				placed = append(placed, c)
			}
		}
		if len(placed) >= seats {
			return placed[:seats]
		}
	}
	return nil
}

// stepToPlacement returns the next changes that make placed the voters. eligible is ordered by rank, and each of its voters is healthy
// or dead.
//
// Promoting a healthy node or demoting a dead one never reduces the failure tolerance, so those changes come first. A healthy voter is
// demoted only when all placed nodes vote and are stable. Each pass demotes one voter, so that health is checked again in between.
func stepToPlacement(eligible, placed []candidate) (promote, demote []string) {
	settled := true
	for _, c := range placed {
		if !c.voter {
			promote = append(promote, c.id)
		}
		settled = settled && c.voter && c.ready
	}
	for _, c := range slices.Backward(eligible) {
		surplus := c.voter && !slices.Contains(placed, c)
		if surplus && (c.dead || settled) {
			return promote, []string{c.id}
		}
	}
	return promote, nil
}

// regionOf returns the region of a node for the placement of voters, which ignores case.
func regionOf(n *metav1.Node) string { return strings.ToLower(n.GetRegion()) }

// regions returns the region of each node in the address book, by ID.
func (r *roster) regions() map[string]string {
	regions := map[string]string{}
	for _, m := range r.nodes() {
		regions[m.GetId()] = regionOf(m)
	}
	return regions
}

// recordRegionOutages updates lastOutage for the members of unreachable regions. It does nothing if a reachable member has no
// region. An unreachable member may have failed before it could register its region.
func (d *autopilotDelegate) recordRegionOutages(members []raft.Server, book map[string]*metav1.Node) {
	reachable := map[string]bool{}
	for _, s := range members {
		if d.sinceContact(string(s.ID)) < min(d.cfg.DeadReplace, regionTimeout) {
			reachable[regionOf(book[string(s.ID)])] = true
		}
	}
	if reachable[""] {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, s := range members {
		if region := regionOf(book[string(s.ID)]); region != "" && !reachable[region] {
			d.lastOutage[string(s.ID)] = time.Now()
		}
	}
}

// sinceRegionOutage returns the time since the member's region was last unreachable, or the maximum duration if it never was.
func (d *autopilotDelegate) sinceRegionOutage(id string) time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Since(d.lastOutage[id])
}
