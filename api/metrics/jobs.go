package metrics

import adminv1 "github.com/pontoon-registry/pontoon/proto/pontoon/admin/v1"

// WatchJobs registers the metrics of background jobs. Each scrape calls source.
func (r *Registry) WatchJobs(source func() []*adminv1.JobHealth) error {
	return watch(r, source, func(out Samples, jobs []*adminv1.JobHealth) {
		for _, job := range Each(out, distinctJobs(jobs)) {
			// Prometheus sets the label "job", and Kubernetes discovery often sets "node".
			s := out.With("name", job.GetName()).With("member", job.GetNode())
			s.Gauge("pontoon_job_problems", "Problems that `pontoon status` lists for a background job of this node or the leader.",
				float64(len(job.GetProblems())))
			s.If(job.GetLastSuccess() != nil).Gauge("pontoon_job_last_success_timestamp_seconds",
				"When a background job last succeeded; absent if no success is known.", float64(job.GetLastSuccess().GetSeconds()))
			s.If(job.GetDue() != nil).Gauge("pontoon_job_due_timestamp_seconds",
				"When the next run of a background job is due; absent while it waits for an event.", float64(job.GetDue().GetSeconds()))
		}
	})
}

// distinctJobs returns the job with the most problems for each name and node. Two nodes can have the same name, and a
// repeated series would fail the whole scrape.
func distinctJobs(jobs []*adminv1.JobHealth) (out []*adminv1.JobHealth) {
	positions := map[[2]string]int{}
	for _, job := range jobs {
		key := [2]string{job.GetName(), job.GetNode()}
		switch i, seen := positions[key]; {
		case !seen:
			positions[key] = len(out)
			out = append(out, job)
		case len(job.GetProblems()) > len(out[i].GetProblems()):
			out[i] = job
		}
	}
	return out
}
