package meta

import (
	"math/bits"
	"slices"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// maxSkipped limits the consecutive manifests that a search reads without examining one, because only examine checks the time.
const maxSkipped = 128

// summaryFilter rules out manifests by the summaries of the security overview, so that the search for a rare vulnerability reads
// only the repositories that have it or have changed. It never updates a summary.
type summaryFilter struct {
	*overviewCache
	search   *imageSearch
	scanners []*metav1.Scanner
	// known has the variants at the start of the search. unwanted is a plain bit set of those that were found not to match.
	known    []findingVariant
	unwanted []byte
}

func (s *imageSearch) summaryFilter() summaryFilter {
	f := summaryFilter{overviewCache: &s.v.backing.overview, search: s, scanners: s.v.scanners()}
	f.mu.Lock()
	f.known = f.variants
	f.mu.Unlock()
	f.unwanted = make([]byte, len(f.known)/8+1)
	return f
}

// excludesAll reports whether no variant of a set matches. Variants are compared on demand, so that the search of a project does not
// depend on the vulnerabilities of other projects.
func (f summaryFilter) excludesAll(s variantSet) bool {
	for at := 0; s != ""; {
		distance, set, rest := s.cut()
		at, s = at+distance, rest
		if 8*at+bits.Len8(set) > len(f.known) {
			return false
		}
		for set &^= f.unwanted[at]; set != 0; set &= set - 1 {
			bit := bits.TrailingZeros8(set)
			if f.matches(f.known[8*at+bit]) {
				return false
			}
			f.unwanted[at] |= 1 << bit
		}
	}
	return true
}

func (f summaryFilter) matches(variant findingVariant) bool {
	id, name, _ := variant.split()
	filter := f.search.filter
	return metav1.Severity(max(variant.rank, variant.searchRank)) > filter.severity && (filter.matchesID(id) || filter.mayMatchName(name))
}

// summaryOf returns the complete summary of a repository, which may be outdated, or nil.
func (f summaryFilter) summaryOf(repository string) *repositorySummary {
	f.mu.Lock()
	r := f.repositories[repository]
	f.mu.Unlock()
	if r == nil || r.incomplete || !slices.Equal(r.scanners, f.search.scannersOf(repository)) {
		return nil
	}
	return r
}

// isUnchanged reports whether both the summary and the view include the write at a log index.
func (f summaryFilter) isUnchanged(r *repositorySummary, written uint64) bool {
	return written <= min(r.index, f.search.v.index)
}

func (f summaryFilter) excludesManifest(r *repositorySummary, m *manifestSummary) bool {
	switch {
	case m == nil || !f.isUnchanged(r, f.results[m.digest.slot()].Load()):
		return false
	case f.search.query.Unscanned:
		return m.state == summaryScanned && !r.hasOutdated(m.reported.Value(), f.scanners, f.search.now)
	}
	return f.excludesAll(m.variants)
}

func (f summaryFilter) excludesRepository(r *repositorySummary) bool {
	if !f.isUnchanged(r, f.contents[slotOf(r.name)].Load()) {
		return false
	}
	if r.precomputed != nil && !f.search.query.Unscanned {
		return f.excludesAll(r.precomputed.variants) && !f.hasResultsAfter(r, min(r.index, f.search.v.index))
	}
	return !slices.ContainsFunc(r.manifests, func(m manifestSummary) bool { return !f.excludesManifest(r, &m) })
}

// walkSummarized is like walk, but uses mayMatch and the limit n only in the repositories that have no summary.
func (s *imageSearch) walkSummarized(after []byte, n int, mayMatch func(repository string, d Digest) bool) (last []byte) {
	f, more, read := s.summaryFilter(), true, 0
	first, digest := cutName(after)
	for repository := range s.pullableRepositories(s.query.Scope, first) {
		r := f.summaryOf(repository)
		hasNoReports := !s.query.Unscanned && len(s.scannersOf(repository)) == 0
		if hasNoReports || (r != nil && f.excludesRepository(r)) {
			continue
		}
		if repository != first {
			digest = nil
		}
		prefix := nameKey(nil, rangeManifest, repository)
		s.v.scan(prefix, afterDigest(prefix, Digest(digest)), func(k, _ []byte) bool {
			d := Digest(k[len(prefix):])
			if r != nil {
				read++
				isSkipped := read%maxSkipped != 0 && f.excludesManifest(r, r.find(d))
				more = isSkipped || s.examine(repository, d)
				return more
			}
			more = !mayMatch(repository, d) || s.examine(repository, d)
			n--
			if more && n == 0 {
				last, more = slices.Clone(k[1:]), false
			}
			return more
		})
		if !more {
			break
		}
	}
	return last
}
