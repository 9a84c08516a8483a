package job

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRetryAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the time is 2000-01-01 00:00 UTC
		for value, want := range map[string]time.Duration{
			"": 0, "soon": 0, "-1": 0, "30": 30 * time.Second, "4000000000": time.Hour,
			"Sat, 01 Jan 2000 00:02:00 GMT": 2 * time.Minute, "Fri, 31 Dec 1999 00:00:00 GMT": 0,
		} {
			if got := RetryAfter(value); got != want {
				t.Errorf("RetryAfter(%q) = %v, want %v", value, got, want)
			}
		}
	})
}
