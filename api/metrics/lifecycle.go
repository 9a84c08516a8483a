package metrics

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/pontoon-registry/pontoon/meta"
)

// lifecycleStats describes freezes, retention, quotas and the trash. A Known field is false if its group could not be read.
type lifecycleStats struct {
	freezesKnown bool
	freezes      int

	retentionKnown     bool
	waiting, scheduled bool
	lastRun            time.Duration // since the Unix epoch

	quotasKnown bool
	projects    []meta.Standing
	trashBytes  int64
}

// WatchLifecycle registers the metrics of quotas, the trash, freezes and retention. Each scrape reads this node's local state.
func (r *Registry) WatchLifecycle(ledger meta.Ledger) error {
	return watch(r, func() (s lifecycleStats) {
		_ = ledger.View(context.Background(), meta.Read{Local: true}, s.read) // metrics that cannot be read are omitted
		return s
	}, reportLifecycle)
}

func (s *lifecycleStats) read(v *meta.View) error {
	freezes, err := v.Freezes()
	s.freezesKnown, s.freezes = err == nil, len(freezes)
	retention, err := v.Retention()
	if err != nil {
		return err
	}
	s.retentionKnown, s.waiting = true, retention.Waiting(func(string) bool { return true }) != ""
	s.scheduled, s.lastRun = retention.Policy.GetSchedule() != "", time.Duration(retention.State.GetScheduled().GetWallTime())
	s.projects, s.trashBytes, err = fullestProjects(v.Quotas())
	s.quotasKnown = err == nil
	return err
}

func reportLifecycle(out Samples, s lifecycleStats) {
	out.If(s.freezesKnown).Gauge("pontoon_freezes", "Active freezes; `pontoon freeze list` shows them.", float64(s.freezes))
	out.If(s.retentionKnown).Gauge("pontoon_retention_waiting",
		"1 while scheduled retention waits for the approval of a plan.", Bool(s.waiting))
	out.If(s.scheduled).Gauge("pontoon_retention_last_run_timestamp_seconds",
		"When the last scheduled run ended, or the schedule was set; absent without one.", s.lastRun.Seconds())
	out.If(s.quotasKnown).Gauge("pontoon_trash_held_bytes",
		"Bytes that only deleted or replaced images need, summed over all projects.", float64(s.trashBytes))
	for _, project := range Each(out, s.projects) {
		for _, r := range quotaResources(project) {
			quota := out.With("project", project.Project).With("resource", r.name)
			quota.Gauge("pontoon_quota_usage",
				"Usage of projects with a quota: used_bytes, held_bytes (trash) and tags. Only the 500 fullest projects.", float64(r.used))
			quota.If(r.limit > 0).Gauge("pontoon_quota_limit",
				"Quota limits of those projects; absent where there is no limit.", float64(r.limit))
		}
	}
}

// fullestProjects returns the projects that are closest to a quota limit, at most maxProjects (API-8). It also returns the bytes
// in the trash of all projects.
func fullestProjects(quotas meta.Quotas) (projects []meta.Standing, trashBytes int64, err error) {
	for after, more := "", true; more; {
		var page []meta.Standing
		if page, more, err = quotas.List(after, maxProjects); err != nil {
			return nil, 0, err
		}
		for _, s := range page {
			after, trashBytes = s.Project, trashBytes+s.Held
			if s.Quota != nil && s.Project != meta.EachProject {
				projects = append(projects, s)
			}
		}
		slices.SortStableFunc(projects, func(a, b meta.Standing) int { return cmp.Compare(utilization(b), utilization(a)) })
		projects = projects[:min(len(projects), maxProjects)]
	}
	return projects, trashBytes, nil
}

type quotaResource struct {
	name        string
	used, limit int64 // a limit of 0 means unlimited
}

func quotaResources(s meta.Standing) [3]quotaResource {
	return [3]quotaResource{
		{"used_bytes", s.Used, s.Quota.GetBytes()},
		{"held_bytes", s.Held, s.Quota.GetHeld()},
		{"tags", s.Tags, s.Quota.GetTags()},
	}
}

// utilization returns the highest ratio of usage to limit among a project's resources.
func utilization(s meta.Standing) (highest float64) {
	for _, r := range quotaResources(s) {
		if r.limit > 0 {
			highest = max(highest, float64(r.used)/float64(r.limit))
		}
	}
	return highest
}
