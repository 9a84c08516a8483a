package meta

import (
	"cmp"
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

// Verdict is a tag with the decision of retention about it. Image holds the tag's Digest.
type Verdict struct {
	retention.Tag
	// WallTime is the wall time of Pushed.
	WallTime int64
}

// Judgement is the retention plan for one repository. It may outlive the View.
type Judgement struct {
	// Frozen is the error of the repository's freeze, if the rules would otherwise delete a tag or image.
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
	// selfScheduled are the rules that run on their project's own schedule.
	selfScheduled []*metav1.RetentionRule
}

// KeepSelfScheduled keeps the tags that only rules with their project's own schedule would delete. A run on the registry's
// schedule calls it.
func (j Judgement) KeepSelfScheduled() {
	for _, v := range j.Verdicts {
		v.Remove = v.Remove && !slices.ContainsFunc(j.selfScheduled, func(r *metav1.RetentionRule) bool { return r.GetName() == v.Rule })
	}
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
		work += 1 + j.Tags
		if work >= maxWalk/2 {
			next = name
		}
		return err == nil && next == ""
	})
	return out, next, cmp.Or(r.v.err, err)
}

// Judge evaluates all tags of a repository. It calls pause periodically and stops if pause returns an error. A row that
// cannot be read is an error, never a reason to delete.
func (r Retention) Judge(repository string, pause func() error) (Judgement, error) {
	rules, shared := r.rulesFor(cmp.Or(r.newName, repository))
	j := Judgement{Repository: repository, Rules: rules, index: r.v.Index(), revision: r.State.GetRevision()}
	if len(j.Rules) == 0 || r.v.repository(repository).GetDeleting() {
		return j, r.v.err
	}
	r.Schedule = r.ScheduleFor(policy.CommonProject(cmp.Or(r.newName, repository)))
	if r.project != "" && strings.Contains(repository, "/") {
		j.selfScheduled = rules[shared:]
	}
	s := &throttledScan{r: &r.v.rows, repository: repository, pause: pause}
	j.Verdicts = s.readTags(r.v.skippedSince)
	j.Tags = len(j.Verdicts)
	if r.once {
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
	minAge := r.v.Proxies().ages(&Proxied{Proxy: r.v.proxyOf(repository), Repository: repository})
	for i := 0; i < len(tags) && s.step(); i++ {
		if tags[i].Remove && minAge.standsIn(Digest(tags[i].Image)) {
			tags[i].Verdict = retention.Verdict{Reason: "served until a newer image reaches the cache's minimum age"}
		}
		if tags[i].Remove {
			j.Frozen = frozen
		}
		r.applyOverrides(repository, tags[i], pinned[Digest(tags[i].Image)] || len(pinned) > maxWalk, frozen)
	}
	r.keepNeededImages(s, j.Rules, tags)
	for _, v := range r.evaluateReplaced(s, j.Rules) {
		if frozen != nil && (v.Remove || v.Delay > 0) {
			j.Frozen, v.Verdict = frozen, retention.Verdict{Reason: frozen.Error()}
		}
		j.Verdicts = append(j.Verdicts, v)
	}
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
	s.steps++
	if s.steps%pauseEvery == 0 && s.err == nil {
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
	for i := 0; i < len(tags) && s.step(); i++ {
		t, d := tags[i], Digest(tags[i].Image)
		t.Pulled, t.PulledWall = lastPull(table, d, lost).times()
		if len(table.children(d)) > 0 {
			t.OwnPull, t.OwnPullWall = lastPull(ownPulls{table}, d, lost).times()
			t.SharedPull = t.OwnPull != t.Pulled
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
	unscheduled := r.State.GetSchedule() != "" && r.State.GetScheduled().GetIndex() < t.Revision
	var pin error
	if pinned {
		pin = pins{&r.v.rows, repository, r.v.now()}.checkImage(false, Digest(t.Image))
	}
	age := r.v.ClusterTime() - t.Pushed
	switch protection := deletionProtection(r.v.rules, cmp.Or(r.newName, repository), t.Name); {
	case protection != "":
		t.Verdict = retention.Verdict{Rule: protection, Reason: "protected from deletion"}
	case frozen != nil:
		t.Verdict = retention.Verdict{Reason: frozen.Error()}
	case pin != nil:
		t.Verdict = retention.Verdict{Reason: pin.Error()}
	case t.Restored && !r.once && (unscheduled || age < units.Day):
		t.Verdict = retention.Verdict{Reason: "restored lately", Delay: max(units.Day-age, 1)}
	case t.Adopted && !r.once && age < AdoptedStay:
		t.Verdict = retention.Verdict{Reason: "adopted within " + units.Duration(AdoptedStay), Delay: AdoptedStay - age}
	}
}

// Commands returns the commands with which a run deletes the selected tags.
func (j Judgement) Commands(run uint64) (out []*metav1.ExpireTags) {
	var tags []*metav1.TagValue
	for _, v := range j.Verdicts {
		if v.Remove {
			tags = append(tags, &metav1.TagValue{
				Tag:      v.Name,
				Digest:   []byte(v.Image),
				Revision: v.Revision,
				Rule:     v.Rule,
				Unpulled: v.Unpulled,
			})
		}
	}
	for batch := range slices.Chunk(tags, expireStep) {
		out = append(out, &metav1.ExpireTags{Run: run, Repository: j.Repository, Judged: j.index, Revision: j.revision, Tags: batch})
	}
	return out
}
