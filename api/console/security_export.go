package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"
)

const (
	securityExportPath = securityPath + "/export"
	// exportRows is the page size with which an export reads a list.
	exportRows = 1000
)

var (
	severityHeader = []string{"critical", "high", "medium", "low", "negligible", "unknown"}
	imageHeader    = []string{"repository", "digest", "platform", "tags", "last_pull"}
)

func (l securityList) exportAction(show string) action {
	href := linkWith(securityExportPath, l.filterValues(), []string{"show", show, "q", l.search})
	return action{Key: "security.export", ID: "export-" + cmp.Or(show, "matches"), Href: href}
}

// exportSecurity responds with all pages of a list as CSV.
func (c *Console) exportSecurity(v *visit) error {
	l := c.securityList(v)
	switch {
	case l.search != "":
		return l.exportMatches()
	case l.show == showViolations:
		return l.exportViolations()
	case l.show == showUnscanned:
		return l.exportImages("unscanned-images", []string{"scan"}, func(row csvRow, image *adminv1.ScannedImage) {
			row(strings.Replace(image.GetOutcome(), "done", "outdated", 1))
		})
	}
	return l.exportRanking(cmp.Or(l.show, showImages))
}

// eachPage calls read with the token of each page. read returns the next token.
func eachPage(read func(token string) (string, error)) error {
	token, err := read("")
	for token != "" && err == nil {
		token, err = read(token)
	}
	return err
}

// imageRecord returns the cells for imageHeader, followed by more.
func imageRecord(image listedImage, more ...string) []string {
	tags := strings.Join(image.GetTags(), " ")
	if image.GetTruncated() {
		tags += " (and more)"
	}
	return append([]string{image.GetRepository(), image.GetDigest(), image.GetPlatform(), tags, csvTime(image.GetLastPull())}, more...)
}

func csvNumber[N int32 | int64](n N) string { return strconv.FormatInt(int64(n), 10) }

// withSeverities appends the cells for severityHeader.
func withSeverities[N int32 | int64](findings map[string]N, record ...string) []string {
	for _, severity := range severityHeader {
		record = append(record, csvNumber(findings[severity]))
	}
	return record
}

func (l securityList) exportRanking(ranking string) error {
	header := map[string][]string{
		showImages:          slices.Concat(imageHeader, severityHeader),
		showProjects:        slices.Concat([]string{"project", "images", "vulnerable_images", "unscanned_images"}, severityHeader),
		showVulnerabilities: {"id", "severity", "cvss", "package", "images", "images_with_fix", "description"},
	}[ranking]
	return l.sendCoveredCSV("security-"+ranking, header, func(row csvRow) (*coverage, error) {
		var covered *adminv1.ScanCoverage
		write := func(res *adminv1.ExportSecurityOverviewResponse) bool {
			covered = res.GetCoverage()
			for _, image := range res.GetRankings().GetImages() {
				row(imageRecord(image, withSeverities(image.GetFindings())...)...)
			}
			for _, p := range res.GetRankings().GetProjects() {
				row(withSeverities(p.GetFindings(),
					p.GetProject(), csvNumber(p.GetImages()), csvNumber(p.GetVulnerable()), csvNumber(p.GetUnscanned()))...)
			}
			for _, w := range res.GetRankings().GetVulnerabilities() {
				f := w.GetVulnerability()
				row(f.GetId(), f.GetSeverity(), cvssText(f), f.GetPackage(),
					csvNumber(w.GetImages()), csvNumber(w.GetFixable()), f.GetDescription())
			}
			return true
		}
		req := &adminv1.ExportSecurityOverviewRequest{Filter: l.filter, Ranking: ranking}
		err := invokeStream(l.visit, l.console.api.Overview.ExportSecurityOverview, req, write)
		return scanCoverage(l.visit, covered), err
	})
}

// exportImages exports a search. Each row that write adds for an image starts with the cells for imageHeader.
func (l securityList) exportImages(name string, header []string, write func(csvRow, *adminv1.ScannedImage)) error {
	return l.sendCoveredCSV(name, slices.Concat(imageHeader, header), func(row csvRow) (*coverage, error) {
		covered := &adminv1.ScanCoverage{}
		err := eachPage(func(token string) (string, error) {
			res, err := l.images(exportRows, token, true)
			proto.Merge(covered, res.GetCoverage()) // keeps a gap of any page
			for _, image := range res.GetImages() {
				write(func(cells ...string) { row(imageRecord(image, cells...)...) }, image)
			}
			return res.GetNextPageToken(), err
		})
		return scanCoverage(l.visit, covered), err
	})
}

func (l securityList) exportMatches() error {
	header := []string{"id", "severity", "cvss", "package", "version", "fixed_in", "exemption", "suppressed_by_vex", "more_matches_omitted"}
	return l.exportImages("vulnerable-images", header, func(row csvRow, image *adminv1.ScannedImage) {
		for _, f := range image.GetVulnerabilities() {
			row(f.GetId(), f.GetSeverity(), cvssText(f), f.GetPackage(), f.GetVersion(), f.GetFixed(), f.GetExemption(),
				strconv.FormatBool(f.GetVexHonoured()), strconv.FormatBool(image.GetMore()))
		}
	})
}

func (l securityList) exportViolations() error {
	header := []string{"repository", "tag", "digest", "rule", "blocks_pulls", "reason"}
	return l.sendCoveredCSV("policy-violations", header, func(row csvRow) (*coverage, error) {
		all := &adminv1.ListViolationsResponse{}
		err := eachPage(func(token string) (string, error) {
			res, err := l.violations(exportRows, token, true)
			all.Access = res.GetAccess()
			all.Covered += res.GetCovered()
			all.Unchecked += res.GetUnchecked()
			for _, tag := range res.GetTags() {
				for _, r := range tag.GetRulings() {
					if r.GetStanding() == "unmet" {
						blocks := strconv.FormatBool(r.GetRefusesPulls())
						row(tag.GetRepository(), tag.GetTag(), tag.GetDigest(), r.GetRule(), blocks, r.GetWhy())
					}
				}
			}
			return res.GetNextPageToken(), err
		})
		return violationCoverage(l.visit, all, true), err
	})
}
