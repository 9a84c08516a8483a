package metrics

import "github.com/pontoon-registry/pontoon/api/internal/budget"

// WatchMemoryBudget registers the metrics of the memory budget for requests.
func (r *Registry) WatchMemoryBudget(b budget.Budget) error {
	return watch(r, b.Stats, func(out Samples, pools []budget.Stats) {
		for _, s := range Each(out, pools) {
			pool := out.With("pool", s.Pool)
			pool.Gauge("pontoon_http_memory_limit_bytes", "Memory budget for requests, by pool.", float64(s.Size))
			pool.Gauge("pontoon_http_memory_reserved_bytes",
				"Estimated memory of the running requests. It can exceed the budget by one request.", float64(s.Reserved))
			pool.Gauge("pontoon_http_memory_waiting_requests", "Requests that are waiting for memory.", float64(s.Waiting))
			pool.Counter("pontoon_http_memory_rejected_total",
				"Requests that got 429 for lack of memory, or were cancelled while they waited.", float64(s.Rejected))
		}
	})
}
