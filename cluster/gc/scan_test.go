package gc

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

// viewCounter counts the views of a ledger.
type viewCounter struct {
	meta.Ledger
	views int
}

func (l *viewCounter) View(ctx context.Context, read meta.Read, fn func(*meta.View) error) error {
	l.views++
	return l.Ledger.View(ctx, read, fn)
}

// TestScanBurstsShareAViewAndPause relies on the simulated clock: a burst takes no time, so each pause has the minimum
// length.
func TestScanBurstsShareAViewAndPause(t *testing.T) {
	inBubble(t, func(t *testing.T, w *fixture) {
		const blobs = 600 // each leaves a live key and a key marked for deletion, so the key scan needs several bursts
		for i := range blobs {
			w.push("a/x", fmt.Append(nil, "a layer that is pushed in parts, number ", i))
		}
		ledger, cfg := &viewCounter{Ledger: w.solo}, w.config()
		cfg.Ledger = ledger
		c := w.collector(cfg)
		c.limits.page, c.limits.rowsPerView, c.limits.rowsPerBurst, c.limits.pauseFactor = 10*blobs, 250, 100, 1
		if err := c.link(t.Context()); err != nil { // blobs are scanned only after linking
			t.Fatal(err)
		}
		took := func(action string, rests int, look func() error) {
			t.Helper()
			began := time.Now()
			ledger.views = 0
			if err := look(); err != nil || ledger.views != 1 || time.Since(began) != time.Duration(rests)*time.Millisecond {
				t.Errorf("%s: %v, %d views and rests of %v, expected one view and %d rests", action, err, ledger.views, time.Since(began), rests)
			}
		}
		took("blobs", 3, func() error {
			_, _, done, visited, err := c.findUnneeded(t.Context(), "", &activePushes{})
			if done || visited != 250 {
				t.Errorf("%d blobs were looked at, done %v; expected 250 and more to come", visited, done)
			}
			return err
		})
		took("keys", 2, func() error {
			page, err := c.findCondemned(t.Context(), "")
			if !page.done || len(page.rows) != blobs {
				t.Errorf("%d condemned keys, done %v; expected all %d", len(page.rows), page.done, blobs)
			}
			return err
		})
		began := time.Now()
		if _, _, err := c.Holds(t.Context()); err != nil || time.Since(began) != 0 {
			t.Errorf("Holds, for which somebody waits: %v, it rested for %v", err, time.Since(began))
		}
	})
}
