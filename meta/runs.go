package meta

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	rangeRetention      byte = 0x4c // (single row) -> RetentionPolicy
	rangeRetentionState byte = 0x4d // (single row) -> RetentionState
	rangeRun            byte = 0x4e // u64 index -> Run
)

// retentionFeature declares the commands, key ranges and events of tag retention.
var retentionFeature = feature{
	commands: []commandSpec{
		command(versionOfHistory, adminOfAny, withTxn(runs.setRetention)),
		command(versionOfHistory, adminOfRepositories, withTxn(runs.beginRun)),
		command(versionOfHistory, adminOfRepository, withTxn(runs.expireTags), ignoresFreeze),
		command(versionOfHistory, adminOfAny, withTxn(runs.endRun)),
	},
	ranges: []keyRange{
		{rangeRetention, "retention", restoreKeep},
		{rangeRetentionState, "retention state", restoreRewrite}, // records that pull counts were lost
		{rangeRun, "run", restoreKeep},
	},
	actions: actionNames{
		metav1.Action_ACTION_SET_RETENTION:  "retention.set",
		metav1.Action_ACTION_RUN_RETENTION:  "retention.run",
		metav1.Action_ACTION_UNDO_RETENTION: "retention.undo",
	},
}

const (
	// runsKept bounds the rows of runs. An older one can be undone all the same: history names it.
	runsKept = 1000
	// MaxWaiting bounds the projects that EndRun names.
	MaxWaiting = 100
	// maxJump is by how much wall time may leave cluster time between two runs.
	maxJump = units.Hour
)

// runs are the rules of retention. What is to go is judged in a View (runs_view.go); a command only finds out that nothing
// has changed since (META-14).
type runs struct{ *txn }

func (r *rows) retentionState() *metav1.RetentionState {
	row := &metav1.RetentionState{}
	r.read(oneRow(nil, rangeRetentionState), row)
	return row
}

func (r *rows) retentionPolicy() *metav1.RetentionPolicy {
	row := &metav1.RetentionPolicy{}
	r.read(oneRow(nil, rangeRetention), row)
	return row
}

func eraOf(incarnation uint64, clock, wall int64) *metav1.Era {
	return &metav1.Era{Incarnation: incarnation, ClockOffset: wall - clock}
}

func (t runs) era() *metav1.Era { return eraOf(t.system.GetIncarnation(), t.clock, t.wall) }

// upheaval says for people what lies between two eras; empty if they are one.
func upheaval(then, now *metav1.Era) string {
	if then.GetIncarnation() != now.GetIncarnation() {
		return "the cluster was restored or recovered"
	}
	if jump := now.GetClockOffset() - then.GetClockOffset(); max(jump, -jump) > maxJump {
		return "the clock jumped, or the cluster was stopped, for " + units.Duration(max(jump, -jump))
	}
	return ""
}

// doubt refuses scheduled runs where ages, pulls and pins may not be what people believe.
func doubt(system *metav1.System, s *metav1.RetentionState, now *metav1.Era) error {
	if paused(system) {
		return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_RETENTION, "the cluster was restored: scheduled retention is paused until you run `pontoon cluster resume`")
	}
	why := upheaval(eraOf(s.GetIncarnation(), s.GetTrusted().GetClusterTime(), s.GetTrusted().GetWallTime()), now)
	if s.GetTrusted() == nil || why == "" {
		return nil
	}
	return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_RETENTION, "%s: retention is paused until an admin of ** runs `pontoon retention run`", why)
}

func staleRules(now, seen uint64) error {
	if now == seen {
		return nil
	}
	return conflict(metav1.Noun_NOUN_RETENTION, "the retention rules have changed to revision %d since revision %d: try again", now, seen)
}

// setRetention counts the revisions that it made.
func (t runs) setRetention(c *metav1.SetRetention) (*metav1.Result, error) {
	s, now := t.retentionState(), t.retentionPolicy()
	next, err := retention.Replace(now, c.GetPolicy(), t.rights)
	if err := cmp.Or(staleRules(s.GetRevision(), c.GetRevision()), refused(t.rights, err)); err != nil {
		return nil, err
	}
	if proto.Equal(now, next) {
		return counted(0, false), nil
	}
	if s.Revision, s.Set = s.GetRevision()+1, t.stamp(); s.GetTrusted() == nil {
		s.Trusted, s.Incarnation = t.stamp(), t.system.GetIncarnation()
	}
	if next.GetSchedule() != now.GetSchedule() {
		s.Schedule, s.Scheduled, s.Waiting = next.GetSchedule(), t.stamp(), nil
	}
	t.put(oneRow(nil, rangeRetention), next)
	t.put(oneRow(nil, rangeRetentionState), s)
	patterns := []string{""}
	if t.system.GetVersion() >= versionOfSafeguards {
		patterns = changedPatterns(now, next)
	}
	for _, pattern := range patterns {
		t.event(&metav1.Event{Action: metav1.Action_ACTION_SET_RETENTION, Repository: pattern, Subject: fmt.Sprint(s.GetRevision())})
	}
	return counted(1, false), nil
}

