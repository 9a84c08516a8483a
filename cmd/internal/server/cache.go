package server

import (
	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/cmd/caching"
	"github.com/pontoon-registry/pontoon/cmd/faults"
)

// openCache puts the cache before the store of the registry. One that is off runs too: it removes what it held when it was on.
func (r *registry) openCache(registry *oci.Config, f *faults.Faults, metrics *api.Metrics) (err error) {
	c := r.cfg.ForCache(r.log)
	c.Disk = f.CacheDisk()
	r.cache, err = caching.New(c, r.node, caching.Layers{Ledger: registry.Ledger, Store: registry.Store, StoreName: registry.StoreName, Other: r.stores.Source})
	if err != nil || c.Size == 0 {
		return err
	}
	registry.Cache = r.cache
	return metrics.WatchCache(func() api.CacheFigures { return api.CacheFigures(r.cache.Figures()) })
}
