package config

import (
	"strings"
	"testing"
)

func TestCacheIsOffByDefaultAndReservesMetadataSpace(t *testing.T) {
	const mib = 1 << 20
	for text, want := range map[string][2]int64{
		"":                                {0, 1024 * mib},
		"cache: {size: 5GiB, minfree: 0}": {5120 * mib, (2*128 + 64) * mib},
	} {
		if c := mustParse(t, "version: 0.1\n"+text).ForCache(nil); c.Size != want[0] || c.Keep != want[1] {
			t.Errorf("%q: got a size of %d with %d free, want %d", text, c.Size, c.Keep, want)
		}
	}
	if _, err := Parse("p.yml", []byte("version: 0.1\ncache: {size: 50}"), Host{}); err == nil || !strings.Contains(err.Error(), "add a unit") {
		t.Errorf("a size without a unit: %v", err)
	}
}
