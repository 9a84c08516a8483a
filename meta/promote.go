package meta

import (
	"bytes"
	"cmp"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// promotionFeature declares the commands of promotions.
var promotionFeature = feature{
	commands: []commandSpec{command(version7, mayCopy, (*txn).promoteContent, changesRepository, checksQuota)},
}

// promoteContent copies manifests and tags from another repository. It writes the same rows as a push, and the same
// permissions, reference checks, tag protections and quotas apply (META-4, META-10).
func (t *txn) promoteContent(c *metav1.PromoteContent) (*metav1.Result, error) {
	to, from := c.GetRepository(), c.GetFrom()
	err := cmp.Or(
		checkLength("manifests", len(c.GetManifests())),
		checkLength("tags", len(c.GetTags())),
		t.checkWritable(to),
		t.checkWritable(from),
	)
	if err != nil {
		return nil, err
	}
	t.promotedFrom = from
	copyManifest := func(d Digest) error {
		row, old := t.manifest(from, d), t.manifest(to, d)
		if row == nil {
			return noManifest(from, d)
		}
		if old != nil && old.GetMediaType() != row.GetMediaType() {
			if err := t.guard(to).changeMediaType(d); err != nil {
				return err
			}
		}
		t.ensureRepository(to)
		t.copyVerdict(from, to, d)
		reports{&t.change}.promoteAttachments(from, to, d)
		copied := cmp.Or(old.GetCopy(), CopyOf(old))
		if old == nil {
			copied = promotedCopy(from, row)
		}
		return t.unpackManifest(to, d, t.packManifest(from, d, row), old, t.withSourceNames(copied, from, d, row))
	}
	rest := c.GetManifests()
	for _, v := range c.GetTags() { // set each tag right after its manifest: webhooks report such a pair of events as one push
		n := 1 + slices.IndexFunc(rest, func(d []byte) bool { return bytes.Equal(d, v.GetDigest()) })
		if err := t.applyCopyStep(to, rest[:n], []*metav1.TagValue{v}, copyManifest); err != nil {
			return nil, err
		}
		rest = rest[n:]
	}
	return nil, t.applyCopyStep(to, rest, nil, copyManifest)
}

// Promotion is a request to copy an image to a tag in another repository, or in the same one.
type Promotion struct {
	From       string
	Digest     Digest
	Repository string
	Tag        string
	// Replace allows overwriting a fallback tag in the target that has entries which the source lacks.
	Replace bool
	// Merge means that the caller merges the signature lists in Promoted.Diverged, which are otherwise a conflict.
	Merge bool
}

// Promoted is the plan of a promotion.
type Promoted struct {
	// Steps are the commands to propose, in order. The last one sets the tag. It fails with KIND_PRECONDITION if the tag
	// was set to another digest after the View.
	Steps []*metav1.PromoteContent
	// Before is the digest that the tag has now, or empty if the tag does not exist.
	Before Digest
	// Manifests and AttachedTags count the manifests and fallback tags that the target lacks.
	Manifests, AttachedTags int32
	// Diverged holds the source's signature lists that must be merged into the target's before the last step.
	Diverged []*metav1.TagValue
}

// Plan collects the image, its platforms, and the referrers and fallback tags of all of them. It does not check
// permissions. It returns KIND_CONFLICT if a fallback tag in the target would lose entries.
func (p Promotion) Plan(v *View) (Promoted, error) {
	if v.manifest(p.From, p.Digest) == nil || v.repository(p.From).GetDeleting() {
		return Promoted{}, cmp.Or(v.err, error(noManifest(p.From, p.Digest)))
	}
	planner := &promotionPlanner{Promotion: p, v: v, Promoted: Promoted{Before: Digest(v.tag(p.Repository, p.Tag).GetDigest())}}
	planner.row = func(d Digest) *metav1.Manifest { return v.manifest(p.From, d) }
	for _, step := range planner.plan(&metav1.TagValue{Tag: p.Tag, Digest: p.Digest.Bytes(), Revision: v.Index()}, planner.addAttachments) {
		planner.Steps = append(planner.Steps, &metav1.PromoteContent{
			Repository: p.Repository,
			From:       p.From,
			Manifests:  step.GetManifests(),
			Tags:       step.GetTags(),
		})
	}
	for _, d := range planner.order {
		if v.manifest(p.Repository, d) == nil {
			planner.Manifests++
		}
	}
	if len(planner.Diverged) > 0 && planner.Manifests > 0 { // a merged list is verified in the target, which needs the image for that
		last := len(planner.Steps) - 1
		untagged := &metav1.PromoteContent{Repository: p.Repository, From: p.From, Manifests: planner.Steps[last].GetManifests()}
		planner.Steps = slices.Insert(planner.Steps, last, untagged)
	}
	return planner.Promoted, cmp.Or(v.err, planner.err)
}

// promotionPlanner holds the state of Promotion.Plan.
type promotionPlanner struct {
	Promotion
	Promoted
	copyPlan
	v   *View
	err error
}

func (p *promotionPlanner) addAttachments(subject Digest) {
	for _, d := range p.v.referrersOf(p.From, subject) {
		if !p.v.MatchesVEXStrictly() || !p.v.Proxies().IsWithdrawnVEX(p.From, d) {
			p.addImage(d, 0)
		}
	}
	for _, tag := range tagsOfSubject(subject) {
		if d := Digest(p.v.tag(p.From, tag).GetDigest()); d != "" && p.shouldSetTag(tag, d) {
			p.addImage(d, 0)
			p.tags = append(p.tags, &metav1.TagValue{Tag: tag, Digest: d.Bytes(), Revision: p.v.Index()})
		}
	}
}

// shouldSetTag reports whether the target's fallback tag should be set to d. Such a tag is a list, to which both sides
// may have added entries.
func (p *promotionPlanner) shouldSetTag(tag string, d Digest) bool {
	switch target := Digest(p.v.tag(p.Repository, tag).GetDigest()); {
	case target == d:
		return true
	case target == "", p.Replace, p.v.listsAll(d, target):
		p.AttachedTags++
		return true
	case p.v.listsAll(target, d):
	case p.Merge && IsSignatureList(tag):
		p.AttachedTags++
		p.Diverged = append(p.Diverged, &metav1.TagValue{Tag: tag, Digest: d.Bytes()})
	default:
		p.err = conflict(metav1.Noun_NOUN_TAG, "%s:%s has different signatures or attachments than %s has under that tag: "+
			"choose to replace them with those of the source", p.Repository, tag, p.From).See("replace_attached")
	}
	return false
}
