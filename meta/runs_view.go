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
	// restEvery is after how many tags a judgement lets its caller rest.
	restEvery = 128
)

// Retention judges tags at one index. It is valid as long as its View.
type Retention struct {
	v      *View
	Policy *metav1.RetentionPolicy
	State  *metav1.RetentionState
}

// Retention reads the view's rules, which may be large: ask once for many repositories.
func (v *View) Retention() (Retention, error) {
	r := Retention{v, v.retentionPolicy(), v.retentionState()}
	return r, v.err
}

// With judges as if the caller had set these rules, or refuses them.
func (r Retention) With(given *metav1.RetentionPolicy, rights policy.Rights) (_ Retention, err error) {
	r.Policy, err = retention.Replace(r.Policy, given, rights)
	return r, refused(rights, err)
}

// Doubt is the refusal that a scheduled run would get, or nil.
func (r Retention) Doubt() error {
	return doubt(r.State, r.v.system, r.v.ClusterTime(), r.v.WallTime())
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
	return fmt.Sprintf("retention would remove more than %d %% of the tags of %s, and waits there for pontoon retention apply",
		retention.ApproveAbove(r.Policy), strings.Join(projects, ", "))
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
	Repository string
	// Rules name it. Without any there are no verdicts.
	Rules []*metav1.RetentionRule
	// Verdicts are in the order of their tags. Fallback tags have none: they live and go with their subject.
	Verdicts        []*Verdict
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
		if work += 1 + len(j.Verdicts); work >= maxWalk/2 {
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
	var tags []*retention.Tag
	pulls := slices.ContainsFunc(j.Rules, retention.AsksPulls)
	for after, more := "", len(j.Rules) > 0 && !r.v.repository(repository).GetDeleting(); more; {
		page, next, err := r.v.Tags(repository, after, restEvery)
		if err := cmp.Or(err, rest()); err != nil {
			return Judgement{}, err
		}
		for _, row := range page {
			if after = row.Name; SubjectOfTag(row.Name) == "" {
				v := r.facts(repository, row, pulls)
				j.Verdicts, tags = append(j.Verdicts, v), append(tags, &v.Tag)
			}
		}
		more = next
	}
	retention.Judge(j.Rules, tags, r.v.ClusterTime())
	pinned := r.v.any(nameKey(nil, rangePin, repository))
	for some := range slices.Chunk(tags, restEvery) {
		for _, t := range some {
			r.spare(repository, t, pinned)
		}
		if err := cmp.Or(r.v.err, rest()); err != nil {
			return Judgement{}, err
		}
	}
	return j, r.v.err
}

func (r Retention) facts(repository string, row TagItem, pulls bool) *Verdict {
	v := &Verdict{WallTime: row.GetPushed().GetWallTime(), Tag: retention.Tag{
		Name: row.Name, Image: string(row.GetDigest()), Revision: row.GetRevision(), Restored: row.GetRestored(),
		Pushed: row.GetPushed().GetClusterTime(), Pulled: retention.Never,
	}}
	if !pulls {
		return v
	}
	if last := r.v.lastPull(repository, Digest(v.Image), r.State); last.GetLastIndex() > 0 {
		v.Pulled = last.GetLastTime()
	}
	return v
}

// spare overrules the rules. A restored tag stays for a day and for the next scheduled run, also where they delete at once.
func (r Retention) spare(repository string, t *retention.Tag, pinned bool) {
	if !t.Remove {
		return
	}
	unscheduled := r.Policy.GetSchedule() != "" && r.State.GetScheduled().GetIndex() < t.Revision
	switch protection := undeletable(r.v.rules, repository, t.Name); {
	case protection != "":
		t.Verdict = retention.Verdict{Rule: protection, Reason: "protected from deletion"}
	case t.Restored && (unscheduled || r.v.ClusterTime()-t.Pushed < units.Day):
		t.Verdict = retention.Verdict{Reason: "restored lately"}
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
