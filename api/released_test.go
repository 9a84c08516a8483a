package api

import (
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestReleasedLoggingAndMetricsNamesWork verifies that the released names work together: lines that a blocked output
// loses appear in the metrics and fail the health check.
func TestReleasedLoggingAndMetricsNamesWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unread, w := io.Pipe()
		queue := OpenLog(w)
		defer queue.Close()
		defer unread.Close()
		log, err := NewLogger(queue, LogConfig{Level: "debug"})
		if err != nil {
			t.Fatal(err)
		}
		m := NewMetrics()
		if err := m.WatchLog(log.With("node", "n1")); err != nil {
			t.Fatal(err)
		}
		if err := m.WatchWebhooks(func() WebhookFigures { return WebhookFigures{Halted: 3} }); err != nil {
			t.Fatal(err)
		}
		for range 100 {
			log.Debug(strings.Repeat("x", 100<<10))
		}
		time.Sleep(time.Minute)
		if LogCheck(log).Run(t.Context()) == nil {
			t.Error("the check passes although the log is not read")
		}
		debug := series(t, m, "pontoon_log_dropped_total")[0].GetCounter().GetValue() // the series are sorted by level name
		if want := queue.Dropped()[slog.LevelDebug]; want == 0 || debug != float64(want) {
			t.Errorf("the metric counts %v dropped lines, the queue %d", debug, want)
		}
		if got := series(t, m, "pontoon_webhook_halted")[0].GetGauge().GetValue(); got != 3 {
			t.Errorf("%v webhooks are halted, want 3", got)
		}
	})
}
