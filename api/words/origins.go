package words

import (
	"slices"
	"strings"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// checkProblems has the IDs of the job problems that report the same errors as a health check.
var checkProblems = map[string][]string{
	"store":        {"store", "store-full", "store-missing", "store-identity", "store-roles"},
	"same-store":   {"same-store"},
	"replica":      {"replica", "replica-watch", "deletion-held", "same-store", "outdated"},
	"stores":       {"imported-stores"},
	"state":        {"state-comparison"},
	"audit":        {"audit", "audit-receiver"},
	"certificate":  {"certificates", "acme"},
	"files":        {"reload"},
	"issuers":      {"issuers"},
	"ldap":         {"ldap"},
	"ldap-recheck": {"ldap-recheck"},
}

// CheckOrigin returns the origin of the errors of the named health checks on a node.
func CheckOrigin(node string, checks ...string) *adminv1.ProblemOrigin {
	origin := &adminv1.ProblemOrigin{Node: node}
	for _, check := range checks {
		origin.Ids = append(origin.Ids, checkProblems[check]...)
	}
	return origin
}

// OwnerOrigin returns the origin of StoreStatus.problem on a node.
func OwnerOrigin(node string) *adminv1.ProblemOrigin {
	return &adminv1.ProblemOrigin{Ids: []string{"store-owner"}, Node: node}
}

// OriginOf returns the origin of the notice with the given text, or nil if it is unknown.
func OriginOf(text string, notices []*adminv1.Notice) *adminv1.ProblemOrigin {
	for _, n := range notices {
		if n.GetText() == text {
			return n.GetOrigin()
		}
	}
	return nil
}

// problemSource identifies one job's report of a problem. node is empty for a leader job, which reports for the whole cluster.
type problemSource struct{ id, resource, node string }

func sourceOf(job *adminv1.JobHealth, p *adminv1.JobProblem) problemSource {
	source := problemSource{id: p.GetId(), resource: p.GetResource()}
	if !job.GetLeader() {
		source.node = job.GetNode()
	}
	return source
}

func (s problemSource) matches(origin *adminv1.ProblemOrigin) bool {
	sameNode := origin.GetNode() == "" || s.node == "" || origin.GetNode() == s.node
	sameResource := origin.GetResource() == "" || origin.GetResource() == s.resource
	return sameNode && sameResource && slices.Contains(origin.GetIds(), s.id)
}

// MatchProblems returns the indexes of the problems that report the same error as text: an identical problem, or else the problems
// that origin selects. It uses Repeats if either side comes from an earlier release, which sends no origins and no IDs.
func MatchProblems(problems []JobProblem, text string, origin *adminv1.ProblemOrigin) (out []int) {
	text = strings.ReplaceAll(text, "\n", "; ")
	for i, p := range problems {
		isIdentical := text == p.Message || strings.HasPrefix(text, p.Message+": ")
		if isIdentical && origin != nil && p.ID != "" {
			return []int{i}
		}
		matches := slices.ContainsFunc(p.sources, func(s problemSource) bool {
			if origin == nil || s.id == "" {
				return p.Repeats(text)
			}
			return s.matches(origin)
		})
		if matches {
			out = append(out, i)
		}
	}
	return out
}
