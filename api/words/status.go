package words

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta/units"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// Status is what is said of a node and its cluster, but for the table of members.
func Status(s *adminv1.GetStatusResponse, now time.Time, when When) (out Lines) {
	n, c := s.GetNode(), s.GetCluster()
	state := "ready"
	if !n.GetReady() {
		state = "NOT READY"
	}
	out.add("node", "%s (%s), %s, release %s", n.GetId(), n.GetName(), state, n.GetRelease())
	out.add("registry", "%s", n.GetRegistryUrl())
	if ends := n.GetCertificateExpires(); ends != nil {
		out.add("tls", "the certificate for clients ends at %s", when(ends))
	}
	out.add("store", "%s", n.GetStore())
	out.add("data", "%s", n.GetDataDirectory())
	out.add("cluster", "%s (%s), incarnation %d", cmp.Or(c.GetId(), "-"), c.GetName(), c.GetIncarnation())
	out.add("leader", "%s, term %d, applied index %d", cmp.Or(c.GetLeader(), "none"), c.GetTerm(), n.GetAppliedIndex())
	out.add("quorum", "%s", Tolerance(c))
	out.add("elections", "%s", Elections(c.GetElections(), now))
	out = append(out, store(s.GetStore(), when)...)
	for _, m := range s.GetMembers() {
		if !m.GetReachable() {
			out.add("missing", "%s (%s): %s", cmp.Or(m.GetName(), "-"), m.GetId(), Silence(m))
		}
	}
	for _, who := range c.GetMissing() {
		out.add("missing", "%s", who)
	}
	for _, secret := range s.GetExpiring() {
		out.add("expires", "secret %s of %s, at %s", secret.GetId(), secret.GetSubject(), when(secret.GetExpires()))
	}
	if more := int(s.GetExpiringCount()) - len(s.GetExpiring()); more > 0 {
		out.add("expires", "%d more: see `pontoon robot list` and `pontoon token list`", more)
	}
	for _, advice := range s.GetAdvice() {
		out.add("advice", "%s", advice)
	}
	for _, check := range n.GetChecks() {
		if !check.GetOk() {
			out.add("problem", "%s: %s", check.GetName(), check.GetDetail())
		}
	}
	return out
}

func store(s *adminv1.StoreStatus, when When) (out Lines) {
	switch {
	case s == nil || !s.GetKnown():
	case !s.GetOwned():
		// The node's own words may begin with it, or say it again within.
		out.add("problem", "nothing is deleted: %s", strings.ReplaceAll(s.GetProblem(), "nothing is deleted: ", ""))
	case s.GetCollected() == nil:
		out.add("garbage", "no cycle has ended yet")
	default:
		out.add("garbage", "last cycle %s at %s, %s wait to be deleted", s.GetOutcome(), when(s.GetCollected()), units.Bytes(s.GetReclaimable()))
	}
	if n := s.GetFindings(); n > 0 {
		out.add("problem", "%d bucket settings conflict with the registry: see `pontoon gc status`", n)
	}
	return out
}

const (
	// electionsWithin is how far back status looks.
	electionsWithin = 24 * time.Hour
	// tooMany elections within an hour that nobody wanted say that something is wrong.
	tooMany = 3
)

// causes are the words for Election.cause.
var causes = []struct{ name, text string }{
	{"start", "at a start"}, {"silence", "after the leader stopped responding"}, {"late", "after late responses to the leader"}, {"handover", "handed over"},
}

// ElectionSummary counts the leader elections of the last day.
type ElectionSummary struct {
	Total int
	// ByCause counts them by Election.cause.
	ByCause map[string]int
	// Truncated reports that there may have been more elections than the members remember.
	Truncated bool
	// Frequent reports that there were too many unplanned elections in the last hour.
	Frequent bool
}

// SummarizeElections counts the elections of the day before now.
func SummarizeElections(all []*adminv1.Election, now time.Time) ElectionSummary {
	sum, unplanned := ElectionSummary{ByCause: map[string]int{}}, 0
	for _, e := range all {
		age, cause := now.Sub(e.GetAt().AsTime()), e.GetCause()
		if age > electionsWithin {
			continue
		}
		sum.Total++
		sum.ByCause[cause]++
		if age <= time.Hour && (cause == "silence" || cause == "late") {
			unplanned++
		}
	}
	sum.Truncated = sum.Total == len(all) && sum.Total >= 32
	sum.Frequent = unplanned >= tooMany
	return sum
}

// Elections says how often the leader changed lately, and why.
func Elections(all []*adminv1.Election, now time.Time) string {
	sum := SummarizeElections(all, now)
	if sum.Total == 0 {
		return "none known in the last day"
	}
	var why []string
	for _, c := range causes {
		if sum.ByCause[c.name] > 0 {
			why = append(why, fmt.Sprintf("%d %s", sum.ByCause[c.name], c.text))
		}
	}
	more := ""
	if sum.Truncated {
		more = " or more"
	}
	text := fmt.Sprintf("%d%s known in the last day: %s; the last %s ago", sum.Total, more, strings.Join(why, ", "), now.Sub(all[0].GetAt().AsTime()).Round(time.Second))
	if s := all[0].GetSilence().AsDuration(); s > 0 {
		text += fmt.Sprintf(", after a silence of %s", s.Round(10*time.Millisecond))
	}
	if sum.Frequent {
		text += ". THAT IS MANY: see \"The leader changes often\" in deploy/docs/admin/failures.md"
	}
	return text
}
