package server

import (
	"context"
	"path/filepath"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cmd/internal/packages/pkgindex"
)

// openPackages creates the package index. It bypasses the layer cache, because it reads each document once.
func (r *registry) openPackages(context.Context) error {
	index := pkgindex.New(pkgindex.Config{
		Dir:        filepath.Join(r.cfg.Cluster.DataDir, "packages"),
		Ledger:     r.ledger,
		Open:       r.storage.DocumentReader(),
		CheckSpace: func() error { return r.node.Space().Err() },
		Log:        r.log,
	})
	r.adminConfig.Packages, r.adminConfig.PackageAliases = index, index
	r.addNodeJob(untilDrained, "packages", index.Run)
	return r.metrics.WatchPackageIndex(func() metrics.PackageIndexStats { return metrics.PackageIndexStats(index.Stats()) })
}
