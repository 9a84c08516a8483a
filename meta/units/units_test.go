package units

import (
	"math"
	"slices"
	"testing"
)

func TestFormatBytesAndDurations(t *testing.T) {
	got := []string{Bytes(1023), Bytes(1536), Bytes(math.MaxInt64), Duration(0), Duration(90 * Minute), Duration(14*Day + Second)}
	if want := []string{"1023 B", "1.5 KiB", "8.0 EiB", "0s", "1h30m", "14d"}; !slices.Equal(got, want) {
		t.Errorf("got %q, expected %q", got, want)
	}
}

func TestParseBytesIsExact(t *testing.T) {
	const refused = -1
	for text, want := range map[string]int64{
		"0": 0, "010": 10, "+64  MiB ": 64 << 20, "4.35GB": 4.35e9, "9223372036854775807": math.MaxInt64,
		"8192PiB": refused, "0.0001KiB": refused, "1e3": refused, "MiB": refused,
	} {
		if got, ok := ParseBytes(text); ok == (want == refused) || ok && got != want {
			t.Errorf("%q: got %d, %t", text, got, ok)
		}
	}
}
