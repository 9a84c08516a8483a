package cli

import (
	"testing"
	"time"
)

func TestParsePastTime(t *testing.T) {
	now := time.Date(2026, 11, 26, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]time.Time{
		"now": now, "0s": now, "72h": now.Add(-72 * time.Hour), "2026-11-26": now.Add(-12 * time.Hour), "2026-11-26T11:00:00+01:00": now.Add(-2 * time.Hour),
	} {
		if got, err := parsePastTime(text, now); err != nil || !got.Equal(want) {
			t.Errorf("%s: got %v, %v", text, got, err)
		}
	}
	for _, bad := range []string{"", "-1h", "yesterday", "2026-11-27", "26.11.2026", "2026-11-26 13:00"} {
		if got, err := parsePastTime(bad, now); err == nil {
			t.Errorf("%q: got %v", bad, got)
		}
	}
}
