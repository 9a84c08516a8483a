package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/pontoon-registry/pontoon/cluster/internal/notice"
	"github.com/pontoon-registry/pontoon/cluster/schedule"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/field"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// Advice reports a lag of at least lagThreshold, and lists up to maxAdvice mirrors individually.
	lagThreshold, maxAdvice = 30 * time.Second, 10

	stateActive, stateFailing, statePaused, stateStopped = "active", "failing", "paused", "stopped"
)

// Check validates a rule's schedule, which the state machine cannot do. It returns a KIND_INVALID error.
func (m *Mirrors) Check(rule *metav1.MirrorRule) error {
	if rule.GetSchedule() == "" {
		return nil
	}
	if _, err := schedule.Parse(rule.GetSchedule()); err != nil {
		return mirrorError(metav1.Kind_KIND_INVALID, "%w", field.Errorf("schedule", "%w", err))
	}
	return nil
}

func timeOf(wall int64) *timestamppb.Timestamp {
	if wall == 0 {
		return nil
	}
	return timestamppb.New(time.Unix(0, wall))
}

func describeRun(run *metav1.MirrorRun) *adminv1.MirrorRun {
	if run == nil {
		return nil
	}
	return &adminv1.MirrorRun{
		Reason: strings.ToLower(strings.TrimPrefix(run.GetReason().String(), "RUN_REASON_")), Answers: run.GetAnswers(),
		Begun: timeOf(run.GetBegun()), Ended: timeOf(run.GetEnded()), Repository: run.GetRepository(), Count: run.GetCount(),
	}
}

// Describe returns a mirror's status. It counts the backlog in the event log, so the result is accurate even while the
// leader is busy.
func (m *Mirrors) Describe(v *meta.View, row *metav1.Mirror) (*adminv1.Mirror, error) {
	return m.describe(v, row, true)
}

// describe returns a mirror's status. Unless countAll is set, it stops counting at the first pending event.
func (m *Mirrors) describe(v *meta.View, row *metav1.Mirror, countAll bool) (out *adminv1.Mirror, err error) {
	p := row.GetProgress()
	out = &adminv1.Mirror{
		Name:         row.GetName(),
		Rule:         row.GetRule(),
		Maker:        row.GetMaker().GetSubject(),
		Created:      timeOf(row.GetCreated().GetWallTime()),
		State:        stateActive,
		Changed:      timeOf(p.GetChanged()),
		NextRun:      timeOf(nextRun(row)),
		Running:      describeRun(p.GetRunning()),
		LastRun:      describeRun(p.GetLast()),
		Count:        p.GetCount(),
		Failed:       row.GetSetbacks(),
		MoreFailed:   p.GetOwed() != 0,
		RuleRevision: meta.MirrorRuleRevision(row),
		Updated:      timeOf(row.GetUpdated().GetWallTime()),
	}
	switch haltErr := m.halted(v, row); {
	case meta.KindOf(haltErr) == metav1.Kind_KIND_PRECONDITION:
		out.State, out.Reason = statePaused, haltErr.Error()
		clusterPaused, err := v.Paused()
		if err != nil {
			return nil, err
		}
		out.PausedByUser = row.GetPaused() && !clusterPaused
	case haltErr != nil:
		out.State, out.Reason = stateStopped, haltErr.Error()
	case p.GetFailing() != 0:
		out.State, out.Reason = stateFailing, p.GetFailure()
	case stoppedMatching(v, row):
		out.State, out.Reason = stateFailing, noMatches
	case keptInHarbor(v, row):
		out.Reason = "its last run did not overwrite tags that differ in Harbor: see `pontoon replication verify " + row.GetName() +
			"`. To replace one, delete it in Harbor, and run the rule"
	}
	now := time.Now().UnixNano()
	since := cmp.Or(p.GetFailing(), now)
	if reason := p.GetRunning().GetReason(); reason == metav1.RunReason_RUN_REASON_FIRST || reason == metav1.RunReason_RUN_REASON_TRIMMED {
		since, out.MoreBehind = min(since, p.GetRunning().GetBegun()), reason == metav1.RunReason_RUN_REASON_TRIMMED
	}
	if row.GetRule().GetEvents() {
		var f eventFeed
		if f.cursor, err = v.Mirrors().Cursor(row.GetName()); err != nil {
			return nil, err
		}
		err = f.each(v, &m.events, row, func(e meta.EventItem, _ *metav1.MirrorTask) bool {
			since, out.EventsBehind = min(since, e.GetWallTime()), out.GetEventsBehind()+1
			return countAll
		})
		if _, last, _ := v.Followers().Trimmed(); f.trimmed {
			since = min(since, last)
		}
		out.MoreBehind = out.GetMoreBehind() || f.more || f.trimmed
	}
	out.Lag = durationpb.New(time.Duration(now - since))
	return out, err
}

