package meta

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// directLookups is the number of manifests whose search terms are looked up one by one. That is enough for a common
	// term or a small scope. The search then reads the terms of all reports in sequence, which is far cheaper per report.
	directLookups = 500
	// smallScope is the number of manifests up to which the search looks up all terms, so that the search of a project does not
	// depend on the size of the registry.
	smallScope = 5000
	// firstPageReports is the number of reports that the first page reads in sequence before it may end as unfinished. Later pages
	// read all reports, because that step cannot be resumed.
	firstPageReports = 120_000
	// stepsPerCandidate is the number of manifests that are read in sequence for each report that may match, before the
	// repositories of these reports are looked up. Such a lookup costs about ten steps.
	stepsPerCandidate = 2
	// maxMatches and maxPreviewed limit the vulnerabilities of one image, with and without a search text.
	maxMatches, maxPreviewed = 100, 3
	// maxImageNames limits the tags of one image, and its indexes.
	maxImageNames = 1000
)

// ImageQuery selects a page of images by their scan results.
type ImageQuery struct {
	SearchQuery
	// Text is a vulnerability's ID, or a package in the language of pkgquery. If it is empty,
	// every vulnerability matches unless a trusted VEX statement suppresses it.
	Text string
	// Aliases, unless it is nil, finds further packages for Text.
	Aliases PackageAliases
	// Severity is the lowest severity that matches.
	Severity metav1.Severity
	// Unscanned selects the images without a completed scan, or whose last scan failed or is outdated, instead.
	Unscanned bool
	// Fixable and PulledSince are as in OverviewQuery.
	Fixable     bool
	PulledSince int64

	// lookups, steps and reports override the number of direct lookups, the steps for all candidates and firstPageReports in tests.
	lookups, steps, reports int
}

// FoundImage is a single-platform image in a repository.
type FoundImage struct {
	Repository string
	Digest     Digest
	// Indexes contain the image. Tags are those of the image and of its indexes. Truncated is true if some are omitted.
	Indexes   []Digest
	Tags      []string
	Truncated bool
	// Platform is the name that an index gives the image, such as linux/arm64.
	Platform string
	// LastPull is the wall time of the last pull of the image or of one of its indexes, or 0.
	LastPull int64
	// Reports has an entry for each scanner that covers the repository, as View.ReportIn returns it.
	Reports []*metav1.Report
	// Matches are the most severe matching vulnerabilities. More is true if there are others.
	Matches []Match
	More    bool
}

// Match is a vulnerability with the repository's VEX status, and the name of the exemption that applies to it, if any.
type Match struct {
	*metav1.Finding
	Exemption string
	// Scanner is the first scanner that reported it.
	Scanner string
}

// imageSearch holds the state of one call of Browser.Images.
type imageSearch struct {
	Browser
	query  ImageQuery
	filter findingFilter
	now    int64
	page   searchPage[FoundImage]
	// indexed is true if a report without search terms has no vulnerabilities.
	indexed bool
	// scanners are the names of the scanners that cover repository.
	repository string
	scanners   []string
}

// Images returns a page of the images, tagged or not, in the repositories that the caller may pull from, sorted by
// repository and digest. Exemptions are evaluated at the wall time now.
func (b Browser) Images(q ImageQuery, now int64) (Page[FoundImage], error) {
	filter, err := newFindingFilter(q)
	if err != nil {
		return Page[FoundImage]{}, err
	}
	s := imageSearch{Browser: b, query: q, filter: filter, now: now, page: searchPage[FoundImage]{query: q.SearchQuery}}
	var after []byte
	if q.Token != "" {
		repository, digest, _ := strings.Cut(q.Token, "@")
		d, err := ParseDigest(digest)
		if err != nil || ParseRepository(repository) != nil {
			return Page[FoundImage]{}, invalidSearchToken(q.Token)
		}
		after = append(addName(nil, repository), d...)
	}
	b.v.usePrivateCache()
	s.indexed = b.v.searchIndexed()
	if q.Unscanned || !s.indexed || filter.packages != nil {
		s.walkSummarized(after, -1, func(string, Digest) bool { return true })
		return s.page.Page, b.v.err
	}
	after = s.walkSummarized(after, cmp.Or(q.lookups, s.lookupLimit()), s.hasTerms)
	if after != nil {
		s.searchCandidates(after)
	}
	return s.page.Page, b.v.err
}

// lookupLimit returns the number of manifests whose search terms are looked up one by one, or -1 for all.
func (s *imageSearch) lookupLimit() int {
	var manifests int64
	s.scanPullable(rangeRepository, s.query.Scope, nil, func(repository string, _, _ []byte) (skip, more bool) {
		manifests += s.v.repository(repository).GetManifests()
		return false, manifests <= smallScope
	})
	if manifests <= smallScope {
		return -1
	}
	return directLookups
}

