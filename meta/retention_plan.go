package meta

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/retention"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// expireStep is the number of tags that one command deletes. With their images, they delay other writes for some
	// milliseconds.
	expireStep = 10
	// pauseEvery is the number of rows or tags after which a throttledScan lets its caller pause.
	pauseEvery = 64
)

// Schedule is the state of retention without its rules, and is cheap to read. It is valid until its View is closed.
type Schedule struct {
	v     *View
	State *metav1.RetentionState
}

// Schedule returns the retention schedule of the view.
func (v *View) Schedule() (Schedule, error) {
	s := Schedule{v, v.retentionState()}
	return s, v.err
}

// Retention evaluates retention rules at one index. It is valid until its View is closed.
type Retention struct {
	Schedule
	Policy *metav1.RetentionPolicy
	// once means that Policy is a single rule that a user supplied for one run.
	once bool
}

// Retention reads the retention rules of the view. They may be large, so call it once for many repositories.
func (v *View) Retention() (Retention, error) {
	r := Retention{Schedule: Schedule{v, v.retentionState()}, Policy: v.retentionPolicy()}
	return r, v.err
}

// With returns a Retention that evaluates as if the caller had set the given rules, or the error that would reject them.
func (r Retention) With(given *metav1.RetentionPolicy, rights policy.Rights) (_ Retention, err error) {
	r.Policy, err = retention.Replace(r.Policy, given, rights)
	return r, fromPolicyError(rights, err)
}

// Once returns a Retention that evaluates only the given rule, and only for the tags that it matches. A nil rule changes
// nothing. A malformed rule is KIND_INVALID.
func (r Retention) Once(rule *metav1.RetentionRule) (Retention, error) {
	if rule == nil {
		return r, nil
	}
	if err := retention.Check(rule); err != nil {
		return r, invalid(metav1.Noun_NOUN_RETENTION, "%v", err)
	}
	r.Policy, r.once = &metav1.RetentionPolicy{Rules: []*metav1.RetentionRule{rule}}, true
	return r, nil
}

// Doubt returns the error that would reject a scheduled run after a restore, a recovery or a clock jump, or nil.
func (s Schedule) Doubt() error { return checkSchedulable(s.v.system, s.State, s.Era()) }

// Era returns the value for BeginRun.era of a plan made now. BeginRun uses it to detect a recovery or clock jump since
// the plan.
func (s Schedule) Era() *metav1.Era {
	return eraOf(s.v.system.GetIncarnation(), s.v.ClusterTime(), s.v.WallTime())
}

// Waiting returns a message about scheduled retention that waits for approval, or "" if there is none. It names only
// projects for which visible returns true.
func (r Retention) Waiting(visible func(project string) bool) string {
	if err := r.Doubt(); err != nil && r.Policy.GetSchedule() != "" {
		return err.Error()
	}
	projects := slices.DeleteFunc(slices.Clone(r.State.GetWaiting()), func(project string) bool { return !visible(project) })
	if len(projects) == 0 {
		return ""
	}
	pattern := projects[0] + "/**"
	if projects[0] == ProjectOf("") { // no narrower pattern matches names without a slash
		pattern = policy.Everything
	}
	text := fmt.Sprintf("retention would delete more than %d %% of the tags of %s, and is paused there until you run `pontoon retention run '%s'`",
		retention.ApproveAbove(r.Policy), strings.Join(projects, ", "), pattern)
	if len(projects) > 1 {
		text += ", and likewise for the others"
	}
	return text
}

// Runs lists the stored retention runs, newest first.
func (r Retention) Runs() ([]*metav1.Run, error) {
	out, _, err := list(&r.v.rows, prefixKey(nil, rangeRun), nil, runsKept, func(rest, value []byte) (*metav1.Run, bool) {
		row := &metav1.Run{}
		return row, r.v.decode(rest, value, row)
	})
	slices.Reverse(out)
	return out, err
}

// Verdict is a tag with the decision of retention about it. Image holds the tag's Digest.
type Verdict struct {
	retention.Tag
	// WallTime is the wall time of Pushed.
	WallTime int64
}

// Judgement is the retention plan for one repository. It may outlive the View.
type Judgement struct {
	// Frozen is the error of the repository's freeze, if the rules would otherwise delete a tag.
	Frozen     error
	Repository string
	// Rules are the rules that match the repository. If there are none, there are no verdicts.
	Rules []*metav1.RetentionRule
	// Verdicts are sorted by tag, followed by those of replaced images (see NamesReplacedImage). Fallback tags have none,
	// because they are deleted with their subject.
	Verdicts []*Verdict
	// Tags counts the tags, including those that Once omits.
	Tags            int
	index, revision uint64
}

