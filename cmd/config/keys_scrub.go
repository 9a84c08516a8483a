package config

import "time"

// ScrubConfig holds the scrub section, which configures the verification of stored layers.
type ScrubConfig struct {
	// Enabled is "true", "false" or "auto", which means true unless the cluster was upgraded from a release without the scrub.
	Enabled  string
	Interval time.Duration
	// Bandwidth limits reading, in bytes per second.
	Bandwidth int64
	// Replica is true if the replica's copies are verified too.
	Replica bool
}

func scrubKeys(c *ScrubConfig) []key {
	return []key{
		{
			path: "scrub.enabled",
			into: text{&c.Enabled, oneOf("true", "false", "auto")},
			def:  "auto",
			doc: "Reads and verifies every layer once in each scrub.interval: true, false or auto. " +
				"auto is true unless the cluster was upgraded from a release without the scrub.",
		},
		{path: "scrub.interval", into: duration{&c.Interval, time.Second, 3650 * day}, def: "720h",
			doc: "Time over which one pass of the scrub is spread."},
		{path: "scrub.bandwidth", into: rate{byteSize{&c.Bandwidth, 1 << 10, 1 << 40}}, def: "64MiB",
			doc: "Maximum rate at which the scrub reads layers, also for `pontoon storage scrub`."},
		{
			path: "scrub.replica",
			into: flag{&c.Replica},
			def:  "true",
			doc: "Also verifies the replica's copy of each layer, and replaces a damaged copy. " +
				"This doubles the bytes that the scrub reads.",
		},
	}
}
