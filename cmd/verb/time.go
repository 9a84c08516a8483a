package verb

import (
	"errors"
	"io"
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
	if age, ok := units.ParseDuration(text); ok && age >= 0 || text == "now" {
		return now.Add(-time.Duration(age)), true
	}
	return ParseTime(text, zone)
}

// WarnOfMinutes prints a warning if a flag that decides how long data is kept has a value such as 6m.
func WarnOfMinutes(w io.Writer, flag, value string) {
	if warning := units.MinutesWarning(value); warning != "" {
		Say(w, "warning: --%s: %s", flag, warning)
	}
}

// DurationFlag is a flag value that, unlike the duration flags of pflag, accepts days and weeks.
type DurationFlag time.Duration

// Duration sets *into to the default and returns a flag value that is stored there.
func Duration(into *time.Duration, def time.Duration) *DurationFlag {
	*into = def
	return (*DurationFlag)(into)
}

// Set implements pflag.Value.
func (d *DurationFlag) Set(text string) error {
	n, ok := units.ParseDuration(text)
	if !ok {
		return errors.New("expected a duration such as 30s, 12h or 7d")
	}
	*d = DurationFlag(n)
	return nil
}

// String implements pflag.Value.
func (d *DurationFlag) String() string {
	if *d == 0 {
		return "0" // pflag omits this default from the help, but not "0s"
	}
	return time.Duration(*d).String()
}

// Type implements pflag.Value.
func (*DurationFlag) Type() string { return "duration" }
