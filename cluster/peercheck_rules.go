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
	// moved is true if the directory was registered with another address.
	moved bool
	// changed is the last client change that the directory had at startup.
	changed logPoint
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

// mayBeNewerThan reports whether a peer may belong to a quorum of old copies, which has continued without entries that this node
// has. Its report then proves nothing about this node, and its leader would overwrite those entries.
func (n localNode) mayBeNewerThan(peer peerReport) bool {
	if n.Outdated || !n.sharesHistory(peer) || peer.lacksConfigurationOf(n.peerReport) {
		return false
	}
	how := n.rejection(peer)
	if how == departedRemoved && peer.ConfigIndex <= n.Applied { // This node has applied another entry at that index.
		return true
	}
	ahead := peer.Serving && n.Applied > peer.LastIndex
	diverged := !n.Confirmed && peer.lacks(n.changed) // Even without a quorum, the peer's later term would win this node's vote.
	newer := (ahead || diverged) && n.Life == peer.Life
	return peer.Outdated && (how != "" || newer)
}

// awaitsComparison reports whether a peer's report has to be ignored until that peer has compared its cluster with the stores.
func (n localNode) awaitsComparison(peer peerReport) bool {
	pending := peer.Comparing && peer.Serving && !peer.Outdated
	peer.Outdated = true
	return pending && n.mayBeNewerThan(peer)
}

// evidenceOfCopy says how a peer's report shows that this data directory is not the node's current one. It returns "" otherwise.
func (n localNode) evidenceOfCopy(peer peerReport) string {
	known := peer.Members[n.ID]
	if n.moved && peer.Serving { // The cluster does not need this node, and the original may return.
		known.Applied = max(known.Applied, known.Saved)
	}
	switch {
	case peer.Guest && peer.Incarnation > n.Incarnation && peer.ClusterID == n.ClusterID:
		return ""
	case n.lacksConfigurationOf(peer):
		return "knows a later list of members"
	case peer.ID == n.ID && peer.outranksTwin(n.peerReport):
		return "has the same ID"
	case peer.ID == n.ID, n.Confirmed: // A node that has had a quorum has caught up with it.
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
	// A recovered copy must not stop a running original, so a later incarnation applies only at startup.
	recovered := r.ClusterID == other.ClusterID && other.Incarnation > r.Incarnation && r.Started == 0
	return r.SoleIndex != 0 && other.ConfigIndex > r.SoleIndex && (r.sharesHistory(other) || recovered)
}

// outranksTwin reports whether r continues in place of a process with the same node ID.
func (r peerReport) outranksTwin(twin peerReport) bool {
	switch {
	case r.lacksConfigurationOf(twin):
		return false
	case r.Confirmed != twin.Confirmed:
		return r.Confirmed
	case r.Confirmed && r.Outdated != twin.Outdated:
		return twin.Outdated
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

// oldestServing returns the longest running node of this node's cluster that has a quorum. This node is included even if it has lost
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

// prevailingRival returns a node of another cluster to which this node must yield.
func (n localNode) prevailingRival(peers []peerReport, storeOwner string) (peerReport, bool) {
	ours := n.oldestServing(peers)
	for _, p := range peers {
		if p.Serving && n.isOfOtherCluster(p) && n.yieldsTo(p, ours, storeOwner) {
			return p, true
		}
	}
	return peerReport{}, false
}

// yieldsTo decides between this node's cluster and that of a serving rival. ours is the result of oldestServing.
func (n localNode) yieldsTo(rival, ours peerReport, storeOwner string) bool {
	switch {
	case n.Outdated != rival.Outdated:
		return n.Outdated
	case storeOwner == rival.ClusterID:
		return true
	case storeOwner == n.ClusterID:
		// An owner that was down does not displace the cluster that was restored meanwhile, which may have accepted pushes.
		return !ours.Confirmed && rival.Incarnation > n.Incarnation
	}
	return rival.startedBefore(ours)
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
//
// A majority of the hosts must report that they have no member, because the others may be an unreachable or stopped quorum.
func (n localNode) chooseRestore(peers []peerReport, hosts int) restoreChoice {
	choice := useRestore
	empty := map[string]bool{n.ID: true}
	for _, p := range peers {
		empty[p.ID] = true
		switch {
		case !n.isOfOtherCluster(p):
		case !p.Provisional, p.ID < n.ID:
			return joinInstead
		default:
			choice = askAgain
		}
	}
	if len(empty) <= hosts/2 {
		return askAgain
	}
	return choice
}