func (s *imageSearch) scannersOf(repository string) []string {
	if repository != s.repository {
		all, _ := s.v.ScannersOf(repository) // the error is kept in v.err
		s.repository, s.scanners = repository, nil
		for _, scanner := range all {
			s.scanners = append(s.scanners, scanner.GetName())
		}
	}
	return s.scanners
}

// walk examines the manifests after a key for which mayMatch is true. If it stops because it has read n manifests, it
// returns the key of the last one. A negative n means no limit.
func (s *imageSearch) walk(after []byte, n int, mayMatch func(repository string, d Digest) bool) (last []byte) {
	s.scanPullable(rangeManifest, s.query.Scope, after, func(repository string, rest, _ []byte) (skip, more bool) {
		more = !mayMatch(repository, Digest(rest)) || s.examine(repository, Digest(rest))
		n--
		if more && n == 0 {
			last, more = append(addName(nil, repository), rest...), false
		}
		return len(s.scannersOf(repository)) == 0, more
	})
	return last
}

// hasTerms reports whether the search terms of one of a manifest's reports may match.
func (s *imageSearch) hasTerms(repository string, d Digest) bool {
	return slices.ContainsFunc(s.scannersOf(repository), func(scanner string) bool {
		terms, found := s.v.raw(reportKey(nil, rangeSearchTerms, d, scanner))
		return found && s.filter.mayMatch(terms)
	})
}

// searchCandidates reads the search terms of all reports, and then examines the manifests after a key that may match.
func (s *imageSearch) searchCandidates(after []byte) {
	candidates, budget, spent := map[Digest][]string{}, cmp.Or(s.query.reports, firstPageReports), false
	s.v.scan(prefixKey(nil, rangeSearchTerms), nil, func(k, terms []byte) bool {
		if s.filter.mayMatch(terms) {
			d, rest := cutDigest(k[1:])
			scanner, _ := cutName(rest)
			candidates[d] = append(candidates[d], scanner)
		}
		budget--
		spent = budget < 0 && s.query.Token == "" && s.query.Spent()
		return !spent
	})
	if spent {
		repository, d := cutName(after)
		s.page.Next, s.page.Unfinished = repository+"@"+Digest(d).String(), len(s.page.Items) < s.query.Size
		return
	}
	// A report by the scanner of another project must not affect the page token.
	isCandidate := func(repository string, d Digest) bool {
		return slices.ContainsFunc(candidates[d], func(scanner string) bool { return slices.Contains(s.scannersOf(repository), scanner) })
	}
	after = s.walk(after, cmp.Or(s.query.steps, 1+stepsPerCandidate*len(candidates)), isCandidate)
	if after == nil {
		return
	}
	for _, key := range s.manifestKeys(candidates, after) {
		repository, d := cutName(key)
		if s.mayPull(s.query.Scope, repository) && isCandidate(repository, Digest(d)) && !s.examine(repository, Digest(d)) {
			return
		}
	}
}

