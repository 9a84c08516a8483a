package meta

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"unique"

	"github.com/pontoon-registry/pontoon/meta/units"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// overviewCache keeps a summary of every manifest in memory, because the security overview cannot read millions of
// vulnerabilities for each request. As in rowCache, Apply records the index of each write in a slot. A reader replaces the
// summaries whose slots have been written, so the overview is never older than its view.
type overviewCache struct {
	// contents and pulls have the writes to the manifests and pulls of repositories, and results those to the scan results of digests.
	contents, pulls [cacheSlots]atomic.Uint64
	results         [1 << 16]atomic.Uint64
	// lastResult is the highest index in results.
	lastResult atomic.Uint64

	mu           sync.Mutex // guards the fields below
	repositories map[string]*repositorySummary
	// variants only grows. numbers holds the position of each variant.
	variants []findingVariant
	numbers  map[findingVariant]uint32
	// images counts, for each variant, the images in repositories that have it.
	images []int32
}

// findingVariant is a vulnerability ID as one or more images have it.
type findingVariant struct {
	// names has the ID, the first package and the scanner, each followed by NUL.
	names string
	// rank is 1 plus the highest severity in the image, and fixableRank the same among the packages with a fix, or 0.
	rank, fixableRank uint8
	// searchRank replaces rank in a variant that exists only for searches: a suppressed vulnerability, or a further package without an ID.
	searchRank uint8
}

func (f findingVariant) split() (id, name, scanner string) {
	id, rest, _ := strings.Cut(f.names, "\x00")
	name, scanner, _ = strings.Cut(rest[:len(rest)-1], "\x00")
	return id, name, scanner
}

// repositorySummary describes a repository at a log index. It is immutable once it is cached.
type repositorySummary struct {
	name     string
	index    uint64
	scanners []string
	// manifests is sorted by digest. incomplete is true if some are not summarized yet.
	manifests  []manifestSummary
	incomplete bool
	// precomputed is nil for a small or incomplete summary.
	precomputed *precomputedTotals
}

type manifestSummary struct {
	digest   digestPrefix
	variants variantSet
	// reported is set if state is summaryScanned.
	reported unique.Handle[reportTimes]
	// counts and fixable are indexed by severity.
	counts, fixable [severityCount]uint16
	// pulled is the last pull in Unix seconds, including those of the indexes that contain the manifest.
	pulled uint32
	state  summaryState
	// See OverviewTotals.
	unsupported, truncated bool
}

// reportTimes has the reportTime for each of repositorySummary.scanners. Most manifests share one of a few values.
type reportTimes [maxScanners]int64

// digestPrefix is the start of a packed digest. It identifies a manifest in a quarter of the memory.
type digestPrefix [16]byte

func digestPrefixOf(d Digest) (p digestPrefix) {
	copy(p[:], d)
	return p
}

func (p digestPrefix) slot() uint16 { return binary.BigEndian.Uint16(p[1:]) }

type summaryState uint8

const (
	summaryUnread summaryState = iota
	summaryNoImage
	// summaryEmptyIndex is an index whose images are all absent. It counts as one unscanned image.
	summaryEmptyIndex
	summaryUnscanned
	summaryScanned
)

// invalidate records the writes of a command. index must be above that of every View.
func (c *overviewCache) invalidate(writes []write, index uint64) {
	for _, w := range writes {
		switch rest := w.key[1:]; w.key[0] {
		case rangePulls:
			repository, _, _ := strings.Cut(rest, "\x00")
			c.pulls[slotOf(repository)].Store(index)
		case rangeManifest:
			repository, _, _ := strings.Cut(rest, "\x00")
			c.contents[slotOf(repository)].Store(index)
		case rangeAttachments:
			_, rest, _ = strings.Cut(rest, "\x00")
			fallthrough
		case rangeReport: // written by every command that changes a vulnerability
			c.results[digestPrefixOf(Digest(rest)).slot()].Store(index)
			c.lastResult.Store(index)
		}
	}
}

// hasResultsAfter reports whether the scan results of a summarized manifest may have changed after a log index.
func (c *overviewCache) hasResultsAfter(r *repositorySummary, index uint64) bool {
	if c.lastResult.Load() <= index {
		return false
	}
	for i := range r.manifests {
		if c.results[r.manifests[i].digest.slot()].Load() > index {
			return true
		}
	}
	return false
}

// summarizer updates the cache from one view.
type summarizer struct {
	*overviewCache
	v        *View
	scanners []*metav1.Scanner
	// spent is called before a manifest is read. If it returns true, the manifest stays unread.
	spent func() bool
	// ignoresPulls allows summaries with outdated pulls, which most repositories of a busy registry have.
	ignoresPulls bool
}

