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

	rangeProjectRetention      byte = 0xe0 // name project -> RetentionPolicy
	rangeProjectRetentionState byte = 0xe1 // name project -> RetentionState
	rangeProjectRun            byte = 0xe2 // u64 inverted index -> Run: a run within one project
)

// retentionFeature declares the commands, key ranges and events of tag retention.
var retentionFeature = feature{
	commands: []commandSpec{
		command(version6, adminOfAny, withTxn(runs.setRetention)),
		command(version6, adminOfRepositories, withTxn(runs.beginRun)),
		command(version6, adminOfRepository, withTxn(runs.expireTags), ignoresFreeze),
		command(version6, adminOfAny, withTxn(runs.endRun)),
	},
	ranges: []keyRange{
		{rangeRetention, "retention", restoreKeep},
		{rangeRetentionState, "retention state", restoreRewrite}, // records that pull counts were lost
		{rangeRun, "run", restoreKeep},
		{rangeProjectRetention, "project retention", restoreKeep},
		{rangeProjectRetentionState, "project retention state", restoreKeep},
		{rangeProjectRun, "project run", restoreKeep},
	},
	actions: actionNames{
		metav1.Action_ACTION_SET_RETENTION:  "retention.set",
		metav1.Action_ACTION_RUN_RETENTION:  "retention.run",
		metav1.Action_ACTION_UNDO_RETENTION: "retention.undo",
	},
}

const (
	// runsKept limits the rows of runs that no project stores. An older run can still be undone, because tag history records its ID.
	runsKept = 1000
	// MaxWaiting limits the projects that EndRun lists as waiting for approval.
	MaxWaiting = 100
	// maxClockJump is how far wall time may drift from cluster time between two runs.
	maxClockJump = units.Hour
)

// runs implements the commands of retention. A View evaluates the rules (retention_plan.go), and the command only checks
// that nothing has changed since (META-14).
type runs struct{ tx *txn }

func (r *rows) retentionState() *metav1.RetentionState { return r.retentionStateOf("") }

func (r *rows) retentionPolicy() *metav1.RetentionPolicy { return r.retentionPolicyOf("") }

func eraOf(incarnation uint64, clock, wall int64) *metav1.Era {
	return &metav1.Era{Incarnation: incarnation, ClockOffset: wall - clock}
}

// trustedEra returns the era in which a schedule last ran or was approved.
func trustedEra(s *metav1.RetentionState) *metav1.Era {
	return eraOf(s.GetIncarnation(), s.GetTrusted().GetClusterTime(), s.GetTrusted().GetWallTime())
}

func (t runs) era() *metav1.Era { return eraOf(t.tx.system.GetIncarnation(), t.tx.clock, t.tx.wall) }

// describeDisruption describes the restore, recovery or clock jump between two eras, or returns "" if there was none.
func describeDisruption(then, now *metav1.Era) string {
	if then.GetIncarnation() != now.GetIncarnation() {
		return "the cluster was restored or recovered"
	}
	if jump := now.GetClockOffset() - then.GetClockOffset(); max(jump, -jump) > maxClockJump {
		return "the clock jumped, or the cluster was stopped, for " + units.Duration(max(jump, -jump))
	}
	return ""
}

// checkSchedulable rejects scheduled runs after a disruption, when ages, pull times and pins may not be what users
// expect.
func checkSchedulable(system *metav1.System, s *metav1.RetentionState, now *metav1.Era) error {
	if system.GetRecovered().GetPaused() {
		return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_RETENTION,
			"the cluster was recovered: scheduled retention is paused until you run `pontoon cluster resume`, "+
				"and then `pontoon retention run`")
	}
	if paused(system) {
		return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_RETENTION,
			"the cluster was restored: scheduled retention is paused until you run `pontoon cluster resume`")
	}
	reason := describeDisruption(trustedEra(s), now)
	if s.GetTrusted() == nil || reason == "" {
		return nil
	}
	return Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_RETENTION,
		"%s: retention is paused until an admin of ** runs `pontoon retention run`", reason)
}