// JudgeSome evaluates the next repositories that match a pattern and sort after the given name: a few thousand tags, or
// one large repository. It passes pause to Judge. Pass next to continue; it is empty at the end.
func (r Retention) JudgeSome(pattern, after string, pause func() error) (out []Judgement, next string, err error) {
	begin, _, _ := strings.Cut(pattern, "*")
	all, work := prefixKey(nil, rangeRepository), 0
	r.v.scan(append(all, begin...), afterName(all, after), func(k, _ []byte) bool {
		var j Judgement
		name, _ := cutName(k[1:])
		if policy.Covers([]string{pattern}, name) {
			j, err = r.Judge(name, pause)
			out = append(out, j)
		}
		if work += 1 + j.Tags; work >= maxWalk/2 {
			next = name
		}
		return err == nil && next == ""
	})
	return out, next, cmp.Or(r.v.err, err)
}

// Judge evaluates all tags of a repository. It calls pause periodically and stops if pause returns an error. A row that
// cannot be read is an error, never a reason to delete.
func (r Retention) Judge(repository string, pause func() error) (Judgement, error) {
	j := Judgement{Repository: repository, Rules: retention.For(r.Policy, repository), index: r.v.Index(), revision: r.State.GetRevision()}
	if len(j.Rules) == 0 || r.v.repository(repository).GetDeleting() {
		return j, r.v.err
	}
	s := &throttledScan{r: &r.v.rows, repository: repository, pause: pause}
	j.Verdicts = s.readTags(r.v.skippedSince)
	if j.Tags = len(j.Verdicts); r.once {
		j.Verdicts = slices.DeleteFunc(j.Verdicts, func(v *Verdict) bool { return s.step() && !retention.Names(j.Rules[0], v.Name) })
	}
	tags := make([]*retention.Tag, len(j.Verdicts))
	for i, v := range j.Verdicts {
		tags[i] = &v.Tag
	}
	if slices.ContainsFunc(j.Rules, retention.AsksPulls) {
		s.addPulls(tags, r.State.GetPullsLost())
	}
	if slices.ContainsFunc(j.Rules, retention.Counts) {
		s.addTypes(tags)
	}
	retention.Judge(j.Rules, tags, r.v.ClusterTime(), func() { s.step() })
	pinned, frozen := s.pinned(), r.v.Frozen(repository)
	for i := 0; i < len(tags) && s.step(); i++ {
		if tags[i].Remove {
			j.Frozen = frozen
		}
		r.applyOverrides(repository, tags[i], pinned[Digest(tags[i].Image)] || len(pinned) > maxWalk, frozen)
	}
	j.Verdicts = append(j.Verdicts, r.evaluateReplaced(s, j.Rules)...)
	if err := cmp.Or(r.v.err, s.err, pause()); err != nil {
		return Judgement{}, err
	}
	return j, nil
}

// throttledScan reads the rows of one repository, and periodically lets its caller pause. It stops after an error from
// the store or from pause.
type throttledScan struct {
	r          *rows
	repository string
	pause      func() error
	steps      int
	// err is the error that pause returned.
	err error
}

// step counts one unit of work, pauses if that is due, and reports whether to continue.
func (s *throttledScan) step() bool {
	if s.steps++; s.steps%pauseEvery == 0 && s.err == nil {
		s.err = s.pause()
	}
	return s.err == nil && s.r.err == nil
}

// each calls fn for the repository's rows in a key range. key is the part after the repository's name.
func (s *throttledScan) each(in byte, fn func(key, value []byte)) {
	prefix := nameKey(nil, in, s.repository)
	s.r.scan(prefix, nil, func(k, value []byte) bool {
		fn(k[len(prefix):], value)
		return s.step()
	})
}

// skippedSince returns how far restores have advanced cluster time since a log index. It derives their number from the
// index, which each restore also advances.
func (v *View) skippedSince(index uint64) int64 {
	return min(v.system.GetSkipped(), int64((v.Index()-index)/restoreIndexes)*restoreTime)
}

