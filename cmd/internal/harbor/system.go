package harbor

import (
	"regexp"
	"strconv"
)

// System describes the Harbor installation.
type System struct {
	// Version has the form v2.7.4-COMMIT. Custom builds may have any text.
	Version string `json:"harbor_version"`
	// Notary is true if Harbor stores Docker Content Trust signatures, which it could up to 2.8.
	Notary bool `json:"with_notary"`
}

var versionPattern = regexp.MustCompile(`^v?2\.(\d{1,3})\b`)

// Minor returns N for the version 2.N, and 0 for an unknown version.
func (s System) Minor() int {
	m := versionPattern.FindStringSubmatch(s.Version)
	if m == nil {
		return 0
	}
	minor, _ := strconv.Atoi(m[1]) // the pattern admits only numbers
	return minor
}
