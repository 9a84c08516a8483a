package harborcompat

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// reportType is the key of reports and overviews. It is the type that Harbor's Trivy adapter produces.
	reportType = "application/vnd.security.vulnerability.report; version=1.1"
	// maxReadFindings limits the vulnerabilities that one request reads, and maxMergedFindings the distinct ones of an artifact.
	maxReadFindings, maxMergedFindings = 500_000, 2 * meta.MaxFindings

	statusPending, statusSuccess, statusRunning, statusError = "Pending", "Success", "Running", "Error"
)

type scanOverview struct {
	Status   string       `json:"scan_status"`
	Severity string       `json:"severity,omitempty"`
	Summary  *scanSummary `json:"summary,omitempty"`
	Scanner  scanner      `json:"scanner,omitzero"`
	Ended    string       `json:"end_time,omitempty"`
}

type scanSummary struct {
	Total      int32            `json:"total"`
	Fixable    int32            `json:"fixable"`
	BySeverity map[string]int32 `json:"summary"`
	worst      metav1.Severity
}

func (s *scanSummary) add(severity metav1.Severity, fixable bool, n int32) {
	s.Total += n
	s.BySeverity[severityName(severity)] += n
	s.worst = max(s.worst, severity)
	if fixable {
		s.Fixable += n
	}
}

type scanner struct {
	Name    string `json:"name"`
	Version string `json:"version"`
}

type vulnerabilityReport struct {
	Generated       string          `json:"generated_at"`
	Scanner         scanner         `json:"scanner"`
	Severity        string          `json:"severity"`
	Vulnerabilities []vulnerability `json:"vulnerabilities"`
}

type vulnerability struct {
	ID          string   `json:"id"`
	Package     string   `json:"package"`
	Version     string   `json:"version"`
	Fixed       string   `json:"fix_version"`
	Severity    string   `json:"severity"`
	Description string   `json:"description"`
	Links       []string `json:"links"`
	Platforms   []string `json:"artifact_digests"`
}

func severityName(s metav1.Severity) string {
	name := meta.SeverityName(s)
	return strings.ToUpper(name[:1]) + name[1:]
}

// overallSeverity names the worst severity in an overview, where Harbor does not rank an unknown severity above none.
func overallSeverity(worst metav1.Severity) string {
	if worst == metav1.Severity_SEVERITY_UNSPECIFIED {
		return "None"
	}
	return severityName(worst)
}

// platformReport is the result of one scanner for one platform.
type platformReport struct {
	*metav1.Report
	platform meta.Digest
}

// readReports returns the reports of an artifact, newest first, once every scanner has scanned every platform that it supports. The
// status is empty if there is nothing to scan. A partial scan has statusError, and returns no report that would look clean.
func (c *call) readReports(d meta.Digest) (reports []platformReport, status string, err error) {
	scanners, readErr := c.view.ScannersOf(c.repository)
	platforms, err := c.view.Platforms(c.repository, d)
	var failed, pending, partial bool
	for _, platform := range platforms {
		partial = partial || c.view.IsPartlyScanned(c.repository, platform)
		for _, s := range scanners {
			switch row, err := c.view.PartialReportIn(c.repository, platform, s.GetName()); {
			case err != nil:
				return nil, "", err
			case row.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_UNSCANNABLE:
			case row.GetScanned() != nil:
				reports = append(reports, platformReport{row, platform})
			case row.GetOutcome() == metav1.ScanOutcome_SCAN_OUTCOME_FAILED:
				failed = true
			default:
				pending = true
			}
		}
	}
	switch {
	case failed:
		reports, status = nil, statusError
	case len(reports) > 0 && pending:
		reports, status = nil, statusRunning
	case partial:
		status = statusError
		reports = slices.DeleteFunc(reports, func(r platformReport) bool { return len(r.GetCounts()) == 0 })
	case len(reports) > 0:
		status = statusSuccess
	case pending:
		status = statusPending
	}
	slices.SortFunc(reports, func(a, b platformReport) int { return compareStamps(b.GetScanned(), a.GetScanned()) })
	return reports, status, cmp.Or(readErr, err)
}

func (r platformReport) describeScanner() scanner {
	program := r.GetProgram()
	if i := strings.LastIndexByte(program, ' '); i >= 0 {
		return scanner{program[:i], program[i+1:]}
	}
	return scanner{Name: program}
}

