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
	// expireStep is how many tags one command removes: with their images they hold up other writes for some milliseconds.
	expireStep = 10
	// restEvery is after how many rows or tags a judgement lets its caller rest.
	restEvery = 64
)

// Schedule is all of retention but its rules, and cheap to read. It is valid as long as its View.
type Schedule struct {
	v     *View
	State *metav1.RetentionState
}

// Schedule is the view's.
func (v *View) Schedule() (Schedule, error) {
	s := Schedule{v, v.retentionState()}
	return s, v.err
}

// Retention judges tags at one index. It is valid as long as its View.
type Retention struct {
	Schedule
	Policy *metav1.RetentionPolicy
	// once says that Policy is one rule that somebody gave for one run.
	once bool
}

// Retention reads the view's rules, which may be large: ask once for many repositories.
func (v *View) Retention() (Retention, error) {
	r := Retention{Schedule: Schedule{v, v.retentionState()}, Policy: v.retentionPolicy()}
	return r, v.err
}

// With judges as if the caller had set these rules, or refuses them.
func (r Retention) With(given *metav1.RetentionPolicy, rights policy.Rights) (_ Retention, err error) {
	r.Policy, err = retention.Replace(r.Policy, given, rights)
	return r, refused(rights, err)
}

// Once judges by this rule alone, and only the tags that it names. Nil changes nothing. A malformed rule is KIND_INVALID.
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

// Doubt is the refusal that a scheduled run would get, or nil.
func (s Schedule) Doubt() error { return doubt(s.v.system, s.State, s.Era()) }

// Era is what a plan that is made now tells BeginRun.
func (s Schedule) Era() *metav1.Era {
	return eraOf(s.v.system.GetIncarnation(), s.v.ClusterTime(), s.v.WallTime())
}

// Waiting says for people what of the schedule waits for somebody's approval, and names the projects that may accepts. Empty:
// nothing does.
func (r Retention) Waiting(may func(project string) bool) string {
	if err := r.Doubt(); err != nil && r.Policy.GetSchedule() != "" {
		return err.Error()
	}
	projects := slices.DeleteFunc(slices.Clone(r.State.GetWaiting()), func(project string) bool { return !may(project) })
	if len(projects) == 0 {
		return ""
	}
	pattern := projects[0] + "/**"
	if projects[0] == ProjectOf("") { // no narrower pattern has the names without a slash
		pattern = policy.Everything
	}
	text := fmt.Sprintf("retention would delete more than %d %% of the tags of %s, and is paused there until you run `pontoon retention run '%s'`",
		retention.ApproveAbove(r.Policy), strings.Join(projects, ", "), pattern)
	if len(projects) > 1 {
		text += ", and likewise for the others"
	}
	return text
}

// Runs lists the runs that have a row, newest first.
func (r Retention) Runs() ([]*metav1.Run, error) {
	out, _, err := list(&r.v.rows, oneRow(nil, rangeRun), nil, runsKept, func(rest, value []byte) (*metav1.Run, bool) {
		row := &metav1.Run{}
		return row, r.v.decode(rest, value, row)
	})
	slices.Reverse(out)
	return out, err
}

// Verdict is a tag, and what retention does with it. Image is its Digest.
type Verdict struct {
	retention.Tag
	// WallTime is that of Pushed.
	WallTime int64
}

// Judgement is the verdicts about one repository. It may be kept.
type Judgement struct {
	// Frozen is the refusal of a freeze there, if the rules would remove a tag.
	Frozen     error
	Repository string
	// Rules name it. Without any there are no verdicts.
	Rules []*metav1.RetentionRule
	// Verdicts are in the order of their tags. Fallback tags have none: they live and go with their subject. Those of
	// replaced images come last (NamesReplacedImage).
	Verdicts []*Verdict
	// Tags counts those too that Once leaves out.
	Tags            int
	index, revision uint64
}

// JudgeSome judges the next repositories above after that match a pattern, some thousand tags or one large repository. next is
// where to go on, empty at the end.
func (r Retention) JudgeSome(pattern, after string, rest func() error) (out []Judgement, next string, err error) {
	begin, _, _ := strings.Cut(pattern, "*")
	all, work := oneRow(nil, rangeRepository), 0
	r.v.scan(append(all, begin...), afterName(all, after), func(k, _ []byte) bool {
		var j Judgement
		name, _ := cutName(k[1:])
		if policy.Covers([]string{pattern}, name) {
			j, err = r.Judge(name, rest)
			out = append(out, j)
		}
		if work += 1 + j.Tags; work >= maxWalk/2 {
			next = name
		}
		return err == nil && next == ""
	})
	return out, next, cmp.Or(r.v.err, err)
}

