package metrics

import (
	"maps"
	"slices"
)

// WatchTasks registers the gauge for scheduled tasks. Each scrape calls source, which reports for each task that has a schedule
// whether the task is due.
func (r *Registry) WatchTasks(source func() map[string]bool) error {
	return watch(r, source, func(out Samples, due map[string]bool) {
		for _, task := range Each(out, slices.Collect(maps.Keys(due))) {
			out.With("task", task).Gauge("pontoon_task_due",
				"1 from the scheduled time of a task (backup, gc, retention) until the task has finished; absent without a schedule.",
				Bool(due[task]))
		}
	})
}
