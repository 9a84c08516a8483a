package verb

import (
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta/units"
)

func TestPrintedTimesAreParsedInAnyZone(t *testing.T) {
	west := time.FixedZone("", -8*60*60)
	want := time.Date(2026, 11, 20, 8, 0, 0, 0, time.UTC)
	for _, text := range []string{
		units.Time(want.UnixNano()), want.String(), "2026-11-20 08:00 UTC", "2026-11-20T08:00:00Z", "2026-11-20t08:00:00.000z",
		"2026-11-20T09:00:00+01:00", "2026-11-20 09:00:00+01:00", "2026-11-20 09:00:00 +0100", "2026-11-20T13:30 +05:30", "2026-11-20T09:00+01",
		"2026-11-20", "2026-11-20 00:00", "2026-11-20T00:00", " 2026-11-20  00:00:00 ", "2026-11-20T00:00:00", "8d", "1w1d",
	} {
		if got, ok := ParseTimeOrAge(text, want.AddDate(0, 0, 8), west); !ok || !got.Equal(want) {
			t.Errorf("%q: got %v, %t, want %v", text, got, ok, want)
		}
	}
	for _, text := range []string{"", "UTC", "-1h", "20261120", "2026-11-31", "2026-11-20 09", "2026-11-20 09:00 CST"} {
		if got, ok := ParseTimeOrAge(text, want, west); ok {
			t.Errorf("%q: got %v, want an error", text, got)
		}
	}
}
