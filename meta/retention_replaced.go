package meta

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/retention"
	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// A replaced image is one that had tags and has lost them all, because they were moved or deleted. Retention rules with
// delete_replaced delete such images. An image that never had a tag is not replaced: clients may deploy it by digest.
//
// Plans and ExpireTags list a replaced image like a tag, under the name TAG@DIGEST with the last tag that it had. Its revision is
// the manifest's Confirmed time, which changes when the image is pushed again or loses another tag.

// NamesReplacedImage reports whether a name in a retention plan is that of a replaced image, and not a tag.
func NamesReplacedImage(name string) bool { return strings.Contains(name, "@") }

func deletesReplaced(rule *metav1.RetentionRule) bool {
	return rule != nil && rule.DeleteReplaced != nil
}

// CheckRuleVersion calls CheckOptions for retention rules.
func (v *View) CheckRuleVersion(rules ...*metav1.RetentionRule) error {
	return CheckOptions(&metav1.RetentionPolicy{Rules: rules}, v.system.GetVersion())
}

// replacedImage is a replaced image with its history.
type replacedImage struct {
	digest Digest
	row    *metav1.Manifest
	// tags are all tags that the image has had. lastTag is the tag that it lost last, at the time lost.
	tags    []string
	lastTag string
	lost    *metav1.Stamp
}

// replacedImages reads the replaced images of the repository from its history, in the order in which they lost their last tag.
// It skips former values of fallback tags, such as overwritten signatures, because they are deleted with their subject.
func (s *throttledScan) replacedImages() []*replacedImage {
	images := map[Digest]*replacedImage{}
	s.r.scan(s.r.life(s.repository).key(rangeHistory, ""), nil, func(key, value []byte) bool {
		v := valueAt(key)
		if v.Tag == "" || SubjectOfTag(v.Tag) != "" || !s.r.decode(key, value, v.FormerValue) {
			return s.step()
		}
		d := Digest(v.GetDigest())
		image := images[d]
		if image == nil {
			row := s.r.manifest(s.repository, d)
			if row == nil || s.r.isTagged(s.repository, d) || s.r.hasPrefix(inRepository(nil, rangeChild, s.repository, d)) {
				return s.step()
			}
			image = &replacedImage{digest: d, row: row}
			images[d] = image
		}
		image.tags = slices.Compact(append(image.tags, v.Tag))
		if v.GetEnded().GetIndex() > image.lost.GetIndex() {
			image.lastTag, image.lost = v.Tag, v.GetEnded()
		}
		return s.step()
	})
	return slices.SortedFunc(maps.Values(images), func(a, b *replacedImage) int {
		return cmp.Or(cmp.Compare(a.lost.GetIndex(), b.lost.GetIndex()), cmp.Compare(a.digest, b.digest))
	})
}

// evaluateReplaced returns a verdict for each replaced image that had a tag which a rule with delete_replaced matches.
func (r Retention) evaluateReplaced(s *throttledScan, rules []*metav1.RetentionRule) (out []*Verdict) {
	if !slices.ContainsFunc(rules, deletesReplaced) || r.v.system.GetVersion() < version10 ||
		isCached(r.v.repository(s.repository)) { // a cache evicts by use
		return nil
	}
	for _, image := range s.replacedImages() {
		matching := slices.DeleteFunc(slices.Clone(rules), func(rule *metav1.RetentionRule) bool {
			return !slices.ContainsFunc(image.tags, func(tag string) bool { return retention.Names(rule, tag) })
		})
		if !s.step() || !slices.ContainsFunc(matching, deletesReplaced) {
			continue
		}
		out = append(out, &Verdict{WallTime: image.row.GetPushed().GetWallTime(), Tag: retention.Tag{
			Name: image.lastTag + "@" + image.digest.String(), Image: string(image.digest), Revision: uint64(image.row.GetConfirmed()),
			Verdict: r.replacedVerdict(s.repository, image, matching),
		}})
	}
	return out
}