// Judge judges all tags of a repository. rest is called now and then, and ends the work with its error. What cannot be read is
// an error, and never a reason to remove.
func (r Retention) Judge(repository string, rest func() error) (Judgement, error) {
	j := Judgement{Repository: repository, Rules: retention.For(r.Policy, repository), index: r.v.Index(), revision: r.State.GetRevision()}
	if len(j.Rules) == 0 || r.v.repository(repository).GetDeleting() {
		return j, r.v.err
	}
	s := &survey{r: &r.v.rows, repository: repository, rest: rest}
	j.Verdicts = s.verdicts(r.v.skippedSince)
	if j.Tags = len(j.Verdicts); r.once {
		j.Verdicts = slices.DeleteFunc(j.Verdicts, func(v *Verdict) bool { return s.goOn() && !retention.Names(j.Rules[0], v.Name) })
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
	retention.Judge(j.Rules, tags, r.v.ClusterTime(), func() { s.goOn() })
	pinned, frozen := s.pinned(), r.v.Frozen(repository)
	for i := 0; i < len(tags) && s.goOn(); i++ {
		if tags[i].Remove {
			j.Frozen = frozen
		}
		r.spare(repository, tags[i], pinned[Digest(tags[i].Image)] || len(pinned) > maxWalk, frozen)
	}
	j.Verdicts = append(j.Verdicts, r.judgeReplaced(s, j.Rules)...)
	if err := cmp.Or(r.v.err, s.err, rest()); err != nil {
		return Judgement{}, err
	}
	return j, nil
}

// survey reads what a judgement needs of one repository, with rests. After an error of either kind it reads no more.
type survey struct {
	r          *rows
	repository string
	rest       func() error
	steps      int
	// err is that of rest.
	err error
}

// goOn counts a small step.
func (s *survey) goOn() bool {
	if s.steps++; s.steps%restEvery == 0 && s.err == nil {
		s.err = s.rest()
	}
	return s.err == nil && s.r.err == nil
}

// each walks the repository's rows of a range; key is what follows its name.
func (s *survey) each(in byte, fn func(key, value []byte)) {
	prefix := nameKey(nil, in, s.repository)
	s.r.scan(prefix, nil, func(k, value []byte) bool {
		fn(k[len(prefix):], value)
		return s.goOn()
	})
}

// skippedSince is by how much restores of the cluster have moved its clock on since a log index. Each has moved the index too.
func (v *View) skippedSince(index uint64) int64 {
	return min(v.system.GetSkipped(), int64((v.Index()-index)/restoreIndexes)*restoreTime)
}

// verdicts are the tags, as never pulled and not judged yet. None has aged by what the clock skipped.
func (s *survey) verdicts(skippedSince func(index uint64) int64) (out []*Verdict) {
	var pushes []localPush
	row, cached := &metav1.Tag{}, fetched(s.r.repository(s.repository))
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

func (s *survey) addPulls(tags []*retention.Tag, lost *metav1.Stamp) {
	table := s.pullTable(tags, lost)
	wallTimes := map[uint64]int64{lost.GetIndex(): lost.GetWallTime()}
	for _, row := range table.pulls {
		wallTimes[row.GetLastIndex()] = row.GetLastWallTime()
	}
	for i := 0; i < len(tags) && s.goOn(); i++ {
		if time, index := lastPull(table, Digest(tags[i].Image), lost); index > 0 {
			tags[i].Pulled, tags[i].PulledWall = time, wallTimes[index]
		}
	}
}

// pinned are the manifests that a pin may keep: those with one, and the indexes above. With more than maxWalk they are not all.
func (s *survey) pinned() map[Digest]bool {
	all := map[Digest]bool{}
	var next []Digest
	s.each(rangePin, func(key, _ []byte) {
		d, _ := cutDigest(key)
		next = append(next, d)
	})
	for ; len(next) > 0 && len(all) <= maxWalk && s.goOn(); next = next[1:] {
		if d := next[0]; !all[d] {
			all[d], next = true, append(next, s.r.parents(s.repository, d, maxWalk+1)...)
		}
	}
	return all
}

// spare overrules the rules. A restored tag stays for a day and for the next scheduled run, also where they delete at once.
func (r Retention) spare(repository string, t *retention.Tag, pinned bool, frozen error) {
	if !t.Remove {
		return
	}
	unscheduled := r.Policy.GetSchedule() != "" && r.State.GetScheduled().GetIndex() < t.Revision
	switch protection := undeletable(r.v.rules, repository, t.Name); {
	case protection != "":
		t.Verdict = retention.Verdict{Rule: protection, Reason: "protected from deletion"}
	case frozen != nil:
		t.Verdict = retention.Verdict{Reason: frozen.Error()}
	case t.Restored && !r.once && (unscheduled || r.v.ClusterTime()-t.Pushed < units.Day):
		t.Verdict = retention.Verdict{Reason: "restored lately"}
	case t.Adopted && !r.once && r.v.ClusterTime()-t.Pushed < AdoptedStay:
		t.Verdict = retention.Verdict{Reason: "adopted within " + units.Duration(AdoptedStay)}
	case pinned:
		if err := (pins{&r.v.rows, repository, r.v.now()}).keep(false, Digest(t.Image)); err != nil {
			t.Verdict = retention.Verdict{Reason: err.Error()}
		}
	}
}

// Commands are the steps of a run that remove what the verdicts say.
func (j Judgement) Commands(run uint64) (out []*metav1.ExpireTags) {
	var tags []*metav1.TagValue
	for _, v := range j.Verdicts {
		if v.Remove {
			tags = append(tags, &metav1.TagValue{Tag: v.Name, Digest: []byte(v.Image), Revision: v.Revision, Rule: v.Rule, Unpulled: v.Unpulled})
		}
	}
	for some := range slices.Chunk(tags, expireStep) {
		out = append(out, &metav1.ExpireTags{Run: run, Repository: j.Repository, Judged: j.index, Revision: j.revision, Tags: some})
	}
	return out
}
