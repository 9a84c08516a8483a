package admin

import (
	"cmp"
	"regexp"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	auditv1 "github.com/pontoon-registry/pontoon/proto/pontoon/audit/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// auditScope limits audit records to the repositories that the caller may review. It is valid only as long as its View.
type auditScope struct {
	callerView
	reviewed reviewScope
	// cached is the access policy that was in force for the log indexes in [from, until).
	cached      *metav1.Policy
	from, until uint64
}

// limit returns the records that the caller may see, without the names of other repositories. subject is the search's filter.
func (s *auditScope) limit(records []*auditv1.Record, subject string) (out []*auditv1.Record, err error) {
	for _, r := range records {
		visible, err := s.includes(r)
		if err != nil {
			return nil, err
		}
		// A match by subject would confirm a guess of the hidden name.
		if visible && (!s.hideSource(r) || subject == "") {
			r.Reason = tokenLimit.ReplaceAllString(r.GetReason(), "the limit of this token does not allow it")
			out = append(out, r)
		}
	}
	return out, nil
}

// includes reports whether a record is about the caller's repositories.
func (s *auditScope) includes(r *auditv1.Record) (bool, error) {
	action, repositories := r.GetAction(), r.GetRepository()
	noun, _, _ := strings.Cut(action, ".")
	subject, _, _ := strings.Cut(r.GetSubject(), " ")
	project, _, nested := strings.Cut(repositories, "/")
	if owner, _, ok := policy.ProjectRobot(subject); ok && repositories == "" && (noun == "secret" || noun == "account") {
		project, nested, repositories = owner, true, policy.ProjectPattern(owner)
	}
	switch {
	case nested && r.GetTimestamp().AsTime().UnixNano() < s.Access().ProjectStart(project): // an earlier use of the name
		return false, nil
	case repositories != "" && r.GetOutcome() == "accepted" && (noun == "freeze" || noun == "retention" || noun == "quota"):
		return s.reviewed.overlaps([]string{repositories}), nil // includes wider patterns, such as a scheduled run
	case repositories != "":
		return s.rights.Allows(policy.Review, repositories), nil
	case r.GetRevision() == 0:
		return false, nil
	case action == "retention.undo":
		return s.includesRun(subject)
	case action == "policy.apply":
		return s.includesRevision(r.GetRevision())
	case noun == "robot", noun == "secret", noun == "account":
		return s.includesRobot(subject, r.GetRevision())
	}
	return false, nil
}

// includesRun reports whether a retention run applied to the caller's repositories.
func (s *auditScope) includesRun(id string) (bool, error) {
	index, _ := strconv.ParseUint(id, 10, 64) // no run has the ID 0
	schedule, err := s.Schedule()
	if err != nil {
		return false, err
	}
	run, err := schedule.Run(index)
	return run != nil && s.reviewed.overlaps([]string{run.GetRepositories()}), err
}

// includesRevision reports whether the access policy that was applied at a log index changed anything that the caller may see.
func (s *auditScope) includesRevision(index uint64) (bool, error) {
	after, err := s.policyAt(index)
	if err != nil || after.GetApplied().GetIndex() != index {
		return false, err
	}
	before, err := s.revision(after.GetRevision() - 1)
	return before != nil && len(s.reviewed.diff(before, after)) > 0, err
}

// includesRobot reports whether a subject was one of the caller's robots at a log index. The current policy does not decide,
// because the robot may have been removed, and another project may have taken its name.
func (s *auditScope) includesRobot(subject string, index uint64) (bool, error) {
	name, isRobot := strings.CutPrefix(subject, policy.KindRobot)
	if !isRobot {
		return false, nil
	}
	for _, at := range []uint64{index, index - 1} { // a removed robot is only in the previous revision
		p, err := s.policyAt(at)
		if robot, found := findByName(p.GetRobots(), name); found || err != nil {
			earlier := slices.ContainsFunc(robot.GetOwner(), func(pattern string) bool { return s.reviewed.isEarlierUse(p, pattern) })
			return len(robot.GetOwner()) > 0 && !earlier && s.rights.Allows(policy.Review, robot.GetOwner()...), err
		}
	}
	return false, nil
}

// policyAt returns the access policy that was in force at a log index, or nil if that revision is no longer stored.
func (s *auditScope) policyAt(index uint64) (_ *metav1.Policy, err error) {
	newest := s.rules().Policy()
	if index >= newest.GetApplied().GetIndex() {
		return newest, nil
	}
	if s.from <= index && index < s.until {
		return s.cached, nil
	}
	s.until = newest.GetApplied().GetIndex()
	next := sort.Search(int(newest.GetRevision()), func(revision int) bool {
		p, failed := s.revision(uint64(revision))
		later := p.GetApplied().GetIndex() > index
		err = cmp.Or(err, failed)
		if later {
			s.until = p.GetApplied().GetIndex()
		}
		return later
	})
	p, failed := s.revision(uint64(next - 1))
	s.cached, s.from = p, p.GetApplied().GetIndex()
	return p, cmp.Or(err, failed)
}

// revision returns a revision of the access policy, or nil if it is no longer stored.
func (s *auditScope) revision(n uint64) (*metav1.Policy, error) {
	p, err := s.Access().Policy(n)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil, nil
	}
	return p, err
}

// tokenLimit matches the part of a denial that lists the repositories of the denied token. It matches text because audit records,
// including those of earlier releases, store only the text and cannot be rewritten.
var tokenLimit = regexp.MustCompile(`this token is limited to .*`)

// hideSource removes the source of a mount or a promotion, or the other name of a rename, if the caller may not list it. It reports
// whether it did.
func (s *auditScope) hideSource(r *auditv1.Record) bool {
	hidden := func(prefix string) bool {
		rest, found := strings.CutPrefix(r.GetSubject(), prefix)
		source, _, _ := strings.Cut(rest, " ")
		return found && source != "" && !s.rights.Allows(policy.List, source)
	}
	switch noun, _, _ := strings.Cut(r.GetAction(), "."); {
	case (r.GetAction() == "blob.mount" || r.GetAction() == "repository.rename") && hidden(""):
		r.Subject = ""
	case noun == "rename" && hidden(""): // includes denied calls, whose reason and rule may be about the new name
		r.Subject, r.Reason, r.Rule = "", "", ""
	case noun != "tag" && noun != "manifest" && noun != "repository":
		return false
	case hidden("promoted from "):
		r.Subject = "promoted"
	case hidden("Promote from: "): // a denied promotion: its reason and rule may be about the source
		r.Subject, r.Reason, r.Rule = "Promote", "", ""
	default:
		return false
	}
	return true
}
