package units

import (
	"strings"
	"testing"
	"time"
)

func TestParseDurationAcceptsDaysAndWeeks(t *testing.T) {
	for text, want := range map[string]int64{
		"7d": 7 * Day, " 2w ": 14 * Day, "1w2d3h": 9*Day + 3*Hour, "1.5d": 36 * Hour, "-1d12h": -36 * Hour, "0d": 0, "010d": 10 * Day,
		"1d0": Day, "1d+2h": 26 * Hour, "1d-0s": Day, "1d-0": Day, "1d+0": Day,
	} {
		if got, ok := ParseDuration(text); !ok || got != want {
			t.Errorf("%q: got %d, %t, want %d", text, got, ok, want)
		}
	}
	for _, text := range []string{"", "7", "d", "1d2", "1d+", "1d-1h", "--1d", "6M", "6mo", "1y", "7 d", "1e3d", "106752d", "99999999999999999999w"} {
		if got, ok := ParseDuration(text); ok {
			t.Errorf("%q: got %d, want an error", text, got)
		}
	}
}

func FuzzParseDurationAcceptsTheSyntaxOfGo(f *testing.F) {
	for _, text := range []string{
		"0", "-0", "+0", "+5s", "-1h30m", "1.5h", ".5s", "5.s", "010m", "0.08s", "1us", "1\u00b5s", "1\u03bcs", "3ms4ns", "30s1h",
		"9223372036854775807ns", "-9223372036854775808ns",
	} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		want, err := time.ParseDuration(text)
		got, ok := ParseDuration(text)
		// time.ParseDuration rounds each fraction through a float.
		if err == nil && (!ok || (time.Duration(got)-want).Abs() > time.Duration(strings.Count(text, "."))) {
			t.Errorf("%q: got %d, %t, want %d", text, got, ok, want)
		}
	})
}

func TestMinutesWarningOnlyForBareMinutes(t *testing.T) {
	for text, warns := range map[string]bool{
		"6m": true, " 120m ": true, "1.5m": true, "0m": false, "360s": false, "1h30m": false, "1w6m": false, "6ms": false, "": false,
	} {
		if got := MinutesWarning(text); strings.Contains(got, "months") != warns {
			t.Errorf("%q: got %q", text, got)
		}
	}
}
