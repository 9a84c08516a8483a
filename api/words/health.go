package words

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Health summarizes a status as "failing", "at risk" or "healthy", followed by the reasons. Anything unchecked counts as a risk.
func Health(s *adminv1.GetStatusResponse) string {
	if found := failures(s); len(found) > 0 {
		return "failing: " + strings.Join(found, "; ")
	}
	if found := slices.Concat(nodeRisks(s), dataRisks(s), missingResults(s)); len(found) > 0 {
		return "at risk: " + strings.Join(found, "; ")
	}
	text := "healthy: all nodes respond, no job has an error, and recovery is verified"
	if len(s.GetAdvice()) > 0 || s.GetExpiringCount() > 0 {
		text += "; see the notices below"
	}
	return text
}

// reasons holds the parts of a summary.
type reasons []string

func (r *reasons) addIf(condition bool, text string) {
	if condition {
		*r = append(*r, text)
	}
}

// addList adds the prefix followed by the first few names, unless there are no names.
func (r *reasons) addList(prefix string, names []string) {
	const maxNames = 4
	text := prefix + " " + strings.Join(names[:min(len(names), maxNames)], ", ")
	if len(names) > maxNames {
		text += " and more"
	}
	r.addIf(len(names) > 0, text)
}

// failures returns the current failures. Without a leader, it omits the others, which are mostly consequences.
func failures(s *adminv1.GetStatusResponse) (out reasons) {
	switch c := s.GetCluster(); {
	case c.GetVoters() == 0:
		return reasons{"this node has not started, or has not joined a cluster"}
	case c.GetFailureTolerance() < 0:
		return reasons{"this node reaches no quorum, so it accepts no writes"}
	case c.GetLeader() == "":
		return reasons{"there is no leader, so writes must wait"}
	}
	if !s.GetNode().GetReady() {
		out = append(out, "this node is not ready")
		out.addList("failed checks:", failedCheckNames(s.GetNode()))
	}
	out.addIf(s.GetProtection().GetLostImageCount() > 0, "no complete copy of "+units.Count(s.GetProtection().GetLostImageCount(), "image"))
	out.addList("jobs with errors:", failingJobs(s))
	return out
}

func failedCheckNames(n *adminv1.NodeStatus) (names []string) {
	for _, c := range n.GetChecks() {
		if !c.GetOk() {
			names = appendNew(names, c.GetName())
		}
	}
	return names
}

func nodeRisks(s *adminv1.GetStatusResponse) (out reasons) {
	var unreachable, unwritable []string
	for _, m := range s.GetMembers() {
		name := cmp.Or(m.GetName(), m.GetId())
		switch {
		case !m.GetReachable():
			unreachable = append(unreachable, name)
		case m.GetWriteProblem() != "":
			unwritable = append(unwritable, name)
		}
	}
	c := s.GetCluster()
	out.addList("no contact with", unreachable)
	out.addList("pushes may fail on", unwritable)
	out.addIf(len(c.GetMissing()) > 0, "an expected node is missing")
	out.addIf(c.GetVoters() > 1 && c.GetFailureTolerance() == 0, "the next node failure stops writes")
	out.addList("failed checks:", failedCheckNames(s.GetNode()))
	return out
}

func dataRisks(s *adminv1.GetStatusResponse) (out reasons) {
	store := s.GetStore()
	out.addIf(store.GetKnown() && !store.GetOwned(), "garbage collection is stopped")
	out.addIf(store.GetFindings() > 0, "bucket settings conflict with the registry")
	out.addIf(store.GetDamagedLayers() > 0, units.Count(store.GetDamagedLayers(), "damaged layer"))
	var unprotected, unverified []string
	for _, l := range s.GetProtection().GetLosses() {
		name := cmp.Or(lossNames[l.GetKind()], l.GetKind())
		switch {
		case l.GetSurvivable():
		case l.GetNotChecked():
			unverified = append(unverified, name)
		default:
			unprotected = append(unprotected, name)
		}
	}
	out.addList("not protected against losing", unprotected)
	out.addList("recovery is unverified for", unverified)
	return out
}

// missingResults names the parts that a status lacks, for example just after a start or from an earlier release.
func missingResults(s *adminv1.GetStatusResponse) (out reasons) {
	var parts reasons
	parts.addIf(!s.GetStore().GetKnown(), "the store")
	parts.addIf(len(s.GetProtection().GetLosses()) == 0, "data protection")
	parts.addIf(len(membersWithoutJobs(s)) > 0 || !slices.ContainsFunc(s.GetJobs(), (*adminv1.JobHealth).GetLeader), "some jobs")
	out.addList("no result yet for", parts)
	return out
}
