package server

import (
	"context"
	"path/filepath"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/packages/pkgindex"
)

// openPackages creates the package index. It bypasses the layer cache, because it reads each document once.
func (r *registry) openPackages(context.Context) error {
	r.packages = pkgindex.New(pkgindex.Config{
		Dir:        filepath.Join(r.cfg.Cluster.DataDir, "packages"),
		Ledger:     r.ledger,
		Open:       r.blobReader(r.storeForClients(func(s blobs.Store) blobs.Store { return s })),
		CheckSpace: func() error { return r.node.Space().Err() },
		Log:        r.log,
	})
	return r.metrics.WatchPackageIndex(func() metrics.PackageIndexStats { return metrics.PackageIndexStats(r.packages.Stats()) })
}
