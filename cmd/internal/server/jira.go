package server

import (
	"context"

	"github.com/pontoon-registry/pontoon/cluster/jira"
)

// openJira registers the leader job that opens Jira issues for vulnerabilities, if it is configured. It needs r.outbound.egress.
func (r *registry) openJira(context.Context) error {
	c, err := r.cfg.ForJira()
	if err != nil {
		return err
	}
	transport := r.outbound.egress.Transport()
	if r.cfg.Jira.HTTPProxy {
		transport = r.outbound.egress.ProxyTransport(r.outbound.httpProxy)
	}
	c.Ledger, c.Log, c.Transport = r.ledger, r.log, transport
	job := jira.New(c)
	if c.URL != "" {
		addLeaderJob(r.node, "jira", func(ctx context.Context) error {
			defer transport.CloseIdleConnections()
			return job.Lead(ctx)
		})
	}
	return r.metrics.WatchJira(job.Stats)
}
