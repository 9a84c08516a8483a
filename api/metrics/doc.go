// Package metrics provides a node's Prometheus registry and the metrics of the built-in features. Each feature has one file,
// which contains the names, help texts and labels of all its metrics.
//
// There are two kinds of metrics. Event metrics, such as the number of pushes, are updated through methods of [Registry] that
// satisfy small interfaces in other packages. Scrape-time metrics are computed from a stats value on each scrape; the Watch
// methods register them.
//
// A new feature does not change this package. It declares a collector in its own package and registers the collector with
// [Registry.Registerer]. [NewCollector] builds a collector from a stats value. Packages below cluster may not import this
// package, so they return the stats value, and the code that wires the feature into the node calls NewCollector.
//
// # Guarantees
//
//   - API-8: The number of series is bounded. Label values come from fixed lists or from the configuration, and a value that
//     is not in a fixed list is counted as "other". At most 500 projects have their own series. Repository names and user names
//     are never label values.
//   - All methods are safe for concurrent use.
//
// # Non-guarantees
//
//   - Metrics describe one node. They are not aggregated across the cluster, and counters restart at zero with the process.
//   - Metrics that are read from the metadata use the node's local state, which may lag behind the leader.
package metrics
