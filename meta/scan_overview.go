package meta

import (
	"cmp"
	"iter"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const severityCount = int(metav1.Severity_SEVERITY_CRITICAL) + 1

// SeverityCounts counts vulnerabilities. It is indexed by metav1.Severity.
type SeverityCounts [severityCount]int64

// OverviewQuery selects the images and vulnerabilities of the security overview.
type OverviewQuery struct {
	Scope
	// Severity is the lowest severity to count. Fixable counts only vulnerabilities that have a fix.
	Severity metav1.Severity
	Fixable  bool
	// PulledSince, unless it is 0, selects the images that were pulled at or after this wall time.
	PulledSince int64
	// Now is the wall time at which Overview.Outdated is counted.
	Now int64
	// OnlyTotals leaves Overview.Findings empty.
	OnlyTotals bool
	// Spent is called before reading what is not in memory. Once it returns true, the overview is incomplete.
	Spent func() bool
}

// Overview adds up scan results. It stays valid after its view is closed, and is not safe for concurrent use.
type Overview struct {
	Totals OverviewTotals
	// Projects has the worst project first, and Findings the most widespread vulnerability.
	Projects []*OverviewTotals
	Findings []WidespreadFinding
	// Outdated counts the scanned images whose reports may lack recent vulnerabilities.
	Outdated int64
	// Incomplete is true if some images are not counted.
	Incomplete bool

	query        OverviewQuery
	repositories []*repositorySummary
	// worst has the highest weight in each repository, and images the start of the ranking.
	worst  []uint64
	images []rankedImage
}

// OverviewTotals counts the images of one project or of all, and their vulnerabilities.
type OverviewTotals struct {
	Project                       string
	Images, Vulnerable, Unscanned int64
	Findings                      SeverityCounts
	// Unsupported counts the unscanned images that no scanner can assess, and Truncated the images whose report exceeds MaxFindings.
	Unsupported, Truncated int64
}

// WidespreadFinding is a vulnerability ID with its highest severity, and one of the packages and scanners with that severity.
type WidespreadFinding struct {
	ID, Package, Scanner string
	Severity             metav1.Severity
	// Images counts the images that have it, and Fixable those for which there is a fix.
	Images, Fixable int32
}

// rankedImage locates a manifestSummary. It is small, because an export has one for each vulnerable image.
type rankedImage struct {
	repository, manifest int32
}

// Overview returns the security overview of the repositories that the caller may pull from.
func (b Browser) Overview(q OverviewQuery) (*Overview, error) {
	o, s := &Overview{query: q}, b.v.summarizer(q.Spent)
	s.ignoresPulls = q.PulledSince == 0
	for name := range b.pullableRepositories(q.Scope, "") {
		r := s.repository(name)
		o.repositories = append(o.repositories, r)
		o.Outdated += r.countOutdated(&q, s.scanners)
		o.Incomplete = o.Incomplete || r.incomplete
	}
	o.countImages()
	if !q.OnlyTotals {
		o.rankFindings(s.countVariants(o.repositories, q.PulledSince))
	}
	return o, b.v.err
}

// pullableRepositories yields the repositories from the given one on for which mayPull is true, without a lookup for each.
func (b Browser) pullableRepositories(scope Scope, from string) iter.Seq[string] {
	return func(yield func(string) bool) {
		row, all := &metav1.Repository{}, b.rights.Allows(policy.Pull, policy.Everything)
		visit := func(k, value []byte) (skipPrefix []byte, more bool) {
			name, _ := cutName(k)
			isSelected := scope.covers(name) && (all || b.rights.Allows(policy.Pull, name))
			return nil, !isSelected || !b.v.decode(k, value, row) || row.GetDeleting() || yield(name)
		}
		for _, prefix := range patternPrefixes(b.rights.Reach(policy.Pull)) {
			begin, ok := scope.narrow(prefix)
			if ok && !b.v.scanSkipping(prefixKey(nil, rangeRepository), begin, []byte(from), false, visit) {
				return
			}
		}
	}
}

func (o *Overview) countImages() {
	projects := map[string]*OverviewTotals{}
	for _, r := range o.repositories {
		name, totals := ProjectOf(r.name), r.totals(&o.query)
		o.worst = append(o.worst, totals.worst)
		if totals.Images == 0 {
			continue
		}
		if projects[name] == nil {
			projects[name] = &OverviewTotals{Project: name}
		}
		projects[name].add(&totals.OverviewTotals)
		o.Totals.add(&totals.OverviewTotals)
	}
	o.Projects = slices.SortedFunc(maps.Values(projects), func(a, b *OverviewTotals) int {
		for i := severityCount - 1; i >= 0; i-- {
			if a.Findings[i] != b.Findings[i] {
				return cmp.Compare(b.Findings[i], a.Findings[i])
			}
		}
		return cmp.Or(cmp.Compare(b.Unscanned, a.Unscanned), strings.Compare(a.Project, b.Project))
	})
}

// rankImages ranks at least the n worst images. They are in the n repositories with the highest weights.
func (o *Overview) rankImages(n int) {
	order := make([]int32, len(o.repositories))
	for i := range order {
		order[i] = int32(i)
	}
	slices.SortFunc(order, func(a, b int32) int { return cmp.Or(cmp.Compare(o.worst[b], o.worst[a]), cmp.Compare(a, b)) })
	order = order[:min(n, len(order))]
	slices.Sort(order)
	byWeight := map[uint64][]rankedImage{} // there are far fewer weights to sort than images
	for _, i := range order {
		for j := range o.repositories[i].manifests {
			m := &o.repositories[i].manifests[j]
			counts := o.query.selected(m)
			if weight := counts.weight(); weight > 0 && m.isCounted(o.query.PulledSince) {
				byWeight[weight] = append(byWeight[weight], rankedImage{i, int32(j)})
			}
		}
	}
	o.images = nil
	for _, weight := range slices.Backward(slices.Sorted(maps.Keys(byWeight))) {
		o.images = append(o.images, byWeight[weight]...)
	}
	if len(order) < len(o.repositories) {
		o.images = o.images[:min(n, len(o.images))]
	}
}

// selected returns the counts of the vulnerabilities that the query selects.
func (q *OverviewQuery) selected(m *manifestSummary) (out SeverityCounts) {
	counts := &m.counts
	if q.Fixable {
		counts = &m.fixable
	}
	for i := int(q.Severity); i < severityCount; i++ {
		out[i] = int64(counts[i])
	}
	return out
}

// weight orders the counts of images by the critical, high, medium and remaining vulnerabilities.
func (c *SeverityCounts) weight() uint64 {
	rest := c[metav1.Severity_SEVERITY_LOW] + c[metav1.Severity_SEVERITY_NEGLIGIBLE] + c[metav1.Severity_SEVERITY_UNSPECIFIED]
	return uint64(c[metav1.Severity_SEVERITY_CRITICAL]<<48 | c[metav1.Severity_SEVERITY_HIGH]<<32 |
		c[metav1.Severity_SEVERITY_MEDIUM]<<16 | min(rest, math.MaxUint16))
}

func (t *OverviewTotals) addImage(m *manifestSummary, counts *SeverityCounts) {
	t.Images++
	if counts.weight() > 0 {
		t.Vulnerable++
	}
	if m.state != summaryScanned {
		t.Unscanned++
	}
	if m.unsupported {
		t.Unsupported++
	}
	if m.truncated {
		t.Truncated++
	}
	for i, n := range counts {
		t.Findings[i] += n
	}
}

func (t *OverviewTotals) add(part *OverviewTotals) {
	t.Images += part.Images
	t.Vulnerable += part.Vulnerable
	t.Unscanned += part.Unscanned
	t.Unsupported += part.Unsupported
	t.Truncated += part.Truncated
	for i, n := range part.Findings {
		t.Findings[i] += n
	}
}

// rankFindings merges the variants of each ID. counters has the number of images for each variant.
func (o *Overview) rankFindings(variants []findingVariant, counters []int32) {
	positions := map[string]int{}
	for i, variant := range variants {
		severity := metav1.Severity(variant.rank) - 1
		if o.query.Fixable {
			severity = metav1.Severity(variant.fixableRank) - 1
		}
		if counters[i] == 0 || severity < o.query.Severity {
			continue
		}
		id, name, scanner := variant.split()
		if _, found := positions[id]; !found {
			positions[id] = len(o.Findings)
			o.Findings = append(o.Findings, WidespreadFinding{ID: id, Severity: -1})
		}
		f := &o.Findings[positions[id]]
		if cmp.Or(cmp.Compare(f.Severity, severity), strings.Compare(name, f.Package), strings.Compare(scanner, f.Scanner)) < 0 {
			f.Severity, f.Package, f.Scanner = severity, name, scanner
		}
		f.Images += counters[i]
		if metav1.Severity(variant.fixableRank) > o.query.Severity {
			f.Fixable += counters[i]
		}
	}
	slices.SortFunc(o.Findings, func(a, b WidespreadFinding) int {
		return cmp.Or(cmp.Compare(b.Images, a.Images), cmp.Compare(b.Severity, a.Severity), strings.Compare(a.ID, b.ID))
	})
}

// Image returns the vulnerable image at a position below Totals.Vulnerable, worst first, with the counts of its selected
// vulnerabilities. It reads the tags from v, which may be newer than the overview. If the image has been deleted
// since, the result is zero.
func (o *Overview) Image(v *View, position int) (FoundImage, SeverityCounts, error) {
	if position >= len(o.images) {
		o.rankImages(4*position + 8)
	}
	r := o.repositories[o.images[position].repository]
	m := &r.manifests[o.images[position].manifest]
	prefix := inRepository(nil, rangeManifest, r.name, Digest(m.digest[:]))
	_, d := cutName(v.first(prefix, prefixEnd(prefix)))
	if len(d) == 0 {
		return FoundImage{}, SeverityCounts{}, v.err
	}
	return v.DescribeImage(r.name, Digest(d)), o.query.selected(m), v.err
}

// AddWorst adds the reports of an image and its most severe selected vulnerabilities, with the exemptions at the wall time now.
func (o *Overview) AddWorst(v *View, image *FoundImage, now int64) error {
	s := imageSearch{
		Browser: Browser{v: v}, query: ImageQuery{Fixable: o.query.Fixable}, filter: findingFilter{severity: o.query.Severity}, now: now,
	}
	s.addMatches(image)
	for _, scanner := range s.scannersOf(image.Repository) {
		image.Reports = append(image.Reports, v.effectiveReport(image.Digest, scanner))
	}
	return v.err
}
