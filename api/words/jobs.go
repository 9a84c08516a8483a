package words

import (
	"fmt"
	"slices"
	"strings"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// JobProblem is a problem with all the jobs and nodes that report it.
type JobProblem struct {
	Message, Advice string
	Jobs, Nodes     []string
	// Resource and Procedure are set for a cause, which replaces the secondary problems of its resource.
	ID, Resource, Procedure string
	// sources omits the consequences of a cause.
	sources []problemSource
}

// JobProblems returns each cause once, followed by the other problems, which are merged if their messages are equal.
func JobProblems(jobs []*adminv1.JobHealth) []JobProblem {
	out := causesOf(jobs)
	for _, job := range jobs {
		for _, p := range job.GetProblems() {
			i := slices.IndexFunc(out, func(seen JobProblem) bool {
				return seen.Message == p.GetMessage() || (p.GetSecondary() && seen.Resource == p.GetResource())
			})
			if i < 0 {
				i = len(out)
				out = append(out, JobProblem{Message: p.GetMessage(), ID: p.GetId()})
			}
			if p.GetId() == out[i].ID || p.GetMessage() == out[i].Message {
				out[i].sources = append(out[i].sources, sourceOf(job, p))
			}
			out[i].Jobs = appendNew(out[i].Jobs, job.GetName())
			out[i].Nodes = appendNew(out[i].Nodes, job.GetNode())
			isNew := !strings.Contains(p.GetMessage(), p.GetAdvice()) && !strings.Contains(out[i].Advice, p.GetAdvice())
			if isNew && p.GetProcedure() == out[i].Procedure {
				out[i].Advice = strings.TrimPrefix(out[i].Advice+"; "+p.GetAdvice(), "; ")
			}
		}
	}
	return out
}

// causesOf returns the problems that have a procedure, in the order in which they should be solved.
func causesOf(jobs []*adminv1.JobHealth) (out []JobProblem) {
	for _, job := range jobs {
		for _, p := range job.GetProblems() {
			if p.GetProcedure() != "" {
				out = append(out, JobProblem{
					Message: p.GetMessage(), ID: p.GetId(), Resource: p.GetResource(), Procedure: p.GetProcedure(),
					Jobs: []string{job.GetName()}, Nodes: []string{job.GetNode()},
				})
			}
		}
	}
	urgency := map[string]int{"cluster": 2, "store": 1}
	slices.SortStableFunc(out, func(a, b JobProblem) int { return urgency[b.Resource] - urgency[a.Resource] })
	return out
}

func appendNew(list []string, s string) []string {
	if slices.Contains(list, s) {
		return list
	}
	return append(list, s)
}

// Repeats reports whether the problem and text, which comes from a health check or a notice, describe the same error.
// It is for nodes with an earlier release; see MatchProblems.
func (p JobProblem) Repeats(text string) bool {
	text = strings.ReplaceAll(text, "\n", "; ")
	return text != "" && (strings.Contains(text, p.Message) || strings.Contains(p.Message, text))
}

// WithJobProblems is MergeJobProblems for lines of unknown origin.
func WithJobProblems(lines Lines, jobs []*adminv1.JobHealth) Lines {
	return MergeJobProblems(lines, nil, jobs)
}

// MergeJobProblems returns lines with a "problem" line for each problem of the jobs, followed by a "fix" line with its advice.
// Causes come first. A "problem" or "advice" line is merged with the problems that it matches. notices has the origins of the lines.
func MergeJobProblems(lines Lines, notices []*adminv1.Notice, jobs []*adminv1.JobHealth) (out Lines) {
	problems := JobProblems(jobs)
	shown := make([]bool, len(problems))
	firstProblem := slices.IndexFunc(lines, func(l Line) bool { return l.Name == "problem" || l.Name == "advice" })
	if firstProblem < 0 {
		firstProblem = len(lines)
	}
	out = slices.Clone(lines[:firstProblem])
	for i, p := range problems {
		if p.Procedure != "" {
			shown[i] = true
			out.addProblem(p.ID+": "+p.Message, p)
			out.add("fix", "follow %s", p.Procedure)
		}
	}
	for _, line := range lines[firstProblem:] {
		if line.Name != "problem" && line.Name != "advice" {
			out = append(out, line)
			continue
		}
		var same []JobProblem
		repeated := false
		for _, i := range MatchProblems(problems, line.Text, OriginOf(line.Text, notices)) {
			p := problems[i]
			addsContext := line.Text != p.Message && strings.Contains(line.Text, p.Message)
			repeated = repeated || p.Procedure != "" || !addsContext
			if !shown[i] && !repeated {
				shown[i] = true
				same = append(same, p)
			}
		}
		switch {
		case len(same) > 0:
			out.addProblem(line.Text, same...)
		case !repeated:
			out = append(out, line)
		}
	}
	for i, p := range problems {
		if !shown[i] {
			out.addProblem(p.Message, p)
		}
	}
	return out
}

// addProblem adds text, which describes the problems, with their jobs and advice.
func (l *Lines) addProblem(text string, problems ...JobProblem) {
	var sources, fixes []string
	for _, p := range problems {
		sources = appendNew(sources, "job "+strings.Join(p.Jobs, ", ")+" on "+strings.Join(p.Nodes, ", "))
		if p.Advice != "" {
			fixes = appendNew(fixes, p.Advice)
		}
	}
	l.add("problem", "%s (%s)", text, strings.Join(sources, "; "))
	for _, fix := range fixes {
		l.add("fix", "%s", fix)
	}
}

// jobSummary counts the jobs, and names the reachable members that did not list theirs.
func jobSummary(s *adminv1.GetStatusResponse) (out Lines) {
	if len(s.GetJobs()) == 0 { // an older release, or a node that has not started
		return nil
	}
	var names []string
	for _, job := range s.GetJobs() {
		names = appendNew(names, job.GetName())
	}
	failing, silent := failingJobs(s), membersWithoutJobs(s)
	text := fmt.Sprintf("%d, all healthy", len(names))
	switch {
	case len(failing) > 0:
		text = fmt.Sprintf("%d, of which %d FAILING: %s", len(names), len(failing), strings.Join(failing, ", "))
	case len(silent) > 0:
		text = fmt.Sprintf("%d, and others of unknown health", len(names))
	case !slices.ContainsFunc(s.GetJobs(), (*adminv1.JobHealth).GetLeader):
		text = fmt.Sprintf("%d; the leader's jobs have not started yet", len(names))
	}
	out.add("jobs", "%s", text)
	if len(silent) > 0 {
		out.add("advice", "the jobs on %s are not listed: nodes with an older release do not report them", strings.Join(silent, ", "))
	}
	return out
}

func failingJobs(s *adminv1.GetStatusResponse) (names []string) {
	for _, job := range s.GetJobs() {
		if len(job.GetProblems()) > 0 {
			names = appendNew(names, job.GetName())
		}
	}
	return names
}

// membersWithoutJobs returns the reachable members that did not list their jobs.
func membersWithoutJobs(s *adminv1.GetStatusResponse) (names []string) {
	for _, m := range s.GetMembers() {
		listed := slices.ContainsFunc(s.GetJobs(), func(job *adminv1.JobHealth) bool { return job.GetNode() == m.GetName() })
		if m.GetReachable() && m.GetName() != "" && !listed {
			names = append(names, m.GetName())
		}
	}
	return names
}