func checkRulesRevision(current, seen uint64) error {
	if current == seen {
		return nil
	}
	return conflict(metav1.Noun_NOUN_RETENTION,
		"the retention rules have changed to revision %d since revision %d: try again", current, seen)
}

// setRetention stores a new revision of the retention policy. The result's count is 1, or 0 if nothing changed.
func (t runs) setRetention(c *metav1.SetRetention) (*metav1.Result, error) {
	if t.tx.system.GetVersion() >= version10 {
		return t.setPolicies(c)
	}
	s, current := t.tx.retentionState(), t.tx.retentionPolicy()
	next, err := retention.Replace(current, c.GetPolicy(), t.tx.rights)
	if err := cmp.Or(checkRulesRevision(s.GetRevision(), c.GetRevision()), fromPolicyError(t.tx.rights, err)); err != nil {
		return nil, err
	}
	if proto.Equal(current, next) {
		return countResult(0, false), nil
	}
	t.reviseState(s, s.GetRevision()+1, next.GetSchedule())
	t.tx.put(prefixKey(nil, rangeRetention), next)
	t.tx.put(prefixKey(nil, rangeRetentionState), s)
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_SET_RETENTION, Subject: fmt.Sprint(s.GetRevision())})
	return countResult(1, false), nil
}

func (t runs) beginRun(c *metav1.BeginRun) (*metav1.Result, error) {
	s, scope := t.tx.retentionState(), c.GetRepositories()
	if err := policy.CheckPattern(scope); err != nil {
		return nil, fromPolicyError(t.tx.rights, err)
	}
	if from := t.tx.system.GetRestored(); from != nil && c.GetPlanned() < from.GetIndex()+restoreIndexes {
		return nil, Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_RETENTION,
			"the plan was made before the cluster was restored: create a new plan")
	}
	if reason := describeDisruption(c.GetEra(), t.era()); reason != "" && c.GetEra() != nil {
		return nil, Refuse(metav1.Kind_KIND_PRECONDITION, metav1.Noun_NOUN_RETENTION,
			"the plan was made before %s: create a new plan", reason)
	}
	project := t.projectOfRun(scope)
	if err := t.tx.checkProjectSchedulable(t.tx.system, project, t.era()); err != nil && c.GetScheduled() {
		return nil, err
	}
	if other, _ := t.tx.retentionRun(t.tx.index); other != nil {
		return nil, conflict(metav1.Noun_NOUN_RETENTION, "another run began at the same instant: try again")
	}
	if scope == policy.Everything && !c.GetOnce() {
		s.Trusted, s.Incarnation = t.tx.stamp(), t.tx.system.GetIncarnation()
	}
	if !c.GetScheduled() && !c.GetOnce() {
		s.Waiting = slices.DeleteFunc(s.Waiting, func(project string) bool { return policy.Covers([]string{scope}, project+"/**") })
		if scope == policy.Everything {
			t.approveProjects()
		}
	}
	once := c.GetOnce() && t.tx.system.GetVersion() >= version10
	run := &metav1.Run{Begun: t.tx.stamp(), Scheduled: c.GetScheduled(), Repositories: scope, Once: once}
	if project != "" {
		t.beginProjectRun(project, run)
	} else {
		s.Runs++
		if s.GetRuns() > runsKept {
			t.tx.del(t.tx.first(prefixKey(nil, rangeRun), prefixKey(nil, rangeRun+1)))
			s.Runs--
		}
		t.tx.put(indexKey(nil, rangeRun, t.tx.index), run)
	}
	t.tx.put(prefixKey(nil, rangeRetentionState), s)
	t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_RUN_RETENTION, Subject: scope})
	return nil, nil
}

// run returns a run and its key if the actor administers its repositories, and otherwise KIND_UNKNOWN.
func (t runs) run(id uint64) (row *metav1.Run, key []byte, err error) {
	row, key = t.tx.retentionRun(id)
	if row == nil || !t.tx.rights.Allows(policy.Administer, row.GetRepositories()) {
		return nil, nil, unknown(metav1.Noun_NOUN_RETENTION, "run %d: not found in your projects", id)
	}
	return row, key, nil
}