// manifestKeys returns the sorted keys, without the range's prefix, that the manifests have in any repository after a key.
func (s *imageSearch) manifestKeys(manifests map[Digest][]string, after []byte) (keys [][]byte) {
	var digests []string
	for d := range manifests {
		digests = append(digests, string(d))
	}
	slices.Sort(digests)
	links := cursorSpanning(s.v, rangeReference, digests)
	defer links.close()
	for _, d := range digests {
		for prefix := digestKey(nil, rangeReference, Digest(d)); links.advanceToPrefix(prefix); links.next() {
			key := links.it.Key()[len(prefix):]
			if _, manifest := cutName(key); string(manifest) == d && bytes.Compare(key, after) > 0 {
				keys = append(keys, bytes.Clone(key))
			}
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	return keys
}

// examine adds a manifest to the page if it matches, and reports whether the search goes on.
func (s *imageSearch) examine(repository string, d Digest) bool {
	return s.page.examine(repository+"@"+d.String(), func() (image FoundImage, found bool) {
		image.Repository, image.Digest = repository, d
		if s.query.Unscanned {
			found = s.isUnscanned(repository, d)
		} else {
			s.addMatches(&image)
			found = len(image.Matches) > 0
		}
		if found {
			s.describe(&image)
		}
		return image, found && image.LastPull >= s.query.PulledSince
	})
}

// isUnscanned reports whether a manifest is an image without a current scan, or an index whose images are all absent, as in a
// pull-through cache.
func (s *imageSearch) isUnscanned(repository string, d Digest) bool {
	if len(s.v.manifest(repository, d).GetChildren()) > 0 {
		present, all := s.v.leaves(repository, d)
		isAbsent := func(child Digest) bool { return s.v.manifest(repository, child) == nil }
		isImage := func(leaf Digest) bool { return s.v.natureIn(repository, leaf).runnable() }
		return slices.ContainsFunc(all, isAbsent) && !slices.ContainsFunc(present, isImage)
	}
	var results []scanResult
	scanners, _ := s.v.ScannersOf(repository) // the error is kept in v.err
	for _, scanner := range scanners {
		results = append(results, scanResult{scanner: scanner, report: s.v.effectiveReport(d, scanner.GetName())})
	}
	return (scanStateOf(results) != scanComplete || hasOutdated(results, s.now)) && s.v.natureIn(repository, d).runnable()
}

func (s *imageSearch) addMatches(image *FoundImage) {
	limit := maxMatches
	if s.filter.words == "" {
		limit = maxPreviewed
	}
	var all []Match
	for _, scanner := range s.scannersOf(image.Repository) {
		terms, found := s.v.raw(reportKey(nil, rangeSearchTerms, image.Digest, scanner))
		if (found && s.filter.mayMatch(terms)) || (!found && !s.indexed) {
			for _, f := range s.matching(image, scanner, limit+1) {
				all = append(all, Match{Finding: f, Scanner: scanner})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b Match) int { return bySeverity(a.Finding, b.Finding) })
	for _, match := range all {
		f := match.Finding
		switch {
		case slices.ContainsFunc(image.Matches, func(m Match) bool { return compareFindingNames(m.Finding, f) == 0 }):
		case len(image.Matches) == limit:
			image.More = true
		default:
			exemption, _ := s.v.Exemption(image.Repository, image.Digest, image.Digest, f, s.now) // the error is kept in v.err
			image.Matches = append(image.Matches, Match{f, exemption.GetName(), match.Scanner})
		}
	}
}

// matching returns the first n matching vulnerabilities of a report.
func (s *imageSearch) matching(image *FoundImage, scanner string, n int) (all []*metav1.Finding) {
	prefix, statements := reportKey(nil, rangeFinding, image.Digest, scanner), s.v.attachments(image.Repository, image.Digest, scanner)
	s.v.scanRange(prefix, prefixEnd(append(bytes.Clone(prefix), ^byte(s.filter.severity))), func(k, value []byte) bool {
		if !s.filter.matches(ManifestName{image.Repository, image.Digest}, k[len(prefix):]) {
			return true
		}
		f := &metav1.Finding{}
		s.v.decode(k, value, f)
		if s.query.Fixable && f.GetFixed() == "" {
			return true
		}
		statement := WithStatement(statements, f)
		f.Vex, f.VexHonoured = statement.GetVex(), statement.GetVexHonoured()
		if s.filter.words != "" || !f.GetVexHonoured() {
			all = append(all, f)
		}
		return len(all) < n
	})
	return all
}

// describe adds the reports, indexes, tags and platform of an image.
func (s *imageSearch) describe(image *FoundImage) {
	v, repository := s.v, image.Repository
	for _, scanner := range s.scannersOf(repository) {
		report, _ := v.ReportIn(repository, image.Digest, scanner) // the error is kept in v.err
		image.Reports = append(image.Reports, report)
	}
	v.addNames(image)
}

// DescribeImage returns an image with its indexes, tags and platform.
func (v *View) DescribeImage(repository string, d Digest) FoundImage {
	image := FoundImage{Repository: repository, Digest: d}
	v.addNames(&image)
	return image
}

func (v *View) addNames(image *FoundImage) {
	repository := image.Repository
	lineage := walkRelatives(image.Digest, func(from Digest, n int) []Digest { return v.parents(repository, from, n) })
	for _, d := range lineage.all {
		image.LastPull = max(image.LastPull, v.pulls(repository, d).GetLastWallTime())
		image.Tags = append(image.Tags, v.tagsOf(repository, d, 1+maxImageNames-len(image.Tags))...)
	}
	image.Indexes = lineage.all[1:]
	image.Truncated = lineage.cut || max(len(image.Tags), len(image.Indexes)) > maxImageNames
	image.Tags, image.Indexes = image.Tags[:min(len(image.Tags), maxImageNames)], image.Indexes[:min(len(image.Indexes), maxImageNames)]
	slices.Sort(image.Tags)
	if len(image.Indexes) > 0 {
		image.Platform = platformName(v.body(image.Indexes[0]), image.Digest)
	}
}

// platformName returns the platform that the body of an index gives one of its manifests, or "".
func platformName(body []byte, d Digest) string {
	var index struct {
		Manifests []struct {
			Digest   string
			Platform struct{ OS, Architecture, Variant string }
		}
	}
	_ = json.Unmarshal(body, &index) // the name is optional, and a large index has no body here
	for _, m := range index.Manifests {
		if m.Digest == d.String() && m.Platform.OS != "" {
			return Line(strings.TrimRight(m.Platform.OS+"/"+m.Platform.Architecture+"/"+m.Platform.Variant, "/"), 128)
		}
	}
	return ""
}
