package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/pkgquery"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// statusBadge is the tone and translation key for a status from the server.
type statusBadge struct {
	Tone tone
	Key  string
}

// badgeFor returns the badge for the status of a signature, scan or policy, or for a severity. Only known good statuses
// get the good tone.
func badgeFor(word string) statusBadge {
	badge := statusBadge{"plain", "look.word." + word}
	switch word {
	case "signed", "valid", "met", "done":
		badge.Tone = good
	case "pending":
		badge.Tone = info
	case "untrusted", "expired", "failed", "medium":
		badge.Tone = warn
	case "revoked", "invalid", "unmet", "high", "critical":
		badge.Tone = bad
	}
	return badge
}

// verdictBadges summarizes an image's signature and scan results.
type verdictBadges struct {
	*adminv1.TagVerdict
	Signature statusBadge
	// Counts lists the severities found, highest first.
	Counts []severityCount
	// Violated is true if a policy is violated, and BlocksPulls if that blocks pulls.
	Violated, BlocksPulls bool
	// Encrypted is true if the image has an encrypted layer.
	Encrypted bool
}

type severityCount struct {
	Badge statusBadge
	Count int32
}

// badgesOf summarizes verdict. It returns nil if verdict is nil.
func badgesOf(verdict *adminv1.TagVerdict) *verdictBadges {
	if verdict == nil {
		return nil
	}
	b := &verdictBadges{TagVerdict: verdict, Signature: badgeFor(verdict.GetSigned())}
	for s := metav1.Severity_SEVERITY_CRITICAL; s >= 0; s-- {
		if name := meta.SeverityName(s); verdict.GetFindings()[name] > 0 {
			b.Counts = append(b.Counts, severityCount{badgeFor(name), verdict.GetFindings()[name]})
		}
	}
	for _, r := range verdict.GetRulings() {
		if r.GetStanding() == "unmet" {
			b.Violated, b.BlocksPulls = true, b.BlocksPulls || r.GetRefusesPulls()
		}
	}
	return b
}

// withOutline adds the facts that only the image's manifests provide. b may be nil.
func (b *verdictBadges) withOutline(outline *adminv1.Outline) *verdictBadges {
	if b != nil {
		b.Encrypted = outline.GetEncrypted()
	}
	return b
}

// LowerSeverityCount returns the number of vulnerabilities below the highest severity found.
func (b *verdictBadges) LowerSeverityCount() (n int32) {
	for _, c := range b.Counts[min(1, len(b.Counts)):] {
		n += c.Count
	}
	return n
}

// FullyScanned reports whether every platform has a current scan. Only then may a page state that no vulnerabilities were found.
// An encrypted image does not count, even if it has a report from an earlier release.
func (b *verdictBadges) FullyScanned() bool {
	return b.Scanned > 0 && b.Scanned >= b.Platforms && b.Outdated == 0 && !b.Encrypted
}

type verdictPage struct {
	Head imageHead
	*adminv1.ExplainVerdictResponse
	Security *verdictBadges
	outline  *adminv1.Outline
	// ScanPending is true while a requested scan of the image has not ended.
	ScanPending bool

	// SearchError replaces an empty result if the text is not a valid search.
	SearchError string

	Search     searchBox
	Severities []choice
	// Vulnerabilities is one page of the Matching vulnerabilities. Unlisted counts those that the API omitted, excluding
	// severities below the filter.
	Vulnerabilities []*findingRow
	Matching        int
	Unlisted        int32
	Filtered        bool
	Pager           pager
}

// findingRow is a vulnerability in a package, with all platforms for which it was reported identically.
type findingRow struct {
	*adminv1.Vulnerability
	Platforms []string
}

func (c *Console) verdict(v *visit) error {
	image, err := c.describe(v)
	if image == nil {
		return err
	}
	page := verdictPage{
		Head:    c.imageHead(v, "verdict", image),
		outline: image.GetOutline(),
		Search:  v.search("look.search.findings", "repository", "reference", "severity"),
	}
	// Query by digest, so that a tag that moves concurrently cannot show one image's vulnerabilities under another image.
	page.ExplainVerdictResponse, err = invoke(v, c.api.Verdict.ExplainVerdict, &adminv1.ExplainVerdictRequest{
		Repository: page.Head.Repository.Name(), Reference: page.Head.Digest, Tag: page.Head.Tag, Severity: v.query("severity"),
	})
	if err != nil {
		return err
	}
	// For a digest, ExplainVerdict also evaluates the rules of tags that the image does not have.
	page.Image.Rulings = page.outline.GetVerdict().GetRulings()
	page.Security = badgesOf(page.GetImage()).withOutline(page.outline)
	page.ScanPending = c.scanPending(v, page.Head.Repository, page.Head.Digest)
	for _, name := range []string{"", "medium", "high", "critical"} {
		page.Severities = append(page.Severities, choice{
			Name:     cmp.Or(name, "all"),
			URL:      v.with("severity", name, "page", "") + "#findings",
			Selected: name == v.query("severity"),
		})
	}
	matches, err := c.findingFilter(v, page.Head)
	if err != nil {
		return err
	}
	if _, err := meta.SearchedPackages(v.query("q")); err != nil {
		page.SearchError = err.Error()
	}
	all := page.findings(matches)
	page.Matching, page.Filtered = len(all), v.query("q") != "" || v.query("severity") != ""
	page.Vulnerabilities, page.Pager = pageOf(v, all)
	for _, r := range page.GetReports() {
		page.Unlisted += r.GetUnlisted()
	}
	return v.render("browse_security", page)
}

