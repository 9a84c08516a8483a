package cli

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
)

func TestOptionalDurationAcceptsDays(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"90d": 2160 * time.Hour, "1d12h": 36 * time.Hour, "2s": 2 * time.Second, never: 0, "0": -1, "90": -1, "-1h": -1, "": -1, "999999d": -1,
	} {
		var got *durationpb.Duration
		if err := (optionalDuration{&got, never}).Set(text); (err != nil) != (want < 0) || err == nil && got.AsDuration() != want {
			t.Errorf("%q: got %v, %v", text, got, err)
		}
	}
}
