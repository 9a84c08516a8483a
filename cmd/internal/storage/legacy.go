package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/meta"
)

// OwnDriver holds the driver of the cluster's own store. At most one field is set.
type OwnDriver struct {
	Bucket    *bucket.Bucket
	Directory *fs.Store
}

// StoreWatcher observes the calls to one store.
type StoreWatcher interface {
	blobs.Observer
	blobs.Watcher
}

// LegacyStores holds the buckets and directories of earlier registries, as listed in the stores setting. Package
// cluster/adopted serves and migrates their layers.
type LegacyStores struct {
	Stores  []adopted.Store
	buckets []*bucket.Bucket
}

// OpenLegacyStores opens each store read-only, with a concurrency limit like that of the cluster's own store (BLOB-5). It
// calls watch once for each store. It sends no request to a store and creates nothing, so a node can start while a store
// is unavailable.
func OpenLegacyStores(
	ctx context.Context, all []config.OldStoreConfig, own OwnDriver, watch func(name string) StoreWatcher,
) (*LegacyStores, error) {
	l := &LegacyStores{}
	for _, c := range all {
		s := adopted.Store{
			Name:           c.Name,
			Place:          c.Place(),
			Normalize:      config.NormalizePlace,
			Redirect:       !c.Storage.RedirectDisable,
			BytesPerSecond: c.Bandwidth,
		}
		if !c.Storage.IsBucket() {
			openLegacyDirectory(&s, c, own, watch(c.Name))
		} else if err := l.openBucket(ctx, &s, c, own, watch(c.Name)); err != nil {
			return nil, errors.Join(fmt.Errorf("open store %s: %w", c.Name, err), l.Close())
		}
		l.Stores = append(l.Stores, s)
	}
	return l, nil
}

func openLegacyDirectory(s *adopted.Store, c config.OldStoreConfig, own OwnDriver, w StoreWatcher) {
	old := fs.OpenOld(c.Storage.Filesystem.RootDirectory)
	s.Glance = old.Glance
	// Retries cannot fix an unmounted directory.
	s.Blobs = decorate(blobs.ReadOnly(old), stackConfig{observer: w, watcher: w, maxCalls: maxDirectoryCalls, noRetry: true}).Blobs
	if own.Directory != nil {
		s.Copy = func(ctx context.Context, key string, size int64, to blobs.Name) (string, error) {
			return own.Directory.Link(ctx, old, key, size, to)
		}
	}
}

func (l *LegacyStores) openBucket(
	ctx context.Context, s *adopted.Store, c config.OldStoreConfig, own OwnDriver, w StoreWatcher,
) (err error) {
	b := own.Bucket // sharing the driver also shares renewed credentials
	if !c.Own {
		settings := c.Storage.ForBucket()
		settings.Repeated = func() { w.Repeated("call") }
		if b, err = bucket.Open(ctx, settings); err != nil {
			return err
		}
		l.buckets = append(l.buckets, b)
	}
	old := b.Old
	maxCalls, memory := c.Storage.Limits()
	s.Glance = old.Glance
	// Read-ahead buffers count against the memory limit of the cluster's own bucket, if there is one, because the node's
	// memory budget includes that limit.
	s.Blobs = decorate(blobs.ReadOnly(old), stackConfig{
		observer: w, watcher: w, maxCalls: maxCalls, probe: b.Probe, buffers: cmp.Or(own.Bucket, b), readAhead: memory / 8,
	}).Blobs
	if own.Bucket != nil && own.Bucket.Copy != nil {
		s.Copy = func(ctx context.Context, key string, size int64, to blobs.Name) (string, error) {
			return own.Bucket.Copy(ctx, old, key, size, to)
		}
	}
	return nil
}

// Close closes the idle connections to the buckets.
func (l *LegacyStores) Close() (err error) {
	for _, b := range l.buckets {
		err = errors.Join(err, b.Close())
	}
	return err
}

// Each calls fn for each legacy store from which the state in v serves layers. It is for commands that run without a
// cluster. If a store is not configured or is not the expected one, all its layers would appear to be missing, so Each
// calls unavailable with the reason instead of fn.
func (l *LegacyStores) Each(
	ctx context.Context, v *meta.View, fn func(name string, store blobs.Store) error, unavailable func(error) error,
) error {
	return l.each(ctx, v, fn, func(_ string, reason error) error { return unavailable(reason) })
}

func (l *LegacyStores) each(
	ctx context.Context, v *meta.View, fn func(name string, store blobs.Store) error, unavailable func(name string, reason error) error,
) error {
	rows, err := v.AdoptedStores()
	if err != nil {
		return err
	}
	for _, row := range rows {
		if row.GetServed().GetBlobs() == 0 {
			continue
		}
		i := slices.IndexFunc(l.Stores, func(s adopted.Store) bool { return s.Name == row.Name })
		reason := fmt.Errorf("add it to the stores setting: it is %s", strings.Join(row.GetPlaces(), ", "))
		if i >= 0 {
			reason = l.Stores[i].Right(ctx, v)
		}
		if reason != nil {
			err = unavailable(row.Name, fmt.Errorf("%d layers of this state are in the imported store %s, and were not checked: %w",
				row.GetServed().GetBlobs(), row.Name, reason))
		} else {
			err = fn(row.Name, blobs.ReadOnly(l.Stores[i].Blobs))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// openLegacy opens the legacy stores, which are then closed together with s. On error, it closes s.
func (s *Store) openLegacy(ctx context.Context, c *config.Config, m *metrics.Registry) (*LegacyStores, error) {
	// A directory gets copies. A hard link would keep its old date, which garbage collection takes for the time of the write (GC-11).
	legacy, err := OpenLegacyStores(ctx, c.Stores, OwnDriver{Bucket: s.bucket},
		func(name string) StoreWatcher { return storageMetrics{m, "adopted-" + name} })
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	closeOwn := s.close
	s.close = func() error { return errors.Join(legacy.Close(), closeOwn()) }
	return legacy, nil
}

// openLegacyStores connects the stores that were imported in place to the cluster.
func (m *Member) openLegacyStores() error {
	m.Imported = JoinLegacyStores(adopted.Config{
		Ledger:    m.ledger,
		Stores:    m.storesToMigrate(),
		Own:       jobStore{m.Stores.primaryBlobs(sharedBlobs), m},
		OwnName:   Name,
		Attempts:  m.Batch.Begin,
		Node:      m.cfg.Cluster.NodeName,
		Log:       m.log,
		Admit:     m.admitWrite,
		Replicate: m.replicateUncommitted,
		OwnKeys:   m.jobKeys,
	}, m.node)
	return m.metrics.WatchAdopted(func() metrics.AdoptedStats { return metrics.AdoptedStats(m.Imported.Figures()) })
}

// JoinLegacyStores connects a node's legacy stores to those of the other nodes and registers their leader job. Call it
// before the node runs.
func JoinLegacyStores(c adopted.Config, node *cluster.Node) *adopted.Stores {
	host := node.Transport()
	if host != nil {
		c.Peers = func(ctx context.Context) (peers []adopted.Peer) {
			for _, m := range node.Status(ctx).Members {
				if m.GetId() == node.ID() {
					continue
				}
				p := adopted.Peer{Name: cmp.Or(m.GetName(), m.GetId())}
				if conn, err := host.Conn(m.GetId(), transport.Control); err == nil && m.Reachable {
					p.Conn = conn
				}
				peers = append(peers, p)
			}
			return peers
		}
	}
	s := adopted.New(c)
	if host != nil {
		s.Serve(host.Registrar())
	}
	addLeaderJob(node, "imported-layers", s.Lead)
	return s
}