func (t runs) beginRun(c *metav1.BeginRun) (*metav1.Result, error) {
	s, scope := t.retentionState(), c.GetRepositories()
	if err := policy.CheckPattern(scope); err != nil {
		return nil, refused(t.rights, err)
	}
	if from := t.system.GetRestored(); from != nil && c.GetPlanned() < from.GetIndex()+restoreIndexes {
		return nil, Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_RETENTION, "the plan was made before the cluster was restored: create a new plan")
	}
	if why := upheaval(c.GetEra(), t.era()); why != "" && c.GetEra() != nil {
		return nil, Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_RETENTION, "the plan was made before %s: create a new plan", why)
	}
	if err := doubt(t.system, s, t.era()); err != nil && c.GetScheduled() {
		return nil, err
	}
	if t.has(indexKey(nil, rangeRun, t.index)) {
		return nil, conflict(metav1.Noun_NOUN_RETENTION, "another run began at the same instant: try again")
	}
	if scope == policy.Everything && !c.GetOnce() {
		s.Trusted, s.Incarnation = t.stamp(), t.system.GetIncarnation()
	}
	if !c.GetScheduled() && !c.GetOnce() {
		s.Waiting = slices.DeleteFunc(s.Waiting, func(project string) bool { return policy.Covers([]string{scope}, project+"/**") })
	}
	if s.Runs++; s.GetRuns() > runsKept {
		t.del(t.first(oneRow(nil, rangeRun), oneRow(nil, rangeRun+1)))
		s.Runs--
	}
	t.put(oneRow(nil, rangeRetentionState), s)
	t.put(indexKey(nil, rangeRun, t.index), &metav1.Run{Begun: t.stamp(), Scheduled: c.GetScheduled(), Repositories: scope})
	t.event(&metav1.Event{Action: metav1.Action_ACTION_RUN_RETENTION, Subject: scope})
	return nil, nil
}

// run looks up one whose repositories the actor administers.
func (t runs) run(id uint64) (*metav1.Run, error) {
	row := &metav1.Run{}
	if !t.read(indexKey(nil, rangeRun, id), row) || !t.rights.Allows(policy.Administer, row.GetRepositories()) {
		return nil, unknown(metav1.Noun_NOUN_RETENTION, "run %d: not found in your projects", id)
	}
	return row, nil
}

func (t runs) endRun(c *metav1.EndRun) (*metav1.Result, error) {
	row, err := t.run(c.GetRun())
	if err != nil {
		return nil, err
	}
	if s := t.retentionState(); row.GetScheduled() && row.GetEnded() == nil {
		s.Scheduled, s.Waiting = t.stamp(), c.GetWaiting()[:min(len(c.GetWaiting()), MaxWaiting)]
		t.put(oneRow(nil, rangeRetentionState), s)
	}
	if row.Ended = cmp.Or(row.GetEnded(), t.stamp()); c.GetUndone() {
		row.Undone = t.stamp()
		t.event(&metav1.Event{Action: metav1.Action_ACTION_UNDO_RETENTION, Subject: fmt.Sprint(c.GetRun())})
	}
	t.put(indexKey(nil, rangeRun, c.GetRun()), row)
	return nil, nil
}

// expireTags counts the tags that it removed.
func (t runs) expireTags(c *metav1.ExpireTags) (*metav1.Result, error) {
	repository, s := c.GetRepository(), t.retentionState()
	row, err := t.run(c.GetRun())
	if err := cmp.Or(err, bounded("tags", len(c.GetTags())), staleRules(s.GetRevision(), c.GetRevision())); err != nil {
		return nil, err
	}
	if row.GetEnded() != nil || !policy.Covers([]string{row.GetRepositories()}, repository) {
		return nil, conflict(metav1.Noun_NOUN_RETENTION, "run %d: has ended, or does not apply to %s", c.GetRun(), clip(repository))
	}
	if err := doubt(t.system, s, t.era()); err != nil && row.GetScheduled() {
		return nil, err
	}
	result := counted(0, false)
	count := result.GetCount()
	for _, v := range c.GetTags() {
		if t.expireReplaced(c, v) {
			count.Rows++
			continue
		}
		t.cause = &metav1.Cause{Ending: metav1.Ending_ENDING_RETENTION, Run: c.GetRun(), Rule: v.GetRule()}
		if d := Digest(v.GetDigest()); t.asJudged(c, v, s) && t.dropTag(repository, v.GetTag(), d) == nil {
			t.letGo(repository, d)
			t.doom(repository, d)
			count.Rows++
		} else {
			count.Spared = append(count.Spared, v.GetTag())
		}
	}
	row.Removed += count.GetRows()
	t.put(indexKey(nil, rangeRun, c.GetRun()), row)
	return result, nil
}

// asJudged says whether nothing has happened to a tag that could change its verdict. dropTag asks the pins.
func (t runs) asJudged(c *metav1.ExpireTags, v *metav1.TagValue, s *metav1.RetentionState) bool {
	repository := c.GetRepository()
	row := t.tag(repository, v.GetTag())
	if row == nil || row.GetRevision() != v.GetRevision() || !bytes.Equal(row.GetDigest(), v.GetDigest()) ||
		t.pushable(repository) != nil || t.freeze(repository, t.now()) != nil || undeletable(t.rules, repository, v.GetTag()) != "" {
		return false
	}
	if !v.GetUnpulled() {
		return true
	}
	_, pulled := lastPull(lookups{&t.rows, repository}, Digest(v.GetDigest()), s.GetPullsLost())
	return pulled <= c.GetJudged()
}

// undeletable names a protection against deleting a tag, whoever it excepts.
func undeletable(rules *policy.Rules, repository, tag string) string {
	for _, p := range rules.Protections(repository, tag) {
		if len(p.GetDelete()) > 0 {
			return p.GetName()
		}
	}
	return ""
}
