// Package retention evaluates tag retention rules. Its functions depend only on the rules, the tags and a given time.
//
// # Guarantees
//
//   - A tag is deleted only if a rule deletes it and no rule keeps it. Tags that match no rule are kept.
//   - A rule that deletes tags above an age keeps the younger ones. If two rules conflict, the tag is kept, so the order
//     of rules does not matter.
//
// # Non-guarantees
//
//   - The package ignores protections, pins and signatures, and deletes nothing itself. Package meta does that.
package retention

import (
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Never is the pull time of an image that has not been pulled.
const Never = -1

// Tag holds the attributes that rules evaluate, and the result. Times are in nanoseconds. Unless they are described as
// wall time, they use cluster time, the clock of package meta that never goes backward.
type Tag struct {
	Name string
	// Image identifies the image that the tag points to.
	Image string
	// Revision orders tag writes. Pushed is the time of the last write, and Restored is true if that write was a restore.
	Revision uint64
	Pushed   int64
	Restored bool
	// Adopted is true if the tag was imported in place from another registry's store. Revision and Pushed then describe
	// the import, and only Date, the wall time of the last push to either registry, gives the tag's age.
	Adopted bool
	Date    int64
	// Copied is true if an import copied the tag from another registry, in which its image may have been pulled until Pushed.
	Copied bool
	// Pulled is the time of the image's last pull, or Never. It is negative for an imported pull that precedes the cluster.
	Pulled int64
	// Origin is the wall time of the original push, and PulledWall is the wall time of Pulled. They decide the order for the rules
	// that keep N tags. If Origin is 0, Revision, Pushed and Pulled decide it.
	Origin, PulledWall int64
	// SharedPull is true if Pulled is the pull of a platform that other images have too. OwnPull and OwnPullWall then replace Pulled
	// and PulledWall in a second order, so that one pull does not fill the N places of a rule.
	SharedPull           bool
	OwnPull, OwnPullWall int64
	// Alternative is a second possible value of Origin, such as the push time of a promoted tag's source. It is 0 if
	// there is none, and Never if it is unknown. Rules keep the newest tags of both orders, so Alternative can only keep
	// more tags.
	Alternative int64
	// Undated is true if the push time is unknown, in which case Origin is when the tag arrived in this registry.
	// Unverified is true if Alternative was claimed by a pusher without delete permission.
	Undated, Unverified bool
	// Type is the artifact type, or empty for container images and their indexes. Rules that keep N tags count each type
	// separately.
	Type string
	Verdict
}

// Verdict is the result of evaluating the rules for one tag.
type Verdict struct {
	Remove bool
	// Rule is the name of the deciding rule, or empty if no rule decided. Reason is a human-readable explanation.
	Rule, Reason string
	// Unpulled is true if a pull could have kept the tag.
	Unpulled bool
	// Delay is positive if only a grace period keeps the tag. It is the least time until a run deletes it, in nanoseconds.
	Delay int64
}

// lastUsed returns the time of the last pull or push, whichever is later.
func (t *Tag) lastUsed() int64 { return max(t.Pushed, t.Pulled) }

// For returns the rules that apply to a repository.
func For(p *metav1.RetentionPolicy, repository string) (rules []*metav1.RetentionRule) {
	for _, r := range p.GetRules() {
		if policy.Covers(r.GetRepositories(), repository) && !policy.Covers(r.GetExceptRepositories(), repository) {
			rules = append(rules, r)
		}
	}
	return rules
}

// Names reports whether a rule applies to a tag.
func Names(r *metav1.RetentionRule, tag string) bool {
	return policy.MatchesTag(r.GetTags(), tag) && !policy.MatchesTag(r.GetExceptTags(), tag)
}

// AsksPulls reports whether a rule depends on Tag.Pulled.
func AsksPulls(r *metav1.RetentionRule) bool {
	return r.GetKeepPulled() > 0 || r.GetKeepLastPulled() > 0
}

// Counts reports whether a rule keeps a number of tags, and so depends on Tag.Type.
func Counts(r *metav1.RetentionRule) bool { return r.GetKeepNewest() > 0 || r.GetKeepLastPulled() > 0 }

// Judge evaluates a repository's rules and sets the Verdict of each of its tags. It calls step once for each rule and
// tag.
func Judge(rules []*metav1.RetentionRule, tags []*Tag, now int64, step func()) {
	for _, t := range tags {
		t.Verdict = Verdict{Reason: "no rule deletes it"}
	}
	matched := make([]*Tag, 0, len(tags))
	for _, r := range rules {
		matched = matched[:0]
		for _, t := range tags {
			step()
			if Names(r, t.Name) {
				matched = append(matched, t)
			}
		}
		conditions, deleteReason := keepConditions(r, matched, now), "older than "+units.Duration(r.GetDeleteAfter())
		if r.GetDeleteAfter() == 0 {
			deleteReason = "no rule keeps it"
		}
		for _, t := range matched {
			if t.Rule != "" && !t.Remove {
				continue
			}
			t.Unpulled = t.Unpulled || AsksPulls(r)
			if i := slices.IndexFunc(conditions, func(k keepCondition) bool { return k.keeps(t) }); i >= 0 {
				t.Verdict = Verdict{Rule: r.GetName(), Reason: conditions[i].reason}
			} else if r.DeleteAfter != nil && !t.Remove {
				t.Remove, t.Rule, t.Reason = true, r.GetName(), deleteReason
			}
		}
	}
}

// keepCondition is one condition under which a rule keeps a tag.
type keepCondition struct {
	reason string
	keeps  func(*Tag) bool
}

func keepConditions(r *metav1.RetentionRule, matched []*Tag, now int64) (out []keepCondition) {
	within := func(label string, age int64, since func(*Tag) int64) {
		if age > 0 {
			out = append(out, keepCondition{label + units.Duration(age), func(t *Tag) bool { return now-since(t) < age }})
		}
	}
	among := func(label string, n int32, by ranking) {
		if n > 0 {
			out = append(out, keepCondition{fmt.Sprintf("among the %d %s", n, label), topN(matched, int(n), r.GetCountImages(), by)})
		}
	}
	pushed := func(t *Tag) int64 { return t.Pushed }
	if r.GetKeepAlways() {
		out = append(out, keepCondition{"kept always", func(*Tag) bool { return true }})
	}
	if r.GetKeepNewest() > 0 {
		out = append(out, keepCondition{"its push time is unknown", func(t *Tag) bool { return t.Undated }})
	}
	among("newest", r.GetKeepNewest(), byPush)
	if slices.ContainsFunc(matched, func(t *Tag) bool { return t.Adopted }) {
		among("newest by date", r.GetKeepNewest(), byDate)
	}
	ambiguous := slices.ContainsFunc(matched, func(t *Tag) bool { return t.Alternative != 0 })
	if ambiguous {
		among("newest by the times at their source", r.GetKeepNewest(), ranking(byPush).alternative)
	}
	within("pushed within ", r.GetKeepPushed(), pushed)
	within("pulled or pushed within ", r.GetKeepPulled(), (*Tag).lastUsed)
	// Both orders are needed. By pulls alone, a new build would be deleted before its first pull. By use alone, new
	// builds would displace the images that are running.
	among("pulled last", r.GetKeepLastPulled(), ranking(byPull).own)
	among("pulled or pushed last", r.GetKeepLastPulled(), ranking(byUse).own)
	if slices.ContainsFunc(matched, func(t *Tag) bool { return t.Adopted }) {
		among("pulled or pushed last, by date", r.GetKeepLastPulled(), ranking(byUseWithDate).own)
	}
	if slices.ContainsFunc(matched, func(t *Tag) bool { return t.SharedPull }) {
		among("pulled last, counting the pulls of shared platforms", r.GetKeepLastPulled(), byPull)
	}
	if slices.ContainsFunc(matched, func(t *Tag) bool { return t.Copied || t.Restored }) {
		among("pulled last, if it was pulled just before its import or restore", r.GetKeepLastPulled(), ranking(byPossiblePull).own)
	}
	if ambiguous {
		among("pulled or pushed last, by the times at their source", r.GetKeepLastPulled(), ranking(ranking(byUse).own).alternative)
	}
	within("younger than ", r.GetDeleteAfter(), pushed)
	return out
}
