package meta

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta/policy"
	"github.com/pontoon-registry/pontoon/meta/units"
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
	// Spent is called before reading what is not in memory. Once it returns true, the overview is incomplete.
	Spent func() bool
}

// Overview adds up scan results. It stays valid after its view is closed.
type Overview struct {
	Totals OverviewTotals
	// Projects has the worst project first, and Findings the most widespread vulnerability.
	Projects []*OverviewTotals
	Findings []WidespreadFinding
	// Incomplete is true if some images are not counted.
	Incomplete bool

	query        OverviewQuery
	repositories []*repositorySummary
	images       []rankedImage
}

// OverviewTotals counts the images of one project or of all, and their vulnerabilities.
type OverviewTotals struct {
	Project                       string
	Images, Vulnerable, Unscanned int64
	Findings                      SeverityCounts
}

// WidespreadFinding is a vulnerability ID with its highest severity, and one of the packages and scanners with that severity.
type WidespreadFinding struct {
	ID, Package, Scanner string
	Severity             metav1.Severity
	// Images counts the images that have it, and Fixable those for which there is a fix.
	Images, Fixable int32
}

// rankedImage locates a manifestSummary. It is small, because a request has one for each vulnerable image.
type rankedImage struct {
	repository, manifest int32
}

// Overview returns the security overview of the repositories that the caller may pull from.
func (b Browser) Overview(q OverviewQuery) (*Overview, error) {
	o, s := &Overview{query: q}, b.v.summarizer(q.Spent)
	for _, name := range b.pullableRepositories(q.Scope) {
		r := s.repository(name)
		o.repositories = append(o.repositories, r)
		o.Incomplete = o.Incomplete || r.incomplete
	}
	s.mu.Lock()
	variants := s.variants
	s.mu.Unlock()
	counters := make([]int32, len(variants))
	o.countImages(counters)
	o.rankFindings(variants, counters)
	return o, b.v.err
}

// pullableRepositories returns the repositories for which mayPull is true, without a lookup for each.
func (b Browser) pullableRepositories(scope Scope) (names []string) {
	row := &metav1.Repository{}
	visit := func(k, value []byte) bool {
		name, _ := cutName(k[1:])
		if scope.covers(name) && b.rights.Allows(policy.Pull, name) && b.v.decode(k, value, row) && !row.GetDeleting() {
			names = append(names, name)
		}
		return true
	}
	for _, prefix := range patternPrefixes(b.rights.Reach(policy.Pull)) {
		if begin, ok := scope.narrow(prefix); ok {
			b.v.scan(append(prefixKey(nil, rangeRepository), begin...), nil, visit)
		}
	}
	return names
}

func (o *Overview) countImages(counters []int32) {
	byWeight := map[uint64]*[]rankedImage{} // there are far fewer weights to sort than images
	projects := map[string]*OverviewTotals{}
	for i, r := range o.repositories {
		name := ProjectOf(r.name)
		project := cmp.Or(projects[name], &OverviewTotals{Project: name})
		for j := range r.manifests {
			m := &r.manifests[j]
			if m.state <= summaryNoImage || int64(m.pulled) < o.query.PulledSince/units.Second {
				continue
			}
			counts := o.selected(m)
			project.add(m, &counts)
			weight := counts.weight()
			if weight == 0 {
				continue
			}
			project.Vulnerable++
			images := byWeight[weight]
			if images == nil {
				images = new([]rankedImage)
				byWeight[weight] = images
			}
			*images = append(*images, rankedImage{int32(i), int32(j)})
			m.countVariants(counters)
		}
		if project.Images > 0 {
			projects[name] = project
		}
	}
	for _, project := range projects {
		o.Totals.addProject(project)
	}
	o.images = make([]rankedImage, 0, o.Totals.Vulnerable)
	for _, weight := range slices.Backward(slices.Sorted(maps.Keys(byWeight))) {
		o.images = append(o.images, *byWeight[weight]...)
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

// selected returns the counts of the vulnerabilities that the query selects.
func (o *Overview) selected(m *manifestSummary) (out SeverityCounts) {
	counts := &m.counts
	if o.query.Fixable {
		counts = &m.fixable
	}
	for i := int(o.query.Severity); i < severityCount; i++ {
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

func (t *OverviewTotals) add(m *manifestSummary, counts *SeverityCounts) {
	t.Images++
	if m.state != summaryScanned {
		t.Unscanned++
	}
	for i, n := range counts {
		t.Findings[i] += n
	}
}

func (t *OverviewTotals) addProject(project *OverviewTotals) {
	t.Images += project.Images
	t.Vulnerable += project.Vulnerable
	t.Unscanned += project.Unscanned
	for i, n := range project.Findings {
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
		id, rest, _ := strings.Cut(variant.names, "\x00")
		name, scanner, _ := strings.Cut(rest[:len(rest)-1], "\x00")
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
	r := o.repositories[o.images[position].repository]
	m := &r.manifests[o.images[position].manifest]
	prefix := inRepository(nil, rangeManifest, r.name, Digest(m.digest[:]))
	_, d := cutName(v.first(prefix, prefixEnd(prefix)))
	if len(d) == 0 {
		return FoundImage{}, SeverityCounts{}, v.err
	}
	return v.DescribeImage(r.name, Digest(d)), o.selected(m), v.err
}

// AddWorst adds the reports of an image and its most severe selected vulnerabilities, with the exemptions at the wall time now.
func (o *Overview) AddWorst(v *View, image *FoundImage, now int64) error {
	s := imageSearch{
		Browser: Browser{v: v}, query: ImageQuery{Fixable: o.query.Fixable}, filter: newFindingFilter("", o.query.Severity), now: now,
	}
	s.addMatches(image)
	for _, scanner := range s.scannersOf(image.Repository) {
		image.Reports = append(image.Reports, v.effectiveReport(image.Digest, scanner))
	}
	return v.err
}
