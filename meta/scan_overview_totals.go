package meta

import (
	"encoding/binary"
	"maps"
	"math/bits"
	"slices"
	"unique"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// This file adds up summaries when they change, so that a request does not visit every manifest.

// minPrecomputed is the number of manifests from which a repository's totals are worth their memory.
const minPrecomputed = 64

// variantSet is a sparse bit set of the numbers of findingVariants. Each nonzero byte follows its distance from the previous one,
// as a varint.
type variantSet string

// newVariantSet sorts numbers in place.
func newVariantSet(numbers []uint32) variantSet {
	slices.Sort(numbers)
	var out []byte
	var last uint32
	for i, n := range numbers {
		if i == 0 || n/8 != last {
			out = append(binary.AppendUvarint(out, uint64(n/8-last)), 0)
			last = n / 8
		}
		out[len(out)-1] |= 1 << (n % 8)
	}
	return variantSet(out)
}

// cut splits off the first byte of a set that is not empty.
func (s variantSet) cut() (distance int, set byte, rest variantSet) {
	for i := 0; ; i++ {
		distance |= int(s[i]&0x7f) << (7 * i)
		if s[i] < 0x80 {
			return distance, s[i+1], s[i+2:]
		}
	}
}

func (s variantSet) each(fn func(number int)) {
	for at := 0; s != ""; {
		distance, set, rest := s.cut()
		at, s = at+distance, rest
		for ; set != 0; set &= set - 1 {
			fn(8*at + bits.TrailingZeros8(set))
		}
	}
}

// repositoryTotals counts what a query selects in one repository.
type repositoryTotals struct {
	OverviewTotals
	// worst is the highest weight of an image.
	worst uint64
}

// precomputedTotals describes all manifests of a repository.
type precomputedTotals struct {
	// all and fixable are indexed by OverviewQuery.Severity.
	all, fixable [severityCount]repositoryTotals
	variants     variantSet
	// reported counts the scanned images by the times of their reports.
	reported map[unique.Handle[reportTimes]]int64
}

func (r *repositorySummary) precompute() {
	if r.incomplete || len(r.manifests) < minPrecomputed {
		return
	}
	p, numbers, seen := &precomputedTotals{}, map[uint32]bool{}, map[variantSet]bool{}
	for i := range severityCount {
		p.all[i] = r.totals(&OverviewQuery{Severity: metav1.Severity(i)})
		p.fixable[i] = r.totals(&OverviewQuery{Severity: metav1.Severity(i), Fixable: true})
	}
	p.reported = map[unique.Handle[reportTimes]]int64{}
	for _, m := range r.manifests {
		if m.state == summaryScanned {
			p.reported[m.reported]++
		}
		if !seen[m.variants] {
			seen[m.variants] = true
			m.variants.each(func(n int) { numbers[uint32(n)] = true })
		}
	}
	p.variants = newVariantSet(slices.Collect(maps.Keys(numbers)))
	r.precomputed = p
}

// isCounted reports whether the manifest is an image that satisfies OverviewQuery.PulledSince.
func (m *manifestSummary) isCounted(pulledSince int64) bool {
	return m.state > summaryNoImage && int64(m.pulled) >= pulledSince/units.Second
}

func (r *repositorySummary) totals(q *OverviewQuery) (t repositoryTotals) {
	if r.precomputed != nil && q.PulledSince == 0 {
		if q.Fixable {
			return r.precomputed.fixable[q.Severity]
		}
		return r.precomputed.all[q.Severity]
	}
	for i := range r.manifests {
		if m := &r.manifests[i]; m.isCounted(q.PulledSince) {
			counts := q.selected(m)
			t.addImage(m, &counts)
			t.worst = max(t.worst, counts.weight())
		}
	}
	return t
}

func (r *repositorySummary) hasOutdated(times reportTimes, scanners []*metav1.Scanner, now int64) bool {
	return slices.ContainsFunc(scanners, func(s *metav1.Scanner) bool {
		i := slices.Index(r.scanners, s.GetName())
		return i >= 0 && isOutdated(s, times[i], now)
	})
}

// countOutdated counts the selected images that are scanned, but may lack recent vulnerabilities. It cannot be precomputed, because
// it depends on the time and on the scanners' databases.
func (r *repositorySummary) countOutdated(q *OverviewQuery, scanners []*metav1.Scanner) (n int64) {
	add := func(reported unique.Handle[reportTimes], images int64) {
		if r.hasOutdated(reported.Value(), scanners, q.Now) {
			n += images
		}
	}
	if r.precomputed != nil && q.PulledSince == 0 {
		for reported, images := range r.precomputed.reported {
			add(reported, images)
		}
		return n
	}
	for i := range r.manifests {
		if m := &r.manifests[i]; m.state == summaryScanned && m.isCounted(q.PulledSince) {
			add(m.reported, 1)
		}
	}
	return n
}

// countVariants adds n to the counter of a variant for each image that has it. r may be nil.
func (r *repositorySummary) countVariants(counters []int32, pulledSince int64, n int32) {
	if r == nil {
		return
	}
	for i := range r.manifests {
		if m := &r.manifests[i]; m.isCounted(pulledSince) {
			m.variants.each(func(number int) { counters[number] += n })
		}
	}
}

// hasManifestsOf reports whether r shares its manifests with another summary, which may be nil.
func (r *repositorySummary) hasManifestsOf(other *repositorySummary) bool {
	return other != nil && len(r.manifests) > 0 && len(other.manifests) > 0 && &r.manifests[0] == &other.manifests[0]
}

// replace caches the summary of a repository, or removes it if next is nil. The caller holds mu.
func (c *overviewCache) replace(name string, next *repositorySummary) {
	c.repositories[name].countVariants(c.images, 0, -1)
	next.countVariants(c.images, 0, 1)
	if next == nil {
		delete(c.repositories, name)
	} else {
		c.repositories[name] = next
	}
}

// countVariants returns all variants, and for each the number of images in the selected repositories. If most repositories are
// selected, it subtracts the others from the counters of the whole cache.
func (c *overviewCache) countVariants(selected []*repositorySummary, pulledSince int64) ([]findingVariant, []int32) {
	var surplus map[string]*repositorySummary
	c.mu.Lock()
	variants, counters := c.variants, make([]int32, len(c.variants))
	if pulledSince == 0 && 2*len(selected) > len(c.repositories) {
		copy(counters, c.images)
		surplus = maps.Clone(c.repositories)
	}
	c.mu.Unlock()
	for _, r := range selected {
		if r.hasManifestsOf(surplus[r.name]) {
			delete(surplus, r.name)
		} else {
			r.countVariants(counters, pulledSince, 1)
		}
	}
	for _, r := range surplus {
		r.countVariants(counters, 0, -1)
	}
	return variants, counters
}
