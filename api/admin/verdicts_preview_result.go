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

// record adds an image to the results. next is its outcome after the change.
func (p *pullPreview) record(before, after *meta.View, image meta.Image, next meta.PullOutcome) error {
	old, err := before.PreviewPull(image, nil, p.now)
	if old.Standing == meta.Pending && next.Standing == meta.Pending {
		p.out.Unchecked++
	} else {
		p.out.Compared++
	}
	if old.Standing != next.Standing {
		count := [...]*int64{meta.Met: &p.out.Allowed, meta.Pending: &p.out.Pending, meta.Unmet: &p.out.Denied}[next.Standing]
		*count++
		if *count <= maxPullChanges {
			pinned, _ := before.HasPin(image.Repository, image.Digest) // the View retains a storage error
			p.out.Changes = append(p.out.Changes, &adminv1.PullChange{
				Repository: image.Repository, Tag: image.Tag, Digest: image.Digest.String(), Pinned: pinned,
				Before: pullResults[old.Standing], After: pullResults[next.Standing], Reason: cmp.Or(next.Reason, old.Reason),
			})
		}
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

// tally adds an image to the counts of one policy.
func tally(counts *adminv1.SetVerdictPolicyResponse, line *adminv1.TagVerdict) {
	if line.GetTag() == "" {
		counts.Untagged++
	} else {
		counts.Tags++
	}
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

// summarizePulls returns PullComparison.summary.
func summarizePulls(c *adminv1.PullComparison) (out []string) {
	add := func(result meta.Compliance, n int64, effect string) {
		var names []string
		for _, change := range c.GetChanges() {
			if change.GetAfter() == pullResults[result] && len(names) < maxExamples {
				names = append(names, words.ImageName(change))
			}
		}
		if n > 0 {
			out = append(out, fmt.Sprintf("pulls that would %s: %d%s", effect, n, formatExamples(names, n)))
		}
	}
	add(meta.Unmet, c.GetDenied(), "be newly DENIED")
	add(meta.Pending, c.GetPending(), "depend on a pending verification or scan")
	add(meta.Met, c.GetAllowed(), "be newly allowed")
	if c.GetUnchecked() > 0 {
		out = append(out, fmt.Sprintf("pulls that were not compared, and may be denied: up to %d. "+
			"The time ran out, or their verification or scan is pending", c.GetUnchecked()))
	}
	return out
}
