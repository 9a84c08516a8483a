package cluster

import (
	"cmp"
	"fmt"
	"strings"
)

// departedRejected begins the departure.How of a rejected copy. It is stored in node.json.
const departedRejected = "was rejected because the data directory was copied or reverted"

// localNode is this node's report, with the facts that only the node itself needs. Its methods are pure functions.
type localNode struct {
	peerReport
	boots bootHistory
	// memberIndex is the index of the node's latest configuration at startup, or 0 if that lacks the node.
	memberIndex uint64
}

// rejection returns the departure.How that follows from a peer's report, or "" if the node may run.
func (n localNode) rejection(peer peerReport) string {
	if evidence := n.evidenceOfCopy(peer); evidence != "" {
		return fmt.Sprintf("%s (the node at %s %s)", departedRejected, peer.Address, evidence)
	}
	_, listed := peer.Members[n.ID]
	removed := n.memberIndex != 0 && peer.ConfigIndex > n.memberIndex && !listed
	if removed && !n.Confirmed && n.sharesHistory(peer) { // Several removed nodes could otherwise form a quorum.
		return departedRemoved
	}
	return ""
}

// evidenceOfCopy says how a peer's report shows that this data directory is not the node's current one. It returns "" otherwise.
func (n localNode) evidenceOfCopy(peer peerReport) string {
	known := peer.Members[n.ID]
	switch {
	case n.lacksConfigurationOf(peer):
		return "knows a later list of members"
	case peer.ID == n.ID && peer.outranksTwin(n.peerReport):
		return "has the same ID"
	case peer.ID == n.ID, n.Confirmed: // A node that has had a quorum has every acknowledged entry.
		return ""
	case n.ClusterID != "" && !n.sharesHistory(peer):
		return ""
	case known.Applied > n.LastIndex:
		return fmt.Sprintf("knows that this node has reached entry %d, but its log ends at %d", known.Applied, n.LastIndex)
	}
	// If this directory has seen the other start, or is ahead of the peer, the other start was that of a copy which has stopped.
	missed := peer.Applied > n.LastIndex && known.Boot != n.Members[n.ID].Boot
	if missed && n.boots.excludes(known.Boot) {
		return "knows a later start of this node"
	}
	return ""
}

// sharesHistory reports whether the log indexes of two nodes are comparable. A life can grow within an incarnation, when an outdated
// cluster resumes.
func (r peerReport) sharesHistory(other peerReport) bool {
	related := strings.HasPrefix(r.Life, other.Life) || strings.HasPrefix(other.Life, r.Life)
	return r.ClusterID == other.ClusterID && r.Incarnation == other.Incarnation && related
}

// lacksConfigurationOf reports whether r is a sole voter that lacks a configuration which the other node has applied. The real
// sole voter would have written that configuration or an earlier one.
func (r peerReport) lacksConfigurationOf(other peerReport) bool {
	// A recovered copy must not stop a running original, so a later incarnation counts only at startup.
	recovered := r.ClusterID == other.ClusterID && other.Incarnation > r.Incarnation && r.Started == 0
	return r.SoleIndex != 0 && other.ConfigIndex > r.SoleIndex && (r.sharesHistory(other) || recovered)
}

// outranksTwin reports whether r continues in place of a process with the same node ID. The rank of a process never falls, so
// delayed reports cannot stop both.
func (r peerReport) outranksTwin(twin peerReport) bool {
	switch {
	case r.lacksConfigurationOf(twin):
		return false
	case r.Confirmed != twin.Confirmed:
		return r.Confirmed
	case !r.Confirmed && r.LastIndex != twin.LastIndex:
		return r.LastIndex > twin.LastIndex
	}
	return r.startedBefore(twin)
}

func (r peerReport) startedBefore(other peerReport) bool {
	if r.Started == 0 || other.Started == 0 {
		return r.Started != 0
	}
	return cmp.Or(cmp.Compare(r.Started, other.Started), cmp.Compare(r.Boot, other.Boot)) < 0
}

// isOfOtherCluster reports whether both nodes are in a cluster, and not in the same one.
func (r peerReport) isOfOtherCluster(other peerReport) bool {
	return r.ClusterID != "" && other.ClusterID != "" && r.ClusterID != other.ClusterID
}

// oldestServing returns the longest running node of this node's cluster that has a quorum. This node also counts if it has lost
// its quorum, so that a short outage does not hand the registry to another cluster. The result is zero if there is no such node.
func (n localNode) oldestServing(peers []peerReport) peerReport {
	var oldest peerReport
	if n.Confirmed {
		oldest = n.peerReport
	}
	for _, p := range peers {
		if p.ClusterID == n.ClusterID && p.Serving && p.startedBefore(oldest) {
			oldest = p
		}
	}
	return oldest
}

// prevailingRival returns a node of another cluster to which this node must yield. The cluster that was serving first prevails,
// unless the later of the two incarnations owns the store, which takes an operator's command.
func (n localNode) prevailingRival(peers []peerReport, storeOwner string) (peerReport, bool) {
	ours := n.oldestServing(peers)
	for _, p := range peers {
		if !p.Serving || !n.isOfOtherCluster(p) {
			continue
		}
		replacedByUs := storeOwner == n.ClusterID && n.Incarnation > p.Incarnation
		replacesUs := storeOwner == p.ClusterID && p.Incarnation > n.Incarnation
		if replacesUs || (p.startedBefore(ours) && !replacedByUs) {
			return p, true
		}
	}
	return peerReport{}, false
}

// restoreChoice is what a node does with a provisional restore.
type restoreChoice int

const (
	useRestore restoreChoice = iota
	askAgain
	joinInstead
)

// chooseRestore elects one of the nodes that start with a provisional restore. Each node responds before it asks, so at least one
// of any two sees the other. The higher ID yields. The lower ID waits for that, because the higher ID may have asked too early.
func (n localNode) chooseRestore(peers []peerReport) restoreChoice {
	choice := useRestore
	for _, p := range peers {
		switch {
		case !n.isOfOtherCluster(p):
		case !p.Provisional, p.ID < n.ID:
			return joinInstead
		default:
			choice = askAgain
		}
	}
	return choice
}