func (t runs) endRun(c *metav1.EndRun) (*metav1.Result, error) {
	row, key, err := t.run(c.GetRun())
	if err != nil {
		return nil, err
	}
	if project := t.projectOfRun(row.GetRepositories()); row.GetScheduled() && row.GetEnded() == nil {
		s := t.tx.retentionStateOf(project)
		s.Scheduled, s.Waiting = t.tx.stamp(), c.GetWaiting()[:min(len(c.GetWaiting()), MaxWaiting)]
		t.tx.put(retentionStateKey(project), s)
	}
	row.Ended = cmp.Or(row.GetEnded(), t.tx.stamp())
	if c.GetUndone() {
		row.Undone = t.tx.stamp()
		t.tx.event(&metav1.Event{Action: metav1.Action_ACTION_UNDO_RETENTION, Subject: fmt.Sprint(c.GetRun())})
	}
	t.tx.put(key, row)
	return nil, nil
}

// expireTags deletes the tags that a run selected. The result counts them and lists those that it skipped.
func (t runs) expireTags(c *metav1.ExpireTags) (*metav1.Result, error) {
	repository, s := c.GetRepository(), t.tx.retentionState()
	row, key, err := t.run(c.GetRun())
	err = cmp.Or(err, checkLength("tags", len(c.GetTags())),
		t.tx.checkProjectRevisions(s, c.GetRevision(), policy.CommonProject(repository)))
	if err != nil {
		return nil, err
	}
	if row.GetEnded() != nil || !policy.Covers([]string{row.GetRepositories()}, repository) {
		return nil, conflict(metav1.Noun_NOUN_RETENTION, "run %d: has ended, or does not apply to %s", c.GetRun(), clip(repository))
	}
	if err := t.tx.checkProjectSchedulable(t.tx.system, t.projectOfRun(row.GetRepositories()), t.era()); err != nil && row.GetScheduled() {
		return nil, err
	}
	result := countResult(0, false)
	count := result.GetCount()
	for _, v := range c.GetTags() {
		if t.expireReplaced(c, v, row.GetOnce()) {
			count.Rows++
			continue
		}
		t.tx.cause = &metav1.Cause{Ending: metav1.Ending_ENDING_RETENTION, Run: c.GetRun(), Rule: v.GetRule(), Once: row.GetOnce()}
		if d := Digest(v.GetDigest()); t.unchangedSincePlan(c, v, s) && t.tx.dropTag(repository, v.GetTag(), d) == nil {
			t.tx.startGrace(repository, d)
			t.tx.scheduleDeletion(repository, d)
			count.Rows++
		} else {
			count.Spared = append(count.Spared, v.GetTag())
		}
	}
	row.Removed += count.GetRows()
	t.tx.put(key, row)
	return result, nil
}

// unchangedSincePlan reports whether nothing has happened to a tag that could change the decision to delete it. Pins are
// checked by dropTag.
func (t runs) unchangedSincePlan(c *metav1.ExpireTags, v *metav1.TagValue, s *metav1.RetentionState) bool {
	repository := c.GetRepository()
	row := t.tx.tag(repository, v.GetTag())
	if row == nil || row.GetRevision() != v.GetRevision() || !bytes.Equal(row.GetDigest(), v.GetDigest()) ||
		t.tx.checkWritable(repository) != nil || t.tx.freeze(repository, t.tx.now()) != nil ||
		deletionProtection(t.tx.rules, repository, v.GetTag()) != "" {
		return false
	}
	if !v.GetUnpulled() {
		return true
	}
	pulled := lastPull(repositoryRows{&t.tx.rows, repository}, Digest(v.GetDigest()), s.GetPullsLost())
	return pulled.index <= c.GetJudged()
}

// deletionProtection returns the name of a protection that forbids deleting a tag, even if it exempts some subjects, or
// "" if there is none.
func deletionProtection(rules *policy.Rules, repository, tag string) string {
	for _, p := range rules.Protections(repository, tag) {
		if len(p.GetDelete()) > 0 {
			return p.GetName()
		}
	}
	return ""
}
