// Package retention judges which tags of a repository go: pure functions of rules, tags and a time.
//
// A tag goes if a rule deletes it and no rule keeps it. A rule that deletes after some age keeps what is younger, so of two
// that contradict each other the more careful one wins, and the order of rules does not matter. What no rule names stays.
//
// It does not know protections, pins or signatures, and it removes nothing: package meta does.
package retention

import (
	"fmt"
	"slices"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// Never is the time of a pull that did not happen.
const Never = -1

// Tag is what rules ask about, and their answer. Times are cluster time.
type Tag struct {
	Name string
	// Image is equal for the tags of one image.
	Image string
	// Revision orders the writes of tags; Pushed is the time of the last one, and Restored says that it was a restore.
	Revision uint64
	Pushed   int64
	Restored bool
	// Adopted says that it came from another registry's store. Revision and Pushed are then those of the adoption, and only
	// Date, the wall time of the last push wherever that was, tells how new it is.
	Adopted bool
	Date    int64
	// Pulled is when the image was pulled last, or Never.
	Pulled int64
	// Origin is the wall time of the original push, and PulledWall is the wall time of Pulled. They decide the order for the rules
	// that keep N tags. If Origin is 0, Revision, Pushed and Pulled decide it.
	Origin, PulledWall int64
	// Alternative is a second candidate for Origin; 0 for none, and Never if it is unknown. It can only keep more tags.
	Alternative int64
	// Undated says that the push time is unknown, so Origin is the time of arrival. Unverified says that Alternative was claimed by a
	// pusher without delete permission.
	Undated, Unverified bool
	// Type is the artifact type, and empty for container images and their indexes. Each type has its own N places.
	Type string
	Verdict
}

// Verdict is the answer about one tag.
type Verdict struct {
	Remove bool
	// Rule decided; empty if none names the tag. Reason is for people.
	Rule, Reason string
	// Unpulled says that a pull could have kept the tag.
	Unpulled bool
}

// used counts what was never pulled as pulled when it came.
func (t *Tag) used() int64 { return max(t.Pushed, t.Pulled) }

// For answers the rules that name a repository.
func For(p *metav1.RetentionPolicy, repository string) (rules []*metav1.RetentionRule) {
	for _, r := range p.GetRules() {
		if policy.Covers(r.GetRepositories(), repository) && !policy.Covers(r.GetExceptRepositories(), repository) {
			rules = append(rules, r)
		}
	}
	return rules
}

// Names says whether a rule is about a tag.
func Names(r *metav1.RetentionRule, tag string) bool {
	return policy.MatchesTag(r.GetTags(), tag) && !policy.MatchesTag(r.GetExceptTags(), tag)
}

// AsksPulls says whether a rule depends on Tag.Pulled.
func AsksPulls(r *metav1.RetentionRule) bool {
	return r.GetKeepPulled() > 0 || r.GetKeepLastPulled() > 0
}

// Counts reports whether a rule keeps a number of tags, and so depends on Tag.Type.
func Counts(r *metav1.RetentionRule) bool { return r.GetKeepNewest() > 0 || r.GetKeepLastPulled() > 0 }

// Judge fills in the verdicts of all tags of one repository, by the rules that name it. It calls step for each rule and tag.
func Judge(rules []*metav1.RetentionRule, tags []*Tag, now int64, step func()) {
	for _, t := range tags {
		t.Verdict = Verdict{Reason: "no rule deletes it"}
	}
	named := make([]*Tag, 0, len(tags))
	for _, r := range rules {
		named = named[:0]
		for _, t := range tags {
			if step(); Names(r, t.Name) {
				named = append(named, t)
			}
		}
		tests, goes := keepers(r, named, now), "older than "+units.Duration(r.GetDeleteAfter())
		if r.GetDeleteAfter() == 0 {
			goes = "no rule keeps it"
		}
		for _, t := range named {
			if t.Rule != "" && !t.Remove {
				continue
			}
			t.Unpulled = t.Unpulled || AsksPulls(r)
			if i := slices.IndexFunc(tests, func(k keeper) bool { return k.keeps(t) }); i >= 0 {
				t.Verdict = Verdict{Rule: r.GetName(), Reason: tests[i].reason}
			} else if r.DeleteAfter != nil && !t.Remove {
				t.Remove, t.Rule, t.Reason = true, r.GetName(), goes
			}
		}
	}
}

// keeper is one reason of a rule to keep a tag.
type keeper struct {
	reason string
	keeps  func(*Tag) bool
}

func keepers(r *metav1.RetentionRule, named []*Tag, now int64) (out []keeper) {
	within := func(what string, age int64, since func(*Tag) int64) {
		if age > 0 {
			out = append(out, keeper{what + units.Duration(age), func(t *Tag) bool { return now-since(t) < age }})
		}
	}
	among := func(what string, n int32, by ranking) {
		if n > 0 {
			out = append(out, keeper{fmt.Sprintf("among the %d %s", n, what), first(named, int(n), r.GetCountImages(), by)})
		}
	}
	pushed := func(t *Tag) int64 { return t.Pushed }
	if r.GetKeepAlways() {
		out = append(out, keeper{"kept always", func(*Tag) bool { return true }})
	}
	if r.GetKeepNewest() > 0 {
		out = append(out, keeper{"its push time is unknown", func(t *Tag) bool { return t.Undated }})
	}
	among("newest", r.GetKeepNewest(), byPush)
	if slices.ContainsFunc(named, func(t *Tag) bool { return t.Adopted }) {
		among("newest by date", r.GetKeepNewest(), byDate)
	}
	ambiguous := slices.ContainsFunc(named, func(t *Tag) bool { return t.Alternative != 0 })
	if ambiguous {
		among("newest by the times at their source", r.GetKeepNewest(), ranking(byPush).alternative)
	}
	within("pushed within ", r.GetKeepPushed(), pushed)
	within("pulled or pushed within ", r.GetKeepPulled(), (*Tag).used)
	// Two orders: by the first alone a new build would go before its first pull, by the second it would oust what runs.
	among("pulled last", r.GetKeepLastPulled(), byPull)
	among("pulled or pushed last", r.GetKeepLastPulled(), byUse)
	if ambiguous {
		among("pulled or pushed last, by the times at their source", r.GetKeepLastPulled(), ranking(byUse).alternative)
	}
	within("younger than ", r.GetDeleteAfter(), pushed)
	return out
}
