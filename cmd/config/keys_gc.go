package config

import "time"

// Minimum durations, which only gc.unsafeshort lowers. minGrace covers the time between two requests of a push. minDelay
// is the lifetime of a presigned URL plus one hour (GC-6). minOrphanAge tolerates clock skew (GC-7).
const (
	minGrace     = time.Minute
	minDelay     = 80 * time.Minute
	minOrphanAge = 24 * time.Hour
	minUploadAge = time.Hour
	// minUnsafe is the minimum with gc.unsafeshort.
	minUnsafe = time.Second
)

func gcKeys(c *Config) []key {
	g := &c.GC
	return []key{
		{path: "gc.enabled", into: flag{&g.Enabled}, def: "true", doc: "Runs garbage collection while this node is the leader."},
		{
			path:  "gc.schedule",
			into:  text{&g.Schedule, gcSchedule},
			def:   "@every 6h",
			blank: true,
			doc: "When garbage collection runs: " +
				"a cron expression with five fields, @daily, @every and a duration, or never (only on request).",
		},
		{path: "gc.grace", into: duration{&g.Grace, minUnsafe, 30 * day}, def: "1h",
			doc: "How long pushed content is kept while no manifest refers to it. At least 1m, unless gc.unsafeshort is set."},
		{
			path: "gc.delay",
			into: duration{&g.Delay, minUnsafe, 90 * day},
			def:  "24h",
			doc: "How long unreferenced layers stay in storage before they are deleted. Backups keep them longer. " +
				"At least 1h20m, unless gc.unsafeshort is set.",
		},
		{path: "gc.uploads", into: duration{&g.Uploads, minUnsafe, 30 * day}, def: "24h",
			doc: "How long an unfinished upload is kept after its last request, and how long a running push can delay " +
				"garbage collection. At least 1h, unless gc.unsafeshort is set."},
		{path: "gc.orphans", into: duration{&g.Orphans, minUnsafe, 365 * day}, def: "24h",
			doc: "Minimum age at which an object that belongs to no known upload is deleted, or reported as a leftover. " +
				"At least 24h, unless gc.unsafeshort is set."},
		{
			path: "gc.untagged",
			into: flag{&g.Untagged},
			def:  "false",
			doc: "Deletes manifests that have no tag, belong to no index and are not attached to an existing image. " +
				"Warning: this deletes images that are pulled only by digest.",
		},
		{path: "gc.deletespersecond", into: number{&g.DeletesPerSecond, 1, 100_000}, def: "500",
			doc: "Maximum number of layers marked for deletion, and of objects deleted from storage, per second."},
		{
			path: "gc.unsafeshort",
			into: flag{&g.UnsafeShort},
			def:  "false",
			doc: "Allows gc.grace, gc.delay, gc.uploads and gc.orphans to be as short as 1s. " +
				"Warning: for tests only, because layers in use can be deleted.",
		},
	}
}

// gcSchedule validates gc.schedule.
func gcSchedule(s string) string {
	if s == "never" {
		return ""
	}
	return checkSchedule(s, "five cron fields such as 30 3 * * *, @daily, @every and a duration such as @every 6h, or never")
}

// checkGC enforces the minimum durations, which the key table cannot express, or warns that gc.unsafeshort disables them.
func (c *Config) checkGC(p *parser) {
	g := c.GC
	if g.UnsafeShort {
		p.notice(p.source["gc.unsafeshort"], "gc.unsafeshort",
			"DANGER: grace %v, delay %v, uploads %v and orphans %v are not checked against their minimums: "+
				"layers can be deleted while clients push or pull them. Use this only for tests",
			shortDuration(g.Grace), shortDuration(g.Delay), shortDuration(g.Uploads), shortDuration(g.Orphans))
		return
	}
	for _, limit := range []struct {
		path      string
		got, want time.Duration
	}{
		{"gc.grace", g.Grace, minGrace}, {"gc.delay", g.Delay, minDelay},
		{"gc.uploads", g.Uploads, minUploadAge}, {"gc.orphans", g.Orphans, minOrphanAge},
	} {
		if limit.got < limit.want {
			p.problem(limit.path, "got %s, must be at least %s, unless gc.unsafeshort is set (for tests only)",
				shortDuration(limit.got), shortDuration(limit.want))
		}
	}
}
