package api

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// lifecycleCollector shows quotas, trash and retention as this node's own state has them.
type lifecycleCollector struct {
	ledger                                        meta.Ledger
	usage, limit, held, waiting, lastRun, freezes *prometheus.Desc
}

// WatchLifecycle makes every scrape ask for quotas, trash and retention. Call it once.
func (m *Metrics) WatchLifecycle(ledger meta.Ledger) error {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, labels, nil)
	}
	return m.registry.Register(&lifecycleCollector{
		ledger:  ledger,
		usage:   desc("pontoon_quota_usage", "Usage of projects with a quota: used_bytes, held_bytes (trash) and tags. Only the 500 fullest projects.", "project", "resource"),
		limit:   desc("pontoon_quota_limit", "Quota limits of those projects; absent where there is no limit.", "project", "resource"),
		held:    desc("pontoon_trash_held_bytes", "Bytes that only deleted or replaced images need, summed over all projects."),
		freezes: desc("pontoon_freezes", "Active freezes; `pontoon freeze list` shows them."),
		waiting: desc("pontoon_retention_waiting", "1 while scheduled retention waits for the approval of a plan."),
		lastRun: desc("pontoon_retention_last_run_timestamp_seconds", "When the last scheduled run ended, or the schedule was set; absent without one."),
	})
}

// Describe names every series.
func (c *lifecycleCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{c.usage, c.limit, c.held, c.waiting, c.lastRun, c.freezes} {
		ch <- desc
	}
}

// Collect leaves out what cannot be read.
func (c *lifecycleCollector) Collect(ch chan<- prometheus.Metric) {
	show := func(desc *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
	}
	_ = c.ledger.View(context.Background(), meta.Read{Local: true}, func(v *meta.View) error {
		if all, err := v.Freezes(); err == nil {
			show(c.freezes, float64(len(all)))
		}
		r, err := v.Retention()
		if err != nil {
			return err
		}
		show(c.waiting, truth(r.Waiting(func(string) bool { return true }) != ""))
		if r.Policy.GetSchedule() != "" {
			show(c.lastRun, time.Duration(r.State.GetScheduled().GetWallTime()).Seconds())
		}
		projects, held, err := fullest(v.Quotas())
		if err != nil {
			return err
		}
		show(c.held, float64(held))
		for _, s := range projects {
			for _, r := range resources(s) {
				if show(c.usage, float64(r.has), s.Project, r.name); r.limit > 0 {
					show(c.limit, float64(r.limit), s.Project, r.name)
				}
			}
		}
		return nil
	})
}

// fullest answers the maxProjects that are nearest to a limit (API-8), and the bytes that all projects hold.
func fullest(q meta.Quotas) (projects []meta.Standing, held int64, err error) {
	for after, more := "", true; more; {
		var page []meta.Standing
		if page, more, err = q.List(after, maxProjects); err != nil {
			return nil, 0, err
		}
		for _, s := range page {
			if after, held = s.Project, held+s.Held; s.Quota != nil && s.Project != meta.EachProject {
				projects = append(projects, s)
			}
		}
		slices.SortStableFunc(projects, func(a, b meta.Standing) int { return cmp.Compare(fullness(b), fullness(a)) })
		projects = projects[:min(len(projects), maxProjects)]
	}
	return projects, held, nil
}

type resource struct {
	name       string
	has, limit int64
}

func resources(s meta.Standing) [3]resource {
	return [3]resource{{"used_bytes", s.Used, s.Quota.GetBytes()}, {"held_bytes", s.Held, s.Quota.GetHeld()}, {"tags", s.Tags, s.Quota.GetTags()}}
}

func fullness(s meta.Standing) (most float64) {
	for _, r := range resources(s) {
		if r.limit > 0 {
			most = max(most, float64(r.has)/float64(r.limit))
		}
	}
	return most
}

// refused counts a request if a project's quota refused it. refusal may be nil.
func (m *Metrics) refused(refusal *meta.Error) {
	if refusal != nil && refusal.Kind == metav1.Kind_KIND_QUOTA && refusal.Noun == metav1.Noun_NOUN_PROJECT {
		m.overQuota.Inc()
	}
}
