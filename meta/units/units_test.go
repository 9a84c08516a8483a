package units

import (
	"math"
	"slices"
	"testing"
)

func TestFiguresAreWrittenForPeople(t *testing.T) {
	got := []string{Bytes(1023), Bytes(1536), Bytes(math.MaxInt64), Duration(0), Duration(90 * Minute), Duration(14*Day + Second)}
	if want := []string{"1023 B", "1.5 KiB", "8.0 EiB", "0s", "1h30m", "14d"}; !slices.Equal(got, want) {
		t.Errorf("got %q, expected %q", got, want)
	}
}