// findingFilter returns a filter for the vulnerabilities whose ID or package contains the search text, or whose package a search
// for that text finds.
func (c *Console) findingFilter(v *visit, image imageHead) (func(*adminv1.Vulnerability) bool, error) {
	text := strings.ToLower(v.query("q"))
	id := comparableID(text)
	contains := func(f *adminv1.Vulnerability) bool {
		return strings.Contains(strings.ToLower(f.GetId()+"\n"+f.GetPackage()), text) || comparableID(f.GetId()) == id
	}
	q, err := pkgquery.ParseVulnerability(text)
	if isPackage := err == nil && q != nil; !isPackage {
		return contains, nil
	}
	listed := map[string]bool{} // only package lists name source packages
	err = eachPage(func(token string) (string, error) {
		res, err := invoke(v, c.api.Package.ListPackages, &adminv1.ListPackagesRequest{
			Repository: image.Repository.Name(), Reference: image.Digest, Search: text, PageSize: exportRows, PageToken: token,
		})
		for _, p := range res.GetPackages() {
			listed[p.GetName()] = true
		}
		return res.GetNextPageToken(), err
	})
	return func(f *adminv1.Vulnerability) bool {
		return contains(f) || listed[f.GetPackage()] || q.Matches(pkgquery.Package{Name: f.GetPackage(), Version: f.GetVersion()})
	}, err
}

// comparableID removes the title and the separators from a vulnerability's ID, because pasted text often has other hyphens.
func comparableID(text string) string {
	id, _, _ := strings.Cut(strings.ToLower(text), ": ")
	return strings.Join(strings.FieldsFunc(id, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }), "")
}

// findings returns the matching vulnerabilities, most severe first.
func (p verdictPage) findings(matches func(*adminv1.Vulnerability) bool) (rows []*findingRow) {
	seen, descriptions := map[[7]string]*findingRow{}, map[string]string{}
	for _, report := range p.GetReports() {
		platform := p.PlatformName(report.GetPlatform())
		for _, f := range report.GetFindings() {
			f.Description = cmp.Or(f.GetDescription(), descriptions[f.GetId()]) // the API sends it once
			descriptions[f.GetId()] = f.GetDescription()
			if !matches(f) {
				continue
			}
			key := [7]string{
				f.GetId(),
				f.GetSeverity(),
				f.GetPackage(),
				f.GetVersion(),
				f.GetFixed(),
				f.GetExemption(),
				f.GetVex() + strconv.FormatBool(f.GetVexHonoured()),
			}
			if seen[key] == nil {
				seen[key] = &findingRow{Vulnerability: f}
				rows = append(rows, seen[key])
			}
			if row := seen[key]; !slices.Contains(row.Platforms, platform) {
				row.Platforms = append(row.Platforms, platform)
				slices.Sort(row.Platforms)
			}
		}
	}
	slices.SortStableFunc(rows, func(a, b *findingRow) int { return cmp.Compare(b.rank(), a.rank()) })
	return rows
}

// pageOf returns the page of rows that contains the offset in the parameter "page". An offset past the end selects the
// last page.
func pageOf[Row any](v *visit, rows []Row) ([]Row, pager) {
	from, _ := strconv.Atoi(v.query("page")) // an invalid offset selects the first page
	from = max(0, min(from, len(rows)-1)) / listRows * listRows
	var previous, next string
	if from > 0 {
		previous = strconv.Itoa(from - listRows)
	}
	to := min(from+listRows, len(rows))
	if to < len(rows) {
		next = strconv.Itoa(to)
	}
	return rows[from:to], pagerOf(v, previous, next)
}

// BadgeFor exposes badgeFor to the template.
func (verdictPage) BadgeFor(word string) statusBadge { return badgeFor(word) }

// PlatformName returns the name of the platform with the given digest, or else the digest.
func (p verdictPage) PlatformName(digest string) string {
	for _, platform := range p.outline.GetPlatforms() {
		if platform.GetDigest() == digest {
			return cmp.Or(platform.GetName(), digest)
		}
	}
	return digest
}

func (f *findingRow) rank() metav1.Severity {
	severity, _ := meta.ParseSeverity(f.GetSeverity()) // an unknown severity ranks lowest
	return severity
}

// URL returns the scanner's link if it is safe to link to, and otherwise "".
func (f *findingRow) URL() string { return externalLink(f.GetLink()) }

// Score returns the CVSS score, or "".
func (f *findingRow) Score() string { return cvssText(f.Vulnerability) }
