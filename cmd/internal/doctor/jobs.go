package doctor

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/cmd/internal/jobs"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// withJobs returns the findings together with the problems of the jobs. If a check has found the same problem, its finding
// keeps its level and gets the job's name and advice.
func (all findings) withJobs(list []*adminv1.JobHealth) (out findings) {
	problems := words.JobProblems(list)
	if len(problems) == 0 && slices.ContainsFunc(list, (*adminv1.JobHealth).GetLeader) {
		return slices.Concat(all, ok("job", "no background job is failing or overdue"))
	}
	found := make([]bool, len(problems))
	for _, f := range all {
		matches := words.MatchProblems(problems, f.GetText(), f.GetOrigin())
		if !isWarningOrProblem(f) || len(matches) == 0 {
			out = append(out, f)
			continue
		}
		for _, i := range matches {
			found[i] = true
			p, merged := problems[i], proto.CloneOf(f)
			// With several nodes, the message may be that of another node.
			keepsText := len(matches) == 1 && (len(p.Nodes) > 1 || strings.Contains(f.GetText(), p.Message))
			if !keepsText && p.ID != jobs.BucketSettings { // The job's list of bucket settings can be an hour older than the finding.
				merged.Text = p.Message
			}
			merged.Text = strings.TrimSuffix(merged.GetText(), ": "+p.Advice) + jobSuffix(p)
			if p.Procedure != "" && jobLevel(p.Jobs[1:]) == LevelProblem { // The finding also covers the consequences.
				merged.Level = LevelProblem
			}
			out = append(out, merged)
		}
	}
	for i, p := range problems {
		if !found[i] { // not through newFinding, whose limit could cut off the advice
			out = append(out, &adminv1.Diagnosis{Level: jobLevel(p.Jobs), Check: "job", Nodes: p.Nodes, Text: p.Message + jobSuffix(p)})
		}
	}
	return out
}

// jobSuffix returns the jobs, advice and procedure of a problem as the end of a finding.
func jobSuffix(p words.JobProblem) string {
	suffix := " (job " + strings.Join(p.Jobs, ", ") + ")"
	if p.Advice != "" {
		suffix += ": " + p.Advice
	}
	if p.Procedure != "" {
		suffix += "; follow " + p.Procedure
	}
	return suffix
}

func jobLevel(names []string) string {
	for _, name := range names {
		if !jobs.OnlyWarns(name) {
			return LevelProblem
		}
	}
	return LevelWarning
}

// checkRestorePause warns of the pause after a restore. Other pauses are problems of the job "pause".
func (n *Node) checkRestorePause(ctx context.Context) (out findings) {
	_ = n.Cluster.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // The node's status reports an unreadable state.
		outdated, _ := v.Outdated()
		system, _ := v.System()
		paused, err := v.Paused()
		if paused && outdated == "" && system.GetRestored().GetPaused() {
			out = warning("job", "jobs are paused after a restore: unless this is a drill, run `pontoon cluster resume`")
		}
		return err
	})
	return out
}

// maxLostImages is how many lost images a finding names.
const maxLostImages = 5

// diagnoseProtection reports lost images, and the losses that the registry would not survive. Those are notes, because a
// protection that is configured and fails is a problem of its job.
func diagnoseProtection(s *adminv1.GetStatusResponse) (out findings) {
	for _, notice := range s.GetNotices() {
		if slices.Contains(notice.GetOrigin().GetIds(), jobs.UnreadableCopy) { // A warning would change the exit code after a drill.
			out = append(out, note("protection", "%s", notice.GetText())...)
		}
	}
	p := s.GetProtection()
	for _, loss := range p.GetLosses() {
		if loss.GetSurvivable() || loss.GetKind() == "node" { // the quorum check covers the loss of a node
			continue
		}
		text := strings.TrimSuffix(loss.GetDetail()+": "+loss.GetAdvice(), ": ")
		kind := strings.ReplaceAll(loss.GetKind(), "_", " ")
		out = append(out, note("protection", "not protected against the loss of the %s: %s", kind, text)...)
	}
	if n := p.GetLostImageCount(); n > 0 {
		names := p.GetLostImages()[:min(len(p.GetLostImages()), maxLostImages)]
		level := LevelWarning
		if s.GetStore().GetDamagedLayers() > 0 { // the scrub check has the warning
			level = levelNote
		}
		out = append(out, newFinding(level, "protection",
			"images are lost (%d), including %s: push them again or delete them; see `pontoon status`",
			n, strings.Join(names, ", "))...)
	}
	return out
}
