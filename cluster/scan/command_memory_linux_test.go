package scan

import (
	"strings"
	"testing"
)

func TestAScannerIsKilledAboveItsMemoryLimit(t *testing.T) {
	for size, want := range map[string]string{"1M": sampleResult, "64M": "needs more than 32 MiB of memory"} {
		p := script(t, `echo '`+sampleReport+`'; exec dd if=/dev/zero of=/dev/null count=1000 bs=`+size)
		p.memory = 32 << 20
		if got := outcomeOf(p.scan(t.Context(), scannerInfo{}, sampleTarget())); !strings.Contains(got, want) {
			t.Errorf("a buffer of %s: got %s", size, got)
		}
	}
}
