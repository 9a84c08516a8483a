package metrics

import (
	"log/slog"
	"strings"

	"github.com/pontoon-registry/pontoon/api/logging"
)

// WatchLog registers the counter of dropped log lines. It does nothing if log does not write to a [logging.Queue].
func (r *Registry) WatchLog(log *slog.Logger) error {
	queue := logging.QueueOf(log)
	if queue == nil {
		return nil
	}
	return watch(r, queue.Dropped, func(out Samples, dropped map[slog.Level]uint64) {
		for _, level := range []slog.Level{slog.LevelDebug, slog.LevelInfo, slog.LevelWarn, slog.LevelError} {
			out.With("level", strings.ToLower(level.String())).Counter("pontoon_log_dropped_total",
				"Log lines that were dropped because the output was not read in time, by level.", float64(dropped[level]))
		}
	})
}
