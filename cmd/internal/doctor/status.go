package doctor

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// patiently asks for the status again while a member is silent; nil: there is none.
func patiently(ctx context.Context, ask func(context.Context) (*adminv1.GetStatusResponse, error)) (s *adminv1.GetStatusResponse) {
	for range tries {
		next, err := ask(ctx)
		if err != nil || s != nil && ctx.Err() != nil { // one that was cut short takes all for silent
			break
		}
		if s = next; !slices.ContainsFunc(s.GetMembers(), func(m *adminv1.Member) bool { return !m.GetReachable() }) {
			break
		}
	}
	return s
}

// judgeStatus tells what a node watches by itself.
func judgeStatus(s *adminv1.GetStatusResponse) (out findings) {
	n := s.GetNode()
	if n.GetReady() {
		out = ok("node", "ready, release %s", n.GetRelease())
	}
	for _, c := range n.GetChecks() {
		switch name := c.GetName(); {
		case name == "store" && strings.HasPrefix(c.GetDetail(), "no response within"): // the trial has more patience than readiness
			out = append(out, warning(name, "is slow, %s: %s", c.GetDetail(), lookAtStore)...)
		case name == "files": // the examination of the configuration reads them itself
		case !c.GetOk():
			level, check := classify(name)
			out = append(out, found(level, check, "%s", c.GetDetail())...)
		case name == "certificate" && n.GetCertificateExpires() != nil:
			out = append(out, ok(name, "no certificate expires soon; the certificate served to clients is valid until %s", n.GetCertificateExpires().AsTime().Format(time.DateOnly))...)
		case name == "certificate":
			out = append(out, ok(name, "no certificate expires soon")...)
		}
	}
	if store := s.GetStore(); store.GetKnown() && !store.GetOwned() {
		out = append(out, warning("store", "%s: see `pontoon gc status`", store.GetProblem())...)
	}
	for _, text := range s.GetScanAdvice() {
		out = append(out, warning("scan", "%s", text)...)
	}
	for _, who := range s.GetCluster().GetMissing() {
		out = append(out, note("network", "%s; if that node is permanently gone, remove it from cluster.join", who)...)
	}
	return out
}

// classify places a check of the node's health that fails.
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

// judgeQuorum tells how many nodes may fail. alone: the node is meant to be the only one.
func judgeQuorum(s *adminv1.GetStatusResponse, alone bool) findings {
	c := s.GetCluster()
	switch voters, tolerance := int(c.GetVoters()), int(c.GetFailureTolerance()); {
	case voters == 0:
		return nil // in no cluster: the node says what it waits for
	case tolerance < 0:
		return problem("quorum", "%s cannot reach a majority of the %d voters, so it rejects writes: restart the other nodes, and do not empty any data directory. "+
			"Only if their disks are lost, see `pontoon cluster recover --help`", s.GetNode().GetName(), voters)
	case c.GetLeader() == "":
		return problem("quorum", "there is no leader, so writes are waiting: try again, because an election takes seconds. If this persists, "+
			"fix the other reported problems")
	case voters == 1 && alone:
		return note("quorum", "a single node tolerates no failure; three nodes tolerate one")
	case voters < 3:
		return warning("quorum", "no node may fail: fault tolerance requires 3 voters, and the cluster has %d. Add nodes, "+
			"and check that cluster.voters allows them", voters)
	case tolerance < (voters-1)/2:
		return warning("quorum", "%d voters, only %d more may fail: restart the missing nodes before you stop another", voters, tolerance)
	default:
		return ok("quorum", "%d voters, %d more may fail", voters, tolerance)
	}
}

func nameOf(m *adminv1.Member) string { return cmp.Or(m.GetName(), m.GetId()) }

// down tells of a member that answers nobody. Removing it takes a quorum.
func down(m *adminv1.Member, c *adminv1.ClusterStatus) findings {
	remove := ""
	if c.GetFailureTolerance() >= 0 && c.GetLeader() != "" {
		remove = ". If it is permanently gone, run `pontoon cluster remove " + m.GetId() + "`"
	}
	return problem("node", "does not respond (%s): start it or open its ports. If it is running, it may have lost its data and started as a new, empty node "+
		"at that address. For details, run `pontoon doctor` on its host%s", cmp.Or(m.GetProblem(), m.GetAddress()), remove).of(nameOf(m))
}

func tooOld(release string) findings {
	return warning("node", "release %s cannot run these checks: upgrade and restart the node, or run this release's `pontoon doctor` on its host", release)
}