func (v *View) summarizer(spent func() bool) summarizer {
	v.SkipHotRows()
	return summarizer{overviewCache: &v.backing.overview, v: v, scanners: v.scanners(), spent: spent}
}

// repository returns a summary that is at least as recent as the view.
func (s summarizer) repository(name string) *repositorySummary {
	next := &repositorySummary{name: name, index: s.v.index}
	for _, scanner := range s.scanners {
		if appliesTo(scanner.GetRepositories(), name) {
			next.scanners = append(next.scanners, scanner.GetName())
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.repositories == nil {
		s.repositories, s.numbers = map[string]*repositorySummary{}, map[findingVariant]uint32{}
	}
	old := s.repositories[name]
	switch {
	case old != nil && old.index > next.index:
		return old
	case old == nil || !slices.Equal(old.scanners, next.scanners):
		old = &repositorySummary{incomplete: true}
	}
	isOutdated := func(m manifestSummary) bool { return s.results[m.digest.slot()].Load() > old.index }
	hasSameManifests := !old.incomplete && s.contents[slotOf(name)].Load() <= old.index
	hasSamePulls := s.pulls[slotOf(name)].Load() <= old.index
	if hasSameManifests && (hasSamePulls || s.ignoresPulls) && !s.hasResultsAfter(old, old.index) {
		if !hasSamePulls || s.lastResult.Load() <= old.index {
			return old
		}
		next.manifests, next.precomputed = old.manifests, old.precomputed // with the newer index, the next call checks no manifest
		s.repositories[name] = next
		return next
	}
	if s.spent() {
		return &repositorySummary{name: name, incomplete: true}
	}
	s.readManifests(next, old, isOutdated)
	s.readPulls(next)
	s.readIndexes(next)
	next.precompute()
	if s.v.err == nil {
		s.replace(name, next)
	}
	return next
}

func (r *repositorySummary) find(d Digest) *manifestSummary {
	i, found := slices.BinarySearchFunc(r.manifests, digestPrefixOf(d), func(m manifestSummary, p digestPrefix) int {
		return bytes.Compare(m.digest[:], p[:])
	})
	if !found {
		return nil
	}
	return &r.manifests[i]
}

func (s summarizer) readManifests(next, old *repositorySummary, isOutdated func(manifestSummary) bool) {
	prefix := nameKey(nil, rangeManifest, next.name)
	shared := map[variantSet]variantSet{} // builds on one base image have the same vulnerabilities
	s.v.scan(prefix, nil, func(k, _ []byte) bool {
		d := Digest(k[len(prefix):])
		m := manifestSummary{digest: digestPrefixOf(d)}
		switch known := old.find(d); {
		case known != nil && known.state != summaryUnread && !isOutdated(*known):
			m = *known
			m.pulled = 0
		case s.spent():
			next.incomplete = true
		default:
			s.readResults(next, d, &m)
		}
		if m.state == summaryEmptyIndex {
			m.state = summaryNoImage // readIndexes checks it again
		}
		m.variants = cmp.Or(shared[m.variants], m.variants)
		shared[m.variants] = m.variants
		next.manifests = append(next.manifests, m)
		return true
	})
	next.manifests = slices.Clone(next.manifests) // drops the spare capacity
}

func (s summarizer) readResults(r *repositorySummary, d Digest, m *manifestSummary) {
	var results []scanResult
	byID := map[string]findingVariant{}
	var times reportTimes
	for i, scanner := range r.scanners {
		report := s.v.effectiveReport(d, scanner)
		times[i] = reportTime(report)
		if report.GetDatabaseTime() == 0 { // rounded up, or each manifest would have its own value
			times[i] = (times[i] + units.Hour - 1) / units.Hour * units.Hour
		}
		results = append(results, scanResult{report: report})
		m.truncated = m.truncated || report.GetOmitted() > 0
		if len(report.GetCounts()) > 0 || report.GetSuppressed() > 0 {
			s.readFindings(r.name, scanner, d, m, byID)
		}
	}
	switch state := scanStateOf(results); {
	case state == scanComplete:
		m.state, m.reported = summaryScanned, unique.Make(times)
	case len(s.v.manifest(r.name, d).GetChildren()) == 0 && s.v.natureIn(r.name, d).runnable():
		m.state, m.unsupported = summaryUnscanned, state == scanUnsupported
	default:
		m.state = summaryNoImage
	}
	m.variants = s.encode(byID)
}

// readFindings adds the vulnerabilities of one report that no VEX statement suppresses. As in Summary, each count is the maximum
// over the reports.
func (s summarizer) readFindings(repository, scanner string, d Digest, m *manifestSummary, byID map[string]findingVariant) {
	suppressed := map[string]bool{}
	for _, f := range s.v.attachments(repository, d, scanner).GetStatements() {
		suppressed[findingName(f)] = f.GetVexHonoured()
	}
	addForSearches := func(id, name string, severity metav1.Severity) {
		names := id + "\x00" + name + "\x00\x00"
		byID[names] = findingVariant{names: names, searchRank: max(byID[names].searchRank, 1+uint8(severity))}
	}
	var counts, fixable [severityCount]uint16
	prefix := reportKey(nil, rangeFinding, d, scanner)
	s.v.scan(prefix, nil, func(k, _ []byte) bool {
		rest := k[len(prefix):]
		class := rest[1]
		severity, id, name := cutFindingKey(rest)
		if class == classSuppressed || suppressed[string(rest[2:])] {
			addForSearches(id, name, severity)
			return true
		}
		variant, found := byID[id]
		if found {
			addForSearches("", name, severity)
		} else {
			variant.names = id + "\x00" + name + "\x00" + scanner + "\x00"
		}
		counts[severity]++
		variant.rank = max(variant.rank, 1+uint8(severity))
		if class == classFixable {
			fixable[severity]++
			variant.fixableRank = max(variant.fixableRank, 1+uint8(severity))
		}
		byID[id] = variant
		return true
	})
	for i := range severityCount {
		m.counts[i], m.fixable[i] = max(m.counts[i], counts[i]), max(m.fixable[i], fixable[i])
	}
}

func (s summarizer) encode(byID map[string]findingVariant) variantSet {
	numbers := make([]uint32, 0, len(byID))
	for _, variant := range byID { // the numbers are local to this node, so their order does not matter
		n, found := s.numbers[variant]
		if !found {
			n = uint32(len(s.variants))
			s.numbers[variant] = n
			s.variants, s.images = append(s.variants, variant), append(s.images, 0)
		}
		numbers = append(numbers, n)
	}
	return newVariantSet(numbers)
}

func (s summarizer) readPulls(r *repositorySummary) {
	prefix := nameKey(nil, rangePulls, r.name)
	s.v.scan(prefix, nil, func(k, value []byte) bool {
		row := &metav1.Pulls{}
		if m := r.find(Digest(k[len(prefix):])); m != nil && s.v.decode(k, value, row) {
			m.pulled = uint32(row.GetLastWallTime() / units.Second)
		}
		return true
	})
}

// readIndexes passes the pulls of indexes on to their manifests, and marks the indexes whose images are all absent.
func (s summarizer) readIndexes(r *repositorySummary) {
	children, sparse := map[*manifestSummary][]*manifestSummary{}, map[*manifestSummary]bool{}
	prefix := nameKey(nil, rangeChild, r.name)
	s.v.scan(prefix, nil, func(k, _ []byte) bool {
		d, parent := cutDigest(k[len(prefix):])
		switch child, index := r.find(d), r.find(Digest(parent)); {
		case index == nil:
		case child == nil:
			sparse[index] = true
		default:
			children[index] = append(children[index], child)
		}
		return true
	})
	// Starting with the latest pull, each manifest is updated at most once.
	stack := slices.SortedFunc(maps.Keys(children), func(a, b *manifestSummary) int { return cmp.Compare(a.pulled, b.pulled) })
	for len(stack) > 0 {
		index := stack[len(stack)-1]
		stack = stack[:len(stack)-1]
		for _, child := range children[index] {
			if child.pulled < index.pulled {
				child.pulled = index.pulled
				stack = append(stack, child)
			}
		}
	}
	for index := range sparse {
		if !slices.ContainsFunc(children[index], func(m *manifestSummary) bool { return m.state >= summaryUnscanned }) {
			index.state = summaryEmptyIndex
		}
	}
}

// PrepareOverview reads about n outdated summaries in the repositories from the given one on, so that requests for the overview
// need not. It returns the repository to continue with, or "" at the end. Without a scanner, it does nothing before the first
// such request.
func (v *View) PrepareOverview(from string, n int) (next string, err error) {
	s := v.summarizer(func() bool {
		n--
		return n < 0
	})
	s.mu.Lock()
	unused := len(s.scanners) == 0 && s.repositories == nil
	s.mu.Unlock()
	if unused {
		return "", v.err
	}
	exists := map[string]bool{}
	v.scanRange(nameKey(nil, rangeRepository, from), prefixKey(nil, rangeRepository+1), func(k, _ []byte) bool {
		name, _ := cutName(k[1:])
		exists[name] = true
		if s.repository(name).incomplete {
			next = name
		}
		return next == ""
	})
	s.mu.Lock()
	defer s.mu.Unlock()
	for name := range s.repositories {
		visited := name >= from && (next == "" || name < next)
		if visited && !exists[name] {
			s.replace(name, nil)
		}
	}
	return next, v.err
}
