package console

import (
	"cmp"
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/meta/policy"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// partTimeout limits the calls for the sections of the cluster page, which people open when something hangs.
const partTimeout = 5 * time.Second

func (c *Console) routeCluster() { c.get(clusterPath, c.cluster) }

type clusterPage struct {
	*adminv1.GetStatusResponse
	// Issues are the messages of `pontoon status` that need attention.
	Issues []sentence
	// Tone and HealthKey, a translation key, summarize the cluster's health.
	Tone      tone
	HealthKey string

	Elections words.ElectionSummary
	// Backups is sorted newest first.
	Backups  []*adminv1.Snapshot
	Mirrors  []*adminv1.Mirror
	Webhooks []*adminv1.Webhook

	MirrorSources, WebhookSources map[string]source
	Charts                        *charts
	// ShowMirrorsAndWebhooks is true if the visitor may list mirrors and webhooks.
	ShowMirrorsAndWebhooks bool

	BackupProblem, MirrorProblem, WebhookProblem *problem
}

func (c *Console) cluster(v *visit) error {
	status, err := invoke(v, c.api.Status.GetStatus, &adminv1.GetStatusRequest{})
	if err != nil {
		return err
	}
	page := &clusterPage{GetStatusResponse: status, Elections: words.SummarizeElections(status.GetCluster().GetElections(), time.Now())}
	if !page.QuorumLost() { // without a quorum, the other calls would block and then fail
		c.clusterParts(v, page)
	}
	page.summarize(words.Status(status, time.Now(), markTime))
	return v.render("cluster", page)
}

// clusterParts fetches all sections concurrently. Each goroutine writes its own fields.
func (c *Console) clusterParts(v *visit, page *clusterPage) {
	ctx, cancel := context.WithTimeout(v.r.Context(), partTimeout)
	defer cancel()
	limited := *v
	limited.r = v.r.WithContext(ctx)
	v = &limited

	var parts sync.WaitGroup
	defer parts.Wait()
	v.goPart(&parts, func() { page.Charts = c.charts(v, "") })
	v.goPart(&parts, func() {
		all, err := c.listBackups(v)
		page.Backups, page.BackupProblem = all, v.problem(err)
	})
	// Check the permission first, because a denied call is recorded in the audit log.
	allowed, err := invoke(v, c.api.Access.ListVerbs, &adminv1.ListVerbsRequest{})
	page.ShowMirrorsAndWebhooks = err != nil || slices.Contains(allowed.GetVerbs(), string(policy.Administer))
	if err != nil || !page.ShowMirrorsAndWebhooks {
		page.MirrorProblem, page.WebhookProblem = v.problem(err), v.problem(err)
		return
	}
	v.goPart(&parts, func() {
		res, err := invoke(v, c.api.Mirror.ListMirrors, &adminv1.ListMirrorsRequest{})
		page.Mirrors, page.MirrorProblem = res.GetMirrors(), v.problem(err)
		page.MirrorSources = sourcesByName(v, mirrorKind, page.Mirrors)
	})
	hooks, err := invoke(v, c.api.Webhook.ListWebhooks, &adminv1.ListWebhooksRequest{})
	page.Webhooks, page.WebhookProblem = hooks.GetWebhooks(), v.problem(err)
	page.WebhookSources = sourcesByName(v, webhookKind, page.Webhooks)
}

func (p *clusterPage) summarize(lines words.Lines) {
	serious := p.hasUnhealthyPart()
	var advice []sentence
	for _, s := range sentencesOf(lines) {
		switch s.Name {
		case "problem", "missing", "lost":
			s.Tone = bad
			serious, p.Issues = true, append(p.Issues, s)
		case "fix":
			s.Tone = info
			p.Issues = append(p.Issues, s)
		case "expires", "advice":
			s.Tone = info
			advice = append(advice, s)
		}
	}
	p.Issues = append(p.Issues, advice...)
	switch cluster := p.GetCluster(); {
	case p.QuorumLost():
		p.Tone, p.HealthKey = bad, "cluster.verdict.lost"
	case cluster.GetLeader() == "":
		p.Tone, p.HealthKey = bad, "cluster.verdict.leaderless"
	case !p.GetNode().GetReady():
		p.Tone, p.HealthKey = bad, "cluster.verdict.unready"
	case cluster.GetVoters() > 1 && cluster.GetFailureTolerance() == 0:
		p.Tone, p.HealthKey = warn, "cluster.verdict.brink"
	case serious:
		p.Tone, p.HealthKey = warn, "cluster.verdict.troubled"
	case slices.ContainsFunc(p.GetProtection().GetLosses(), func(l *adminv1.Loss) bool { return !l.GetSurvivable() }):
		p.Tone, p.HealthKey = warn, "cluster.verdict.unprotected"
	case len(p.Issues) > 0 || p.BackupsOff():
		p.Tone, p.HealthKey = info, "cluster.verdict.advised"
	default:
		p.Tone, p.HealthKey = good, "cluster.verdict.well"
	}
}

// hasUnhealthyPart reports whether a section below the status messages needs attention or failed to load.
func (p *clusterPage) hasUnhealthyPart() bool {
	return cmp.Or(p.BackupProblem, p.MirrorProblem, p.WebhookProblem) != nil ||
		slices.ContainsFunc(p.GetMembers(), func(m *adminv1.Member) bool { return m.GetDisk().GetLow() })
}

// QuorumLost reports whether the cluster has no quorum.
func (p *clusterPage) QuorumLost() bool { return p.GetCluster().GetFailureTolerance() < 0 }

// Leader returns the name of the leader, or "" if there is none.
func (p *clusterPage) Leader() string {
	for _, m := range p.GetMembers() {
		if m.GetLeader() {
			return cmp.Or(m.GetName(), m.GetId())
		}
	}
	return p.GetCluster().GetLeader()
}

// ReachableCount returns the number of members that this node can reach.
func (p *clusterPage) ReachableCount() (n int) {
	for _, m := range p.GetMembers() {
		if m.GetReachable() {
			n++
		}
	}
	return n
}

// LastBackup returns the time of the newest state in a complete backup, or nil if there is none.
func (p *clusterPage) LastBackup() *timestamppb.Timestamp {
	for _, s := range p.Backups {
		if s.GetState() == metav1.BackupState_BACKUP_STATE_COMPLETE {
			return s.GetTime()
		}
	}
	return nil
}

// BackupsOff reports whether scheduled backups are disabled.
func (p *clusterPage) BackupsOff() bool {
	_, on := p.GetNode().GetDue()["backup"]
	return !on
}

// FailingJobs returns the jobs that have a problem.
func (p *clusterPage) FailingJobs() []*adminv1.JobHealth {
	return slices.DeleteFunc(slices.Clone(p.GetJobs()), func(job *adminv1.JobHealth) bool { return len(job.GetProblems()) == 0 })
}

// lossRow is a row of the protection table.
type lossRow struct {
	*adminv1.Loss
	// Sentences are the detail and the advice.
	Sentences []sentence
}

// Losses returns the rows of the protection table.
func (p *clusterPage) Losses() (rows []lossRow) {
	for _, loss := range p.GetProtection().GetLosses() {
		lines := words.Lines{{Text: loss.GetDetail()}}
		if loss.GetAdvice() != "" {
			lines = append(lines, words.Line{Text: loss.GetAdvice()})
		}
		rows = append(rows, lossRow{loss, sentencesOf(lines)})
	}
	return rows
}

// regionRow is a row of the table of regional stores. StateKey is a translation key.
type regionRow struct {
	*adminv1.RegionStore
	Tone     tone
	StateKey string
}

// RegionRows returns the rows of the table of regional stores.
func (p *clusterPage) RegionRows() (rows []regionRow) {
	for _, store := range p.GetRegions().GetStores() {
		row := regionRow{store, warn, "cluster.regions.state." + strings.ToLower(strings.ReplaceAll(words.RegionState(store), " ", "_"))}
		if store.GetProblem() != "" {
			row.Tone = bad
		} else if store.GetState() == "filled" {
			row.Tone = good
		}
		rows = append(rows, row)
	}
	return rows
}

// StateTone returns the tone for the state of a mirror or webhook.
func (*clusterPage) StateTone(state string) tone {
	switch state {
	case "active":
		return good
	case "failing", "stopped":
		return bad
	}
	return warn
}

// nodeRow is a row of the member table. Only Role uses the wording of `pontoon status`; the other labels are translated.
type nodeRow struct {
	*adminv1.Member
	Role string
	// ResponseTime is the member's response time, and SinceContact is the time since its last contact with a leader.
	ResponseTime, SinceContact time.Duration
}

// Nodes returns the members sorted by name.
func (p *clusterPage) Nodes() (rows []nodeRow) {
	members := slices.Clone(p.GetMembers())
	slices.SortStableFunc(members, func(a, b *adminv1.Member) int { return cmp.Compare(a.GetName(), b.GetName()) })
	for _, m := range members {
		rows = append(rows, nodeRow{
			m,
			words.Role(m),
			m.GetContact().AsDuration().Round(10 * time.Microsecond),
			m.GetLastContact().AsDuration().Round(time.Millisecond),
		})
	}
	return rows
}

// sentence is a line of CLI output, split so that times can be shown in the browser's time zone and commands as code.
type sentence struct {
	// Name is the end of the translation key of the line's label.
	Name  string
	Tone  tone
	Parts []sentencePart
}

// sentencePart is text, optionally followed by a command or by a time in Unix nanoseconds.
type sentencePart struct {
	Text, Code string
	At         int64
}

// sentenceMark matches the output of markTime, and commands in backticks. Untrusted text that matches is harmless,
// because it is only shown as a time or as code.
var sentenceMark = regexp.MustCompile("\x00([0-9]+)\x00|`([^`\x00]+)`")

func markTime(t *timestamppb.Timestamp) string {
	if at, known := toTime(t); known {
		return "\x00" + strconv.FormatInt(at.UnixNano(), 10) + "\x00"
	}
	return "-"
}

func sentencesOf(lines words.Lines) (out []sentence) {
	for _, line := range lines {
		s, marks := sentence{Name: line.Name}, sentenceMark.FindAllStringSubmatch(line.Text, -1)
		for i, text := range sentenceMark.Split(line.Text, -1) {
			part := sentencePart{Text: text}
			if i < len(marks) {
				part.Code = marks[i][2]
				part.At, _ = strconv.ParseInt(marks[i][1], 10, 64) // 0 for a command
			}
			s.Parts = append(s.Parts, part)
		}
		out = append(out, s)
	}
	return out
}