// Advice returns a message for each mirror that needs the operator's attention. Beyond ten, it summarizes the rest.
func (m *Mirrors) Advice(v *meta.View) ([]string, error) {
	notices, err := m.Notices(v)
	return notice.Texts(notices), err
}

// Notices returns the messages of Advice with their origins.
func (m *Mirrors) Notices(v *meta.View) (out []*adminv1.Notice, err error) {
	return m.advice(v, func(*adminv1.Mirror) bool { return true })
}

// problems returns the advice for the mirrors that fail. A mirror that is paused, or only behind, is no problem.
func (m *Mirrors) problems(ctx context.Context) error {
	return m.view(ctx, meta.Read{Local: true}, func(v *meta.View) error {
		notices, err := m.advice(v, func(d *adminv1.Mirror) bool {
			return d.GetState() != statePaused && (d.GetState() != stateActive || d.GetFailed() > 0)
		})
		return errors.Join(err, notice.Problems(notices...))
	})
}

func (m *Mirrors) advice(v *meta.View, include func(*adminv1.Mirror) bool) (out []*adminv1.Notice, err error) {
	rows, err := v.Mirrors().All()
	for _, row := range rows {
		d, err := m.describe(v, row, false)
		if err != nil {
			return nil, err
		}
		var parts []string
		if lag := d.GetLag().AsDuration(); lag >= lagThreshold {
			parts = append(parts, fmt.Sprintf("is %v behind", lag.Round(time.Second)))
		}
		if d.GetRunning().GetReason() == "trimmed" {
			parts = append(parts, "is comparing all tags, because events were trimmed before it read them")
		}
		if d.GetFailed() > 0 {
			parts = append(parts, fmt.Sprintf("has failed tags (%d): see `pontoon replication show %s`", d.GetFailed(), d.GetName()))
		}
		if d.GetState() != stateActive || d.GetReason() != "" {
			parts = append(parts, "is "+d.GetState()+": "+d.GetReason())
		}
		if len(parts) > 0 && include(d) {
			text := "replication rule " + d.GetName() + " " + strings.Join(parts, "; it ")
			out = append(out, notice.New(text, "mirrors", "replication/"+d.GetName()))
		}
	}
	if more := len(out) - maxAdvice; more > 0 {
		text := fmt.Sprintf("more replication rules need attention (%d): see `pontoon replication list`", more)
		out = append(out[:maxAdvice], notice.Plain(text))
	}
	return out, err
}

// Figures holds the statistics that are exported as metrics.
type Figures = struct {
	// Lag is the longest lag among the mirrors that are not halted. Failed counts their setbacks. Halted counts the
	// halted mirrors, except those that a user has paused. All three are zero except on the leader.
	Lag            time.Duration
	Failed, Halted int
	// Copied counts the tags that this node has copied or deleted as the leader, Failures its failed tasks and outages,
	// and Bytes the layer bytes.
	Copied, Failures, Bytes uint64
}

// Figures returns the current statistics, from the local state.
func (m *Mirrors) Figures() Figures {
	f := Figures{Copied: m.copied.Load(), Failures: m.failures.Load(), Bytes: m.bytes.Load()}
	if !m.leading.Load() {
		return f
	}
	_ = m.view(context.Background(), meta.Read{Local: true}, func(v *meta.View) error { // health checks report errors
		rows, err := v.Mirrors().All()
		for _, row := range rows {
			switch d, _ := m.describe(v, row, false); {
			case row.GetPaused():
			case d.GetState() == statePaused || d.GetState() == stateStopped:
				f.Halted++
			default:
				f.Lag, f.Failed = max(f.Lag, d.GetLag().AsDuration()), f.Failed+int(d.GetFailed())
			}
		}
		return err
	})
	return f
}
