package server

import (
	"context"
	"errors"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/stores"
	"github.com/pontoon-registry/pontoon/meta"
)

// openOld opens the stores of registries that were there before. They are closed with s.
func (s *store) openOld(ctx context.Context, c *config.Config, m *api.Metrics) (err error) {
	directory, _ := s.objects.(*fs.Store)
	s.old, err = stores.Open(ctx, c.Stores, stores.Own{Bucket: s.bucket, Directory: directory},
		func(name string) stores.Watcher { return storageMetrics{m, "adopted-" + name} })
	if err != nil {
		return errors.Join(err, s.close())
	}
	own := s.close
	s.close = func() error { return errors.Join(s.old.Close(), own()) }
	return nil
}

// openStores gives the node its adopted stores. Nothing is copied before r.same is there.
func (r *registry) openStores(ledger meta.Ledger, metrics *api.Metrics) error {
	r.stores = stores.Join(adopted.Config{
		Ledger: ledger, Stores: r.store.old.Stores, Own: r.store.blobs, OwnName: r.store.name, Node: r.cfg.Cluster.NodeName, Log: r.log,
		Admit: func(ctx context.Context) error { return r.same.Admit(ctx) },
	}, r.node)
	r.store.adopted = r.stores
	return metrics.WatchAdopted(func() api.AdoptedFigures { return api.AdoptedFigures(r.stores.Figures()) })
}
