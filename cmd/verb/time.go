package verb

import (
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/meta/units"
)

// ParseTime parses a date or a time, such as 2026-11-20, 2026-11-20 09:00 or 2026-11-20T09:00:00+01:00. It accepts every
// format in which commands, error messages and the console print a time. A time without a zone is read in zone.
func ParseTime(text string, zone *time.Location) (time.Time, bool) {
	text, utc := strings.CutSuffix(strings.ToUpper(strings.TrimSpace(text)), "UTC")
	if utc {
		zone = time.UTC
	}
	fields := strings.Fields(text)
	if len(fields) > 1 && !strings.Contains(fields[0], "T") {
		fields = append([]string{fields[0] + "T" + fields[1]}, fields[2:]...)
	}
	text = strings.Join(fields, " ")
	for _, clock := range []string{"T15:04:05", "T15:04"} {
		for _, offset := range []string{"", "Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07"} {
			if t, err := time.ParseInLocation(time.DateOnly+clock+offset, text, zone); err == nil {
				return t, true
			}
		}
	}
	t, err := time.ParseInLocation(time.DateOnly, text, zone)
	return t, err == nil
}

// ParseTimeOrAge parses a time as ParseTime does, a duration before now such as 3d, or the word "now".
func ParseTimeOrAge(text string, now time.Time, zone *time.Location) (time.Time, bool) {
	if age, ok := units.ParseDuration(text); (ok && age >= 0) || text == "now" {
		return now.Add(-time.Duration(age)), true
	}
	return ParseTime(text, zone)
}
