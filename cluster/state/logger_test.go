package state

import (
	"bytes"
	"log/slog"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// TestStoreErrorsAreRateLimited checks that the first error is logged immediately, and that thousands per minute produce
// a few lines that count the suppressed errors.
func TestStoreErrorsAreRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		l := &storeLog{log: slog.New(slog.NewTextHandler(&out, nil))}
		for i := range 60_000 {
			l.Errorf("background error: %s, %d", syscall.EMFILE, i)
			time.Sleep(time.Millisecond)
		}
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		if len(lines) != 6 || !strings.Contains(lines[0], "too many open files, 0") || !strings.Contains(lines[1], "untold=9999") || !strings.Contains(lines[0], "level=WARN") {
			t.Errorf("%d lines, the first are %q", len(lines), lines[:min(2, len(lines))])
		}
	})
}
