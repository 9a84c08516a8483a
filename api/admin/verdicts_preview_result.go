package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/words"
	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

// maxExamples limits the images that a preview names in a text, and maxPullChanges its changes with the same result.
const maxExamples, maxPullChanges = 20, 100

// pullResults are the values of PullChange.before and after.
var pullResults = [...]string{meta.Met: "allowed", meta.Pending: pending, meta.Unmet: "denied"}

// exampleList counts images, and keeps the names of the first maxExamples.
type exampleList struct {
	count int64
	names []string
}

func (l *exampleList) addName(name string) {
	l.count++
	if l.count <= maxExamples {
		l.names = append(l.names, name)
	}
}

// describe returns one sentence that starts with title, or none if the list is empty.
func (l *exampleList) describe(title string) []string {
	if l.count == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s: %d%s", title, l.count, formatExamples(l.names, l.count))}
}

// record adds an image to the results. next is its outcome after the change.
func (p *pullPreview) record(before, after *meta.View, image meta.Image, next meta.PullOutcome) error {
	old, err := before.PreviewPull(image, nil, p.now)
	if old.Standing == meta.Pending && next.Standing == meta.Pending {
		p.out.Unchecked++
	} else {
		p.out.Compared++
	}
	name := words.ImageName(&adminv1.PullChange{Repository: image.Repository, Tag: image.Tag, Digest: image.Digest.String()})
	if old.Standing != next.Standing {
		p.changes[next.Standing].addName(name)
		if p.changes[next.Standing].count <= maxPullChanges {
			pinned, _ := before.HasPin(image.Repository, image.Digest) // the View retains a storage error
			p.out.Changes = append(p.out.Changes, &adminv1.PullChange{
				Repository: image.Repository, Tag: image.Tag, Digest: image.Digest.String(), Pinned: pinned,
				Before: pullResults[old.Standing], After: pullResults[next.Standing], Reason: cmp.Or(next.Reason, old.Reason),
			})
		}
	}
	if image.Untagged && next.Violates {
		p.violating.addName(name)
	}
	if next.InGrace && next.Standing != meta.Unmet {
		p.inGrace.addName(name)
	}
	if err != nil || len(p.violations) == 0 || (image.Tag == "" && !image.Untagged) {
		return err
	}
	rulings, err := imageRulings(after, image, p.now)
	for _, project := range []string{"", firstComponent(image.Repository)} {
		own := filter(rulings, func(r *adminv1.Ruling) bool { return strings.Contains(r.GetRule(), "/") == (project != "") })
		if counts := p.violations[project]; counts != nil && len(own) > 0 {
			tally(counts, &adminv1.TagVerdict{Repository: image.Repository, Tag: image.Tag, Digest: image.Digest.String(), Rulings: own})
		}
	}
	return err
}

// tally adds an image to the counts of one policy. Clients compare the counts of violations with that of tags.
func tally(counts *adminv1.SetVerdictPolicyResponse, line *adminv1.TagVerdict) {
	if line.GetTag() == "" {
		counts.Untagged++
		return
	}
	counts.Tags++
	switch worstStanding(line.GetRulings()) {
	case pending:
		counts.Pending++
	case unmet:
		counts.Unmet++
		if counts.GetUnmet() <= maxExamples {
			counts.Examples = append(counts.Examples, line)
		}
	}
	if slices.ContainsFunc(line.GetRulings(), func(p *adminv1.Ruling) bool { return p.GetRefusesPulls() && p.GetStanding() == unmet }) {
		counts.PullsRefused++
	}
}

// summarize sets the counts of changes and the summary.
func (p *pullPreview) summarize() {
	p.out.Allowed, p.out.Pending, p.out.Denied = p.changes[meta.Met].count, p.changes[meta.Pending].count, p.changes[meta.Unmet].count
	p.out.Summary = slices.Concat(
		p.changes[meta.Unmet].describe("pulls that would be newly DENIED"),
		p.changes[meta.Pending].describe("pulls that would depend on a pending verification or scan"),
		p.changes[meta.Met].describe("pulls that would be newly allowed"),
		p.inGrace.describe("pulls that would be DENIED once a grace period ends"),
		p.violating.describe("untagged images that would violate a policy"))
	if p.out.GetUnchecked() > 0 {
		p.out.Summary = append(p.out.Summary, fmt.Sprintf("pulls that were not compared, and may be denied: up to %d. "+
			"The time ran out, or their verification or scan is pending", p.out.GetUnchecked()))
	}
}