// readTags returns an undecided Verdict for each tag, without pull data. Ages exclude the time that restores skipped.
func (s *throttledScan) readTags(skippedSince func(index uint64) int64) (out []*Verdict) {
	var pushes []localPush
	row, cached := &metav1.Tag{}, isCached(s.r.repository(s.repository))
	s.each(rangeTag, func(key, value []byte) {
		name, _ := cutName(key)
		if SubjectOfTag(name) != "" || !s.r.decode(key, value, row) {
			return
		}
		v := &Verdict{WallTime: row.GetPushed().GetWallTime(), Tag: retention.Tag{
			Name: name, Image: string(row.GetDigest()), Revision: row.GetRevision(), Restored: row.GetRestored(),
			Pushed: row.GetPushed().GetClusterTime() + skippedSince(row.GetRevision()), Pulled: retention.Never, Adopted: row.GetAdopted(),
		}}
		setOrigin(&v.Tag, row, cached)
		out = append(out, v)
		if row.GetPushTime() == nil && !row.GetAdopted() && row.GetProvenance().GetSource() == "" {
			pushes = append(pushes, localPush{&v.Tag, cmp.Or(row.GetSince(), row.GetPushed()).GetIndex()})
		}
	})
	followLog(pushes)
	return out
}

func (s *throttledScan) addPulls(tags []*retention.Tag, lost *metav1.Stamp) {
	table := s.pullTable(tags, lost)
	wallTimes := map[uint64]int64{lost.GetIndex(): lost.GetWallTime()}
	for _, row := range table.pulls {
		wallTimes[row.GetLastIndex()] = row.GetLastWallTime()
	}
	for i := 0; i < len(tags) && s.step(); i++ {
		if time, index := lastPull(table, Digest(tags[i].Image), lost); index > 0 {
			tags[i].Pulled, tags[i].PulledWall = time, wallTimes[index]
		}
	}
}

// pinned returns the pinned manifests and the indexes that contain them. A result with more than maxWalk entries is
// incomplete.
func (s *throttledScan) pinned() map[Digest]bool {
	all := map[Digest]bool{}
	var next []Digest
	s.each(rangePin, func(key, _ []byte) {
		d, _ := cutDigest(key)
		next = append(next, d)
	})
	for ; len(next) > 0 && len(all) <= maxWalk && s.step(); next = next[1:] {
		if d := next[0]; !all[d] {
			all[d], next = true, append(next, s.r.parents(s.repository, d, maxWalk+1)...)
		}
	}
	return all
}

// applyOverrides keeps a tag that the rules would delete if it is protected, frozen, pinned, or recently restored or
// imported. A restored tag survives for a day and through the next scheduled run, even if the rules delete immediately.
func (r Retention) applyOverrides(repository string, t *retention.Tag, pinned bool, frozen error) {
	if !t.Remove {
		return
	}
	unscheduled := r.Policy.GetSchedule() != "" && r.State.GetScheduled().GetIndex() < t.Revision
	switch protection := deletionProtection(r.v.rules, repository, t.Name); {
	case protection != "":
		t.Verdict = retention.Verdict{Rule: protection, Reason: "protected from deletion"}
	case frozen != nil:
		t.Verdict = retention.Verdict{Reason: frozen.Error()}
	case t.Restored && !r.once && (unscheduled || r.v.ClusterTime()-t.Pushed < units.Day):
		t.Verdict = retention.Verdict{Reason: "restored lately"}
	case t.Adopted && !r.once && r.v.ClusterTime()-t.Pushed < AdoptedStay:
		t.Verdict = retention.Verdict{Reason: "adopted within " + units.Duration(AdoptedStay)}
	case pinned:
		if err := (pins{&r.v.rows, repository, r.v.now()}).checkImage(false, Digest(t.Image)); err != nil {
			t.Verdict = retention.Verdict{Reason: err.Error()}
		}
	}
}

// Commands returns the commands with which a run deletes the selected tags.
func (j Judgement) Commands(run uint64) (out []*metav1.ExpireTags) {
	var tags []*metav1.TagValue
	for _, v := range j.Verdicts {
		if v.Remove {
			tags = append(tags, &metav1.TagValue{Tag: v.Name, Digest: []byte(v.Image), Revision: v.Revision, Rule: v.Rule, Unpulled: v.Unpulled})
		}
	}
	for batch := range slices.Chunk(tags, expireStep) {
		out = append(out, &metav1.ExpireTags{Run: run, Repository: j.Repository, Judged: j.index, Revision: j.revision, Tags: batch})
	}
	return out
}
