package words

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Status describes a node and its cluster. It does not include the table of members.
func Status(s *adminv1.GetStatusResponse, now time.Time, formatTime When) (out Lines) {
	n, c := s.GetNode(), s.GetCluster()
	state := "ready"
	if !n.GetReady() {
		state = "NOT READY"
	}
	out.add("node", "%s (%s), %s, release %s", n.GetId(), n.GetName(), state, n.GetRelease())
	out.add("registry", "%s", n.GetRegistryUrl())
	if expires := n.GetCertificateExpires(); expires != nil {
		out.add("tls", "the certificate for clients ends at %s", formatTime(expires))
	}
	out.add("store", "%s", n.GetStore())
	out.add("data", "%s", n.GetDataDirectory())
	out.add("cluster", "%s (%s), incarnation %d", cmp.Or(c.GetId(), "-"), c.GetName(), c.GetIncarnation())
	out.add("leader", "%s, term %d, applied index %d", cmp.Or(c.GetLeader(), "none"), c.GetTerm(), n.GetAppliedIndex())
	out.add("quorum", "%s", Tolerance(c))
	out.add("elections", "%s", Elections(c.GetElections(), now))
	out = append(out, garbageStatus(s.GetStore(), formatTime)...)
	out = append(out, regionStatus(s.GetRegions())...)
	if s.GetAgents() != nil {
		out.add("agents", "%s", Agents(s.GetAgents()))
	}
	out = append(out, Protection(s.GetProtection(), now)...)
	out = append(out, jobSummary(s)...)
	for _, m := range s.GetMembers() {
		if !m.GetReachable() {
			out.add("missing", "%s (%s): %s%s", cmp.Or(m.GetName(), "-"), m.GetId(), Silence(m), RemovalAdvice(m, c))
		}
	}
	for _, member := range c.GetMissing() {
		out.add("missing", "%s", member)
	}
	for _, secret := range s.GetExpiring() {
		out.add("expires", "secret %s of %s, at %s", secret.GetId(), secret.GetSubject(), formatTime(secret.GetExpires()))
	}
	if more := int(s.GetExpiringCount()) - len(s.GetExpiring()); more > 0 {
		out.add("expires", "%d more: see `pontoon robot list` and `pontoon token list`", more)
	}
	for _, advice := range s.GetAdvice() {
		out.add("advice", "%s", advice)
	}
	problems := append(failedChecks(n), storeProblems(s)...)
	for _, p := range problems {
		out.add("problem", "%s", p.GetText())
	}
	return MergeJobProblems(out, append(problems, s.GetNotices()...), s.GetJobs())
}

func failedChecks(n *adminv1.NodeStatus) (out []*adminv1.Notice) {
	for _, c := range n.GetChecks() {
		if !c.GetOk() && c.GetResource() == "" {
			out = append(out, &adminv1.Notice{Text: c.GetName() + ": " + c.GetDetail(), Origin: CheckOrigin(n.GetName(), c.GetName())})
		}
	}
	return out
}

func garbageStatus(s *adminv1.StoreStatus, formatTime When) (out Lines) {
	switch {
	case !s.GetKnown() || !s.GetOwned():
	case s.GetCollected() == nil:
		out.add("garbage", "no cycle has ended yet")
	default:
		out.add("garbage", "last cycle %s at %s, %s wait to be deleted",
			s.GetOutcome(), formatTime(s.GetCollected()), units.Bytes(s.GetReclaimable()))
	}
	return out
}

func storeProblems(status *adminv1.GetStatusResponse) (out []*adminv1.Notice) {
	s := status.GetStore()
	explained := slices.ContainsFunc(causesOf(status.GetJobs()), func(p JobProblem) bool {
		return p.Resource == "store" || p.Resource == "cluster" || strings.HasPrefix(p.Resource, "region/")
	})
	if s.GetKnown() && !s.GetOwned() && !explained {
		text := "garbage collection is stopped: " + s.GetProblem()
		out = append(out, &adminv1.Notice{Text: text, Origin: OwnerOrigin(status.GetNode().GetName())})
	}
	named := slices.ContainsFunc(JobProblems(status.GetJobs()), func(p JobProblem) bool { return p.ID == "bucket-settings" })
	if n := s.GetFindings(); n > 0 && !named {
		text := fmt.Sprintf("%d bucket settings conflict with the registry: see `pontoon gc status`", n)
		out = append(out, &adminv1.Notice{Text: text, Origin: &adminv1.ProblemOrigin{}})
	}
	return out
}

const (
	// electionWindow is the period that the election summary covers.
	electionWindow = 24 * time.Hour
	// frequentElections is the number of unplanned elections per hour that indicates a problem.
	frequentElections = 3
)

// electionCauses describes the values of Election.cause, in display order.
var electionCauses = []struct{ name, text string }{
	{"start", "at startup"},
	{"silence", "after the leader stopped responding"},
	{"late", "after late responses to the leader"},
	{"handover", "by leadership transfer"},
}

// ElectionSummary counts the leader elections of the last day.
type ElectionSummary struct {
	Total int
	// ByCause counts the elections by Election.cause.
	ByCause map[string]int
	// Truncated reports that there may have been more elections than the members have recorded.
	Truncated bool
	// Frequent reports that there were too many unplanned elections in the last hour.
	Frequent bool
}

// SummarizeElections counts the elections in the 24 hours before now.
func SummarizeElections(elections []*adminv1.Election, now time.Time) ElectionSummary {
	sum, unplanned := ElectionSummary{ByCause: map[string]int{}}, 0
	for _, e := range elections {
		age, cause := now.Sub(e.GetAt().AsTime()), e.GetCause()
		if age > electionWindow {
			continue
		}
		sum.Total++
		sum.ByCause[cause]++
		if age <= time.Hour && (cause == "silence" || cause == "late") {
			unplanned++
		}
	}
	sum.Truncated = sum.Total == len(elections) && sum.Total >= 32
	sum.Frequent = unplanned >= frequentElections
	return sum
}

// Elections describes how often and why the leader has changed in the last day.
func Elections(elections []*adminv1.Election, now time.Time) string {
	sum := SummarizeElections(elections, now)
	if sum.Total == 0 {
		return "none known in the last day"
	}
	var reasons []string
	for _, c := range electionCauses {
		if sum.ByCause[c.name] > 0 {
			reasons = append(reasons, fmt.Sprintf("%d %s", sum.ByCause[c.name], c.text))
		}
	}
	more := ""
	if sum.Truncated {
		more = " or more"
	}
	age := now.Sub(elections[0].GetAt().AsTime()).Round(time.Second)
	text := fmt.Sprintf("%d%s known in the last day: %s; the last %s ago", sum.Total, more, strings.Join(reasons, ", "), age)
	if s := elections[0].GetSilence().AsDuration(); s > 0 {
		text += fmt.Sprintf(", after a silence of %s", s.Round(10*time.Millisecond))
	}
	if sum.Frequent {
		text += ". THAT IS MANY: see \"The leader changes often\" in deploy/docs/admin/failures.md"
	}
	return text
}