func (c *call) describeScans(d meta.Digest) (map[string]scanOverview, error) {
	reports, status, err := c.readReports(d)
	if err != nil || status == "" || status == statusPending {
		return nil, err
	}
	out := scanOverview{Status: status}
	if len(reports) > 0 {
		out.Summary, err = c.summarize(reports)
		out.Severity = overallSeverity(out.Summary.worst)
		out.Scanner = reports[0].describeScanner()
		out.Ended = formatTime(reports[0].GetScanned().GetWallTime())
	}
	return map[string]scanOverview{reportType: out}, err
}

// summarize counts the distinct vulnerabilities. For a single report, it reads none of them.
func (c *call) summarize(reports []platformReport) (*scanSummary, error) {
	out := &scanSummary{BySeverity: map[string]int32{}}
	if len(reports) == 1 {
		for _, count := range reports[0].GetCounts() {
			out.add(count.GetSeverity(), count.GetFixable(), count.GetCount())
		}
		return out, nil
	}
	merged, err := c.mergeFindings(reports)
	for _, f := range merged {
		out.add(f.GetSeverity(), f.GetFixed() != "", 1)
	}
	return out, err
}

// mergedFinding is a vulnerability in one version of a package, as the scanner with the highest rating reported it.
type mergedFinding struct {
	*metav1.Finding
	scanner   string
	platforms []string
}

// mergeFindings returns the distinct vulnerabilities of reports, except those that a trusted VEX statement suppresses.
func (c *call) mergeFindings(reports []platformReport) (all []*mergedFinding, _ error) {
	known := map[[3]string]*mergedFinding{}
	for _, r := range reports {
		findings, err := c.unsuppressedFindings(r)
		if err != nil {
			return nil, err
		}
		platform := r.platform.String()
		for _, f := range findings {
			key := [3]string{f.GetId(), f.GetPackage(), f.GetVersion()}
			merged := known[key]
			if merged == nil {
				merged = &mergedFinding{}
				known[key], all = merged, append(all, merged)
			}
			if f.GetSeverity() >= merged.GetSeverity() {
				merged.Finding, merged.scanner = f, r.GetScanner()
			}
			merged.platforms = append(merged.platforms, platform)
		}
		if c.readFindings > maxReadFindings || len(all) > maxMergedFindings {
			return nil, badRequest("there are too many vulnerabilities to merge: reduce page_size, or request one platform by its digest")
		}
	}
	return all, nil
}

func (c *call) unsuppressedFindings(r platformReport) ([]*metav1.Finding, error) {
	attachments, readErr := c.view.Attachments(c.repository, r.platform, r.GetScanner())
	findings, _, err := c.view.Findings(r.platform, r.GetScanner(), nil, meta.MaxFindings)
	c.readFindings += len(findings)
	isSuppressed := func(f *metav1.Finding) bool { return meta.WithStatement(attachments, f).GetVexHonoured() }
	return slices.DeleteFunc(findings, isSuppressed), cmp.Or(readErr, err)
}

// getVulnerabilities responds with an empty object until the scans are complete, because a partial list could pass a script's check.
func (c *call) getVulnerabilities() error {
	d, err := c.resolveReference()
	if err != nil {
		return err
	}
	reports, _, err := c.readReports(d)
	if err != nil {
		return err
	}
	out := map[string]vulnerabilityReport{}
	if len(reports) > 0 {
		out[reportType], err = c.describeVulnerabilities(reports)
	}
	return cmp.Or(err, respond(c, out))
}

func (c *call) describeVulnerabilities(reports []platformReport) (vulnerabilityReport, error) {
	out := vulnerabilityReport{
		Generated:       formatTime(reports[0].GetScanned().GetWallTime()),
		Scanner:         reports[0].describeScanner(),
		Severity:        "None",
		Vulnerabilities: []vulnerability{},
	}
	merged, err := c.mergeFindings(reports)
	slices.SortStableFunc(merged, func(a, b *mergedFinding) int { return cmp.Compare(b.GetSeverity(), a.GetSeverity()) })
	for _, f := range merged {
		advisory, err := c.view.Advisory(f.scanner, f.GetId())
		if err != nil {
			return out, err
		}
		slices.Sort(f.platforms)
		out.Vulnerabilities = append(out.Vulnerabilities, vulnerability{
			ID:          f.GetId(),
			Package:     f.GetPackage(),
			Version:     f.GetVersion(),
			Fixed:       f.GetFixed(),
			Severity:    severityName(f.GetSeverity()),
			Description: cmp.Or(advisory.GetDescription(), f.GetTitle()),
			Links:       strings.Fields(f.GetLink()),
			Platforms:   slices.Compact(f.platforms),
		})
	}
	if len(merged) > 0 {
		out.Severity = out.Vulnerabilities[0].Severity
	}
	return out, err
}
