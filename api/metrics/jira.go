package metrics

// JiraStats describes the job that opens Jira issues. It is identical to the type that cluster/jira returns.
type JiraStats = struct {
	Failing                     bool
	Waiting                     int
	Created, Comments, Failures uint64
}

// WatchJira registers the metrics of the Jira job. Each scrape calls source.
func (r *Registry) WatchJira(source func() JiraStats) error {
	return watch(r, source, func(out Samples, s JiraStats) {
		failing := 0.0
		if s.Failing {
			failing = 1
		}
		out.Gauge("pontoon_jira_failing",
			"On the leader: 1 if the last update of Jira failed, or the creation of an issue is unconfirmed.", failing)
		out.Gauge("pontoon_jira_waiting",
			"On the leader: pairs of a vulnerability and a repository that have no Jira issue yet.", float64(s.Waiting))
		out.Counter("pontoon_jira_issues_created_total", "Jira issues that this node created.", float64(s.Created))
		out.Counter("pontoon_jira_comments_total", "Comments that this node added to Jira issues.", float64(s.Comments))
		out.Counter("pontoon_jira_failures_total", "Failed updates of Jira on this node, including dropped comments.", float64(s.Failures))
	})
}