// replacedVerdict decides by the rules that match any former tag of the image. The longest of their periods applies, including
// keep.pulled of a rule without delete_replaced.
func (r Retention) replacedVerdict(repository string, image *replacedImage, rules []*metav1.RetentionRule) retention.Verdict {
	for _, tag := range image.tags {
		if protection := deletionProtection(r.v.rules, cmp.Or(r.newName, repository), tag); protection != "" {
			return retention.Verdict{Rule: protection, Reason: "its former tag " + tag + " is protected from deletion"}
		}
		applies := func(rule *metav1.RetentionRule) bool { return deletesReplaced(rule) && retention.Names(rule, tag) }
		if !slices.ContainsFunc(rules, applies) {
			return retention.Verdict{Reason: "it also had the tag " + tag + ", which no rule with delete_replaced matches"}
		}
	}
	reason := cmp.Or(r.v.Access().keepReason(repository, image.digest, image.row), r.v.signsPlatform(repository, image.digest, nil))
	if reason != "" {
		return retention.Verdict{Reason: reason}
	}
	now, grace := r.v.ClusterTime(), r.v.settings().GetGrace()
	// The age counts from the loss of the last tag or from a later confirmation, and excludes the time that restores skipped.
	age := now - image.row.GetConfirmed() - r.v.skippedSince(max(image.lost.GetIndex(), image.row.GetPushed().GetIndex()))
	for _, rule := range rules {
		if age < rule.GetDeleteReplaced() {
			return retention.Verdict{Rule: rule.GetName(), Reason: "replaced within " + units.Duration(rule.GetDeleteReplaced())}
		}
		if period := max(grace, rule.GetDeleteReplaced(), rule.GetKeepPulled()); r.v.usedWithin(repository, image.digest, now, period) {
			return retention.Verdict{Rule: rule.GetName(), Reason: "pulled within " + units.Duration(period)}
		}
	}
	switch confirmedSinceLost := image.row.GetConfirmed() > image.lost.GetClusterTime(); {
	case image.row.GetPushed().GetIndex() > image.lost.GetIndex() && !r.once && age < units.Day:
		return retention.Verdict{Reason: "restored or pushed again within a day", Delay: units.Day - age}
	case age < grace && (confirmedSinceLost || r.v.settings().GetSparseIndexes()):
		// The grace period protects a push in progress (GC-8).
		return retention.Verdict{Reason: "a push may still need it, for up to " + units.Duration(grace), Delay: grace - age}
	}
	return retention.Verdict{
		Remove:   true,
		Unpulled: true,
		Rule:     rules[slices.IndexFunc(rules, deletesReplaced)].GetName(),
		Reason:   "replaced image without a tag",
	}
}

// expireReplaced deletes a replaced image with its platforms and attachments, if nothing has changed since it was evaluated.
// It returns false if the image stays, or if v is a tag.
func (t runs) expireReplaced(c *metav1.ExpireTags, v *metav1.TagValue, once bool) bool {
	if t.tx.system.GetVersion() < version10 || !NamesReplacedImage(v.GetTag()) {
		return false
	}
	repository, d := c.GetRepository(), Digest(v.GetDigest())
	tag, _, _ := strings.Cut(v.GetTag(), "@")
	row := t.tx.manifest(repository, d)
	if row == nil || uint64(row.GetConfirmed()) != v.GetRevision() ||
		t.tx.checkWritable(repository) != nil || t.tx.freeze(repository, t.tx.now()) != nil ||
		deletionProtection(t.tx.rules, repository, tag) != "" || t.tx.access().keepReason(repository, d, row) != "" {
		return false
	}
	if _, pulled := t.tx.lastUse(repository, d); pulled > c.GetJudged() {
		return false
	}
	// The history entry lets the run be undone. The image is recorded as ENDING_MOVED and its attachments as ENDING_COLLECTED,
	// because a full trash evicts entries with these endings instead of blocking pushes (trash_evict.go).
	t.tx.cause = &metav1.Cause{Ending: metav1.Ending_ENDING_COLLECTED, Run: c.GetRun(), Rule: v.GetRule(), Once: once}
	value := t.tx.valueOf(repository, &metav1.Tag{Digest: d.Bytes(), Pushed: row.GetPushed()})
	t.tx.trash().addEntryFor(t.tx.life(repository), "", value, metav1.Ending_ENDING_MOVED, Window(t.tx.system, repository, tag))
	t.tx.scheduleDeletion(repository, d)
	return true
}
