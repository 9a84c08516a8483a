package api

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// CensusFigures are those of cluster/census.
type CensusFigures = struct {
	Signatures, Findings            map[string]int
	Scanned, Unscannable, Unscanned int
	Ruled, Unsigned, Gated          int
	Unwatched, Old                  int
}

// censusCollector shows the last count, if this node has one.
type censusCollector struct {
	source                                                    func() *CensusFigures
	images, findings, platforms, ruled, unmet, unwatched, old *prometheus.Desc
}

// WatchCensus makes every scrape ask source, which answers nil for no figures. Call it once.
func (m *Metrics) WatchCensus(source func() *CensusFigures) error {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, "On the leader: "+help, labels, nil)
	}
	return m.registry.Register(&censusCollector{
		source:    source,
		images:    desc("pontoon_verdict_images", "tagged images that are signed, unsigned, unverified, untrusted, expired, revoked or pending.", "signatures"),
		findings:  desc("pontoon_verdict_vulnerable_images", "tagged images by the highest severity of their vulnerabilities.", "severity"),
		platforms: desc("pontoon_verdict_platforms", "platforms of tagged images that have a scanner: scanned, unscannable or unscanned.", "scan"),
		ruled:     desc("pontoon_verdict_ruled_tags", "tags that a signature or vulnerability policy applies to."),
		unmet:     desc("pontoon_verdict_failing_tags", "tags whose image violates a rule, by kind: require (signatures) or gate (vulnerabilities).", "kind"),
		unwatched: desc("pontoon_verdict_unwatched_gates", "vulnerability policies that apply to repositories without a scanner."),
		old:       desc("pontoon_verdict_old_databases", "scanners whose database is older than their settings allow."),
	})
}

// Describe names every series.
func (c *censusCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{c.images, c.findings, c.platforms, c.ruled, c.unmet, c.unwatched, c.old} {
		ch <- desc
	}
}

// Collect has a series for each value of a label, also where that counts nothing.
func (c *censusCollector) Collect(ch chan<- prometheus.Metric) {
	f := c.source()
	if f == nil {
		return
	}
	show := func(desc *prometheus.Desc, n int, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(n), labels...)
	}
	for _, state := range []string{"signed", "unsigned", "unverified", "untrusted", "expired", "revoked", "pending"} {
		show(c.images, f.Signatures[state], state)
	}
	for _, severity := range []string{"critical", "high", "medium", "low", "negligible", "unknown"} {
		show(c.findings, f.Findings[severity], severity)
	}
	show(c.platforms, f.Scanned, "scanned")
	show(c.platforms, f.Unscannable, "unscannable")
	show(c.platforms, f.Unscanned, "unscanned")
	show(c.ruled, f.Ruled)
	show(c.unmet, f.Unsigned, "require")
	show(c.unmet, f.Gated, "gate")
	show(c.unwatched, f.Unwatched)
	show(c.old, f.Old)
}

// ExaminerFigures are those of cluster/examine.
type ExaminerFigures = struct {
	Examined, Failed uint64
	Waiting, Failing int
}

// WatchExaminer makes every scrape ask source. Call it once.
func (m *Metrics) WatchExaminer(source func() ExaminerFigures) error {
	figures := func(f ExaminerFigures) []figure {
		return []figure{
			{"pontoon_examinations_total", "Images whose signatures this node has verified as the leader.", float64(f.Examined), prometheus.CounterValue},
			{"pontoon_examination_failures_total", "Failed attempts of this node to read signatures.", float64(f.Failed), prometheus.CounterValue},
			{"pontoon_examinations_waiting", "On the leader: images whose signatures are waiting for verification.", float64(f.Waiting), prometheus.GaugeValue},
			{"pontoon_examinations_failing", "On the leader: images whose signatures cannot be read now.", float64(f.Failing), prometheus.GaugeValue},
		}
	}
	return m.registry.Register(&figureCollector{
		figures: func(time.Time) []figure { return figures(source()) },
		all:     figures(ExaminerFigures{}),
		descs:   map[string]*prometheus.Desc{},
	})
}
