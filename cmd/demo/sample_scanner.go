package demo

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/opencontainers/go-digest"
)

// scannerConfig configures a scanner that prints prepared reports. Its argument is their directory. The scan of any other image
// fails, so that a user's own image never appears to be clean.
const scannerConfig = `scan:
  scanners:
    - name: sample-data
      repositories: [shop/api, shop/web, platform/base]
      databaseage: 87600h
      env: {REPORTS: %q}
      command:
        - sh
        - -c
        - cat "$REPORTS/$PONTOON_SCAN_DIGEST" 2>/dev/null || { echo the demo has results only for its sample images >&2; exit 1; }
`

// sampleVulnerabilities has one published vulnerability for some of the sample packages.
var sampleVulnerabilities = map[samplePackage]struct {
	id, severity       string
	score              float64
	fixed, description string
}{
	oldLog4j:  {"CVE-2021-44228", "Critical", 10, "2.15.0", "Log4Shell: a logged message can run remote code."},
	oldXZ:     {"CVE-2024-3094", "Critical", 10, "5.6.1+really5.4.5-1", "liblzma contains a backdoor."},
	oldAxios:  {"CVE-2024-39338", "High", 7.5, "1.7.4", "A relative URL allows server-side request forgery."},
	ncurses:   {"CVE-2023-50495", "Medium", 6.5, "", "A malformed terminal description causes a crash."},
	coreutils: {"CVE-2016-2781", "Low", 6.5, "", "A program can escape from chroot through the terminal."},
}

// The report format is specified in deploy/docs/reference/scanner-interface.md.
const (
	sampleReport = `{"scanner": {"name": "Sample data, not a real scan"},
 "properties": {"harbor.scanner-adapter/vulnerability-database-updated-at": %q},
 "vulnerabilities": [%s]}
`
	sampleReportEntry = `
  {"id": %q, "severity": %q, "preferred_cvss": {"score_v3": %g}, "package": %q, "version": %q, "fix_version": %q,
   "description": "Sample result. %s"}`
)

func (d *demo) reportDir() string { return filepath.Join(d.dir, "sample-reports") }

// writeReport prepares the scan result of an image. It must be called before the push, which starts the scan.
func (s *sample) writeReport(image digest.Digest, packages []samplePackage) {
	var entries []string
	for _, p := range packages {
		if v, ok := sampleVulnerabilities[p]; ok {
			entries = append(entries, fmt.Sprintf(sampleReportEntry, v.id, v.severity, v.score, p.name, p.version, v.fixed, v.description))
		}
	}
	report := fmt.Appendf(nil, sampleReport, s.started.Format(time.RFC3339), strings.Join(entries, ","))
	s.err = errors.Join(s.err, os.WriteFile(filepath.Join(s.reportDir, image.String()), report, 0o600))
}
