package units

import (
	"testing"
	"time"
)

func TestTimeMatchesPackageTime(t *testing.T) {
	for n := int64(0); n < 140*365*Day; n += 11*Day + 3671*Second {
		if got, want := Time(n), time.Unix(0, n).UTC().Format(time.DateTime+" MST"); got != want {
			t.Fatalf("got %s, expected %s", got, want)
		}
	}
}
