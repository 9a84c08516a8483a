package server

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/scan"
	"github.com/pontoon-registry/pontoon/meta"
)

// openScans needs r.auth and r.proxy.
func (r *registry) openScans(ledger meta.Ledger, own blobs.Source, metrics *api.Metrics) error {
	c, err := r.cfg.ForScan()
	if err != nil {
		return err
	}
	c.Ledger, c.Log, c.Transport, c.Open, c.Scanned = ledger, r.log, r.egress.Transport, r.blobReader(own), metrics.ScanCounter()
	c.Token, c.User, c.Authority = r.auth.ScannerToken, auth.ScannerUser, r.trust.PublicCA
	c.Cache = r.proxy
	c.Registry = func() string {
		if r.registryURL() == "" { // nothing listens yet
			return ""
		}
		return strings.TrimSuffix(cmp.Or(r.cfg.Scan.Registry, r.cfg.HTTP.Host, r.registryURL()), "/")
	}
	if r.scans, err = scan.Open(c); err != nil {
		return err
	}
	r.node.Lead(cluster.Duty{Name: "scans", Run: func(ctx context.Context, _ cluster.Leadership) error { return r.scans.Lead(ctx) }})
	return errors.Join(metrics.WatchScanners(r.scans.Figures), metrics.WatchScanFailures(r.scans.Failures))
}
