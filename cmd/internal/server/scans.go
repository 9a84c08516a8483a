package server

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strings"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/cluster/census"
	"github.com/pontoon-registry/pontoon/cluster/scan"
)

// openScans creates the vulnerability scanning job. It needs r.auth and the proxy.
func (r *registry) openScans(context.Context) error {
	c, err := r.cfg.ForScan()
	if err != nil {
		return err
	}
	c.Ledger, c.Log, c.Transport = r.ledger, r.log, r.outbound.egress.Transport
	c.Cache, c.Scanned = r.ociConfig.Proxy, r.metrics.ScanCounter()
	c.Token, c.User, c.Authority = r.auth.ScannerToken, auth.ScannerUser, r.secrets.trust.PublicCA
	r.storage.ConfigureScans(&c)
	if r.cfg.Scan.Registry == "" {
		c.LoopbackOnlyTrivy = !r.cfg.ScansNeedCertificate()
		c.Loopback = http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
			r.listener.server.ServeHTTP(w, req) // The server is created later.
		})
	}
	c.Registry = func() string {
		if r.listener.registryURL() == "" { // not listening yet
			return ""
		}
		return strings.TrimSuffix(cmp.Or(r.cfg.Scan.Registry, r.cfg.HTTP.Host, r.listener.registryURL()), "/")
	}
	if r.scans, err = scan.Open(c); err != nil {
		return err
	}
	addLeaderJob(r.node, "scans", r.scans.Lead)
	r.addNodeJob(untilShutdown, "security-overview", func(ctx context.Context) error { return census.PrepareOverview(ctx, r.ledger) })
	return errors.Join(r.metrics.WatchScanners(r.scans.Figures), r.metrics.WatchScanFailures(r.scans.Failures))
}
