package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// judged is a word of the server's with how it is shown.
type judged struct {
	Tone tone
	Key  string
}

// judge makes a badge of a word about a signature, a scan, a rule or a finding. Only what is known to be well looks so.
func judge(word string) judged {
	j := judged{"plain", "look.word." + word}
	switch word {
	case "signed", "valid", "met", "done":
		j.Tone = good
	case "pending":
		j.Tone = info
	case "untrusted", "expired", "failed", "medium":
		j.Tone = warn
	case "revoked", "invalid", "unmet", "high", "critical":
		j.Tone = bad
	}
	return j
}

// verdictBadges are an image's verdict in a few words.
type verdictBadges struct {
	*adminv1.TagVerdict
	Signature judged
	// Counts has the severities that were found, the worst first.
	Counts []severityCount
	// Unmet says that a rule is not met, and Refused that pulls are refused for it.
	Unmet, Refused bool
}

type severityCount struct {
	Word  judged
	Count int32
}

// badgesOf answers nil for nil.
func badgesOf(verdict *adminv1.TagVerdict) *verdictBadges {
	if verdict == nil {
		return nil
	}
	b := &verdictBadges{TagVerdict: verdict, Signature: judge(verdict.GetSigned())}
	for s := metav1.Severity_SEVERITY_CRITICAL; s >= 0; s-- {
		if name := meta.SeverityName(s); verdict.GetFindings()[name] > 0 {
			b.Counts = append(b.Counts, severityCount{judge(name), verdict.GetFindings()[name]})
		}
	}
	for _, r := range verdict.GetRulings() {
		if r.GetStanding() == "unmet" {
			b.Unmet, b.Refused = true, b.Refused || r.GetRefusesPulls()
		}
	}
	return b
}

// Lesser counts the findings below the worst severity.
func (b *verdictBadges) Lesser() (n int32) {
	for _, c := range b.Counts[min(1, len(b.Counts)):] {
		n += c.Count
	}
	return n
}

// Whole says that every platform was scanned. Only then may a page say that nothing was found.
func (b *verdictBadges) Whole() bool { return b.GetScanned() > 0 && b.GetScanned() >= b.GetPlatforms() }

type verdictPage struct {
	Head imageHead
	*adminv1.ExplainVerdictResponse
	Verdict *verdictBadges
	outline *adminv1.Outline

	Search     searchBox
	Severities []choice
	// Findings are one page of the Matching ones. Unlisted are those that the call left out, not counting lesser severities.
	Findings []*findingRow
	Matching int
	Unlisted int32
	Narrowed bool
	Pager    pager
}

// findingRow is a vulnerability in a package, wherever the same was said of it.
type findingRow struct {
	*adminv1.Vulnerability
	Platforms []string
}

func (c *Console) verdict(v *visit) error {
	image, err := c.describe(v)
	if image == nil {
		return err
	}
	page := verdictPage{Head: c.imageHead(v, "verdict", image), outline: image.GetOutline(), Search: v.search("look.search.findings", "repository", "reference", "severity")}
	// By digest, so that a tag which moves meanwhile does not put one image's findings under another's name.
	page.ExplainVerdictResponse, err = ask(v, c.calls.Verdict.ExplainVerdict, &adminv1.ExplainVerdictRequest{
		Repository: page.Head.Repository.Name(), Reference: page.Head.Digest, Tag: page.Head.Tag, Severity: v.query("severity"),
	})
	if err != nil {
		return err
	}
	page.Verdict = badgesOf(page.GetImage())
	for _, name := range []string{"", "medium", "high", "critical"} {
		page.Severities = append(page.Severities, choice{Name: cmp.Or(name, "all"), URL: v.with("severity", name, "page", "") + "#findings", Chosen: name == v.query("severity")})
	}
	all := page.findings(strings.ToLower(v.query("q")))
	page.Matching, page.Narrowed = len(all), v.query("q") != "" || v.query("severity") != ""
	page.Findings, page.Pager = pageOf(v, all)
	for _, r := range page.GetReports() {
		page.Unlisted += r.GetUnlisted()
	}
	return v.render("verdict", page)
}

// findings answers those whose id or package has sought in it, the worst first.
func (p verdictPage) findings(sought string) (rows []*findingRow) {
	seen := map[[7]string]*findingRow{}
	for _, report := range p.GetReports() {
		platform := p.PlatformName(report.GetPlatform())
		for _, f := range report.GetFindings() {
			if !strings.Contains(strings.ToLower(f.GetId()+"\n"+f.GetPackage()), sought) {
				continue
			}
			key := [7]string{f.GetId(), f.GetSeverity(), f.GetPackage(), f.GetVersion(), f.GetFixed(), f.GetExemption(), f.GetVex() + strconv.FormatBool(f.GetVexHonoured())}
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

// pageOf cuts out the page that begins at the row which the parameter "page" counts to. Past the end it is the last.
func pageOf[Row any](v *visit, rows []Row) ([]Row, pager) {
	from, _ := strconv.Atoi(v.query("page")) // what is no number is the first page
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

// Judge is judge for the template.
func (verdictPage) Judge(word string) judged { return judge(word) }

// PlatformName answers the name of the platform that has the digest, or else that.
func (p verdictPage) PlatformName(digest string) string {
	for _, platform := range p.outline.GetPlatforms() {
		if platform.GetDigest() == digest {
			return cmp.Or(platform.GetName(), digest)
		}
	}
	return digest
}

func (f *findingRow) rank() metav1.Severity {
	severity, _ := meta.ParseSeverity(f.GetSeverity()) // an unknown one is the lowest
	return severity
}

// URL is empty unless the scanner gave one that a page may link to.
func (f *findingRow) URL() string { return foreignLink(f.GetLink()) }
