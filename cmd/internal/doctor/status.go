package doctor

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/api/words"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// statusWithRetry gets the status, and retries while a member is unreachable. It returns nil if the first request fails.
func statusWithRetry(
	ctx context.Context, getStatus func(context.Context) (*adminv1.GetStatusResponse, error),
) (s *adminv1.GetStatusResponse) {
	for range attempts {
		next, err := getStatus(ctx)
		if err != nil || (s != nil && ctx.Err() != nil) { // an interrupted request reports all members as unreachable
			break
		}
		s = next
		if !slices.ContainsFunc(s.GetMembers(), func(m *adminv1.Member) bool { return !m.GetReachable() }) {
			break
		}
	}
	return s
}

// diagnoseStatus converts the status of a node that cannot run checks into findings.
func diagnoseStatus(s *adminv1.GetStatusResponse) findings {
	return append(diagnoseNode(s), diagnoseProtection(s)...).withJobs(s.GetJobs())
}

// diagnoseNode converts the node's own health checks into findings.
func diagnoseNode(s *adminv1.GetStatusResponse) (out findings) {
	n := s.GetNode()
	if n.GetReady() {
		out = ok("node", "ready, release %s", n.GetRelease())
	}
	for _, c := range n.GetChecks() {
		// Nodes of earlier releases report a timeout only in the text.
		timedOut := c.GetTimedOut() || strings.HasPrefix(c.GetDetail(), "no response within")
		switch name := c.GetName(); {
		case name == "store" && timedOut:
			// The store check has a longer timeout than readiness.
			out = append(out, warning(name, "is slow, %s: %s", c.GetDetail(), storeAdvice)...)
		case name == "files": // the config check reads these files itself
		case !c.GetOk():
			level, check := classify(name)
			out = append(out, newFinding(level, check, "%s", c.GetDetail()).withOrigin(words.CheckOrigin(n.GetName(), name))...)
		case name == "certificate" && n.GetCertificateExpires() != nil:
			out = append(out, ok(name, "no certificate expires soon; the certificate served to clients is valid until %s",
				n.GetCertificateExpires().AsTime().Format(time.DateOnly))...)
		case name == "certificate":
			out = append(out, ok(name, "no certificate expires soon")...)
		}
	}
	if store := s.GetStore(); store.GetKnown() && !store.GetOwned() {
		out = append(out, warning("store", "%s: see `pontoon gc status`", store.GetProblem()).withOrigin(words.OwnerOrigin(n.GetName()))...)
	}
	if s.GetStore().GetScrubOffByDefault() {
		out = append(out, note("scrub", "the contents of layers are never verified, because the scrub is off in an upgraded cluster: "+
			"set scrub.enabled to true on all nodes. Once the upgrade is finalized, it then reads every layer in each scrub.interval")...)
	}
	if n := s.GetStore().GetDamagedLayers(); n > 0 {
		out = append(out, warning("scrub",
			"layers are damaged (%d): see the affected tags with `pontoon storage status`, and push them again", n)...)
	}
	for _, text := range s.GetScanAdvice() {
		out = append(out, warning("scan", "%s", text).withOrigin(words.OriginOf(text, s.GetNotices()))...)
	}
	for _, missing := range s.GetCluster().GetMissing() {
		out = append(out, note("network", "%s; if that node is permanently gone, remove it from cluster.join", missing)...)
	}
	return out
}

// classify returns the level and the check under which a failed health check is reported.
func classify(name string) (level, check string) {
	switch name {
	case "store", "same-store", "stores":
		return LevelProblem, "store"
	case "certificate", "disk", "issuers":
		return LevelProblem, name
	case "limits":
		return LevelWarning, name
	case "address", "tokens":
		return LevelWarning, "config"
	case "ldap", "ldap-recheck":
		return LevelWarning, "ldap"
	case "log":
		return LevelWarning, "node"
	}
	return LevelProblem, "node"
}

// diagnoseQuorum reports how many nodes may fail. alone is true if the node is configured as a single node.
func diagnoseQuorum(s *adminv1.GetStatusResponse, alone bool) findings {
	c := s.GetCluster()
	switch voters, tolerance := int(c.GetVoters()), int(c.GetFailureTolerance()); {
	case voters == 0:
		return nil // not in a cluster yet; the node reports what it waits for
	case tolerance < 0:
		return problem("quorum", "%s cannot reach a majority of the %d voters, so it rejects writes: "+
			"restart the other nodes, and do not empty any data directory. "+
			"Only if their disks are lost, see `pontoon cluster recover --help`", s.GetNode().GetName(), voters)
	case c.GetLeader() == "":
		return problem("quorum",
			"there is no leader, so writes are waiting: try again, because an election takes seconds. If this persists, "+
				"fix the other reported problems")
	case voters == 1 && alone:
		return note("quorum", "a single node tolerates no failure; three nodes tolerate one")
	case voters < 3:
		return warning("quorum", "no node may fail: fault tolerance requires 3 voters, and the cluster has %d. Add nodes, "+
			"and check that cluster.voters allows them", voters)
	case tolerance < (voters-1)/2:
		var reasons []string
		for _, m := range s.GetMembers() {
			if m.GetVoter() && m.GetWriteProblem() != "" {
				reasons = append(reasons, memberName(m)+" "+m.GetWriteProblem())
			}
		}
		return warning("quorum", "%d voters, only %d more may fail: %s", voters, tolerance,
			cmp.Or(strings.Join(reasons, ", "), "restart the missing nodes before you stop another"))
	default:
		return ok("quorum", "%d voters, %d more may fail", voters, tolerance)
	}
}

func memberName(m *adminv1.Member) string { return cmp.Or(m.GetName(), m.GetId()) }

// memberDown reports a member that responds to no one. It suggests removing the member only if there is a quorum.
func memberDown(m *adminv1.Member, c *adminv1.ClusterStatus) findings {
	return problem("node",
		"does not respond (%s): start it or open its ports. If it is running, it may have lost its data and started as a new, empty node "+
			"at that address. For details, run `pontoon doctor` on its host%s",
		cmp.Or(m.GetProblem(), m.GetAddress()), words.RemovalAdvice(m, c)).forNode(memberName(m))
}

func releaseTooOld(release string) findings {
	return warning("node",
		"release %s cannot run these checks: upgrade and restart the node, or run this release's `pontoon doctor` on its host", release)
}
