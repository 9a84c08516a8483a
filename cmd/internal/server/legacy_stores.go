package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/ahead"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
)

// OwnDriver is the driver of the cluster's own store: one of the two.
type OwnDriver struct {
	Bucket    *s3.Store
	Directory *fs.Store
}

// StoreWatcher hears of the storeCalls to one store.
type StoreWatcher interface {
	blobs.Observer
	blobs.Watcher
}

// LegacyStores are the stores of the settings.
type LegacyStores struct {
	Stores  []adopted.Store
	buckets []*s3.Store
}

// OpenLegacyStores opens each store, shielded as the cluster's own is (BLOB-5). watch is asked once for each name.
func OpenLegacyStores(ctx context.Context, all []config.OldStoreConfig, own OwnDriver, watch func(name string) StoreWatcher) (*LegacyStores, error) {
	o := &LegacyStores{}
	for _, c := range all {
		s := adopted.Store{Name: c.Name, Place: c.Place(), Redirect: !c.Storage.RedirectDisable, BytesPerSecond: c.Bandwidth}
		if c.Storage.Driver != "s3" {
			openLegacyDirectory(&s, c, own, watch(c.Name))
		} else if err := o.bucket(ctx, &s, c, own, watch(c.Name)); err != nil {
			return nil, errors.Join(fmt.Errorf("open store %s: %w", c.Name, err), o.Close())
		}
		o.Stores = append(o.Stores, s)
	}
	return o, nil
}

func openLegacyDirectory(s *adopted.Store, c config.OldStoreConfig, own OwnDriver, w StoreWatcher) {
	old := fs.OpenOld(c.Storage.Filesystem.RootDirectory)
	s.Glance = old.Glance
	s.Blobs = blobs.Limit(blobs.Meter(blobs.ReadOnly(old), w), storeCalls, storeWait, w) // no Retry: a directory that is not mounted stays so
	if own.Directory != nil {
		s.Copy = func(ctx context.Context, key string, size int64, to blobs.Name) (string, error) {
			return own.Directory.Link(ctx, old, key, size, to)
		}
	}
}

func (o *LegacyStores) bucket(ctx context.Context, s *adopted.Store, c config.OldStoreConfig, own OwnDriver, w StoreWatcher) (err error) {
	driver, bucket := c.Storage.S3.ForDriver(), own.Bucket // whose credentials are renewed
	if !c.Own {
		driver.Repeated = func() { w.Repeated("call") }
		if bucket, err = s3.Open(ctx, driver); err != nil {
			return err
		}
		o.buckets = append(o.buckets, bucket)
	}
	old := bucket.Old()
	s.Glance = old.Glance
	w.Opened(false)
	limited := blobs.Limit(blobs.Meter(blobs.ReadOnly(old), w), driver.MaxCalls, storeWait, w)
	// Ranges that are read ahead count against the memory of the cluster's own bucket, where there is one: the node's limits allow for that.
	s.Blobs = ahead.New(blobs.Retry(blobs.NewBreaker(limited, bucket.Probe, w), w), cmp.Or(own.Bucket, bucket), driver.Memory/8)
	if own.Bucket != nil {
		s.Copy = func(ctx context.Context, key string, size int64, to blobs.Name) (string, error) {
			return own.Bucket.Copy(ctx, old, key, size, to)
		}
	}
	return nil
}

// Close lets go of idle connections.
func (o *LegacyStores) Close() (err error) {
	for _, bucket := range o.buckets {
		err = errors.Join(err, bucket.Close())
	}
	return err
}

// Each storeCalls fn for each adopted store that the state of v serves layers from; it is for tools that work without a cluster. Of a store
// that the settings lack, or that is not the right one, every layer would seem to be missing: away hears why in its place.
func (o *LegacyStores) Each(ctx context.Context, v *meta.View, fn func(name string, store blobs.Store) error, away func(error) error) error {
	rows, err := v.AdoptedStores()
	if err != nil {
		return err
	}
	for _, row := range rows {
		if row.GetServed().GetBlobs() == 0 {
			continue
		}
		i := slices.IndexFunc(o.Stores, func(s adopted.Store) bool { return s.Name == row.Name })
		why := fmt.Errorf("add it to the stores setting: it is %s", strings.Join(row.GetPlaces(), ", "))
		if i >= 0 {
			why = o.Stores[i].Right(ctx, v)
		}
		if why != nil {
			err = away(fmt.Errorf("%d layers of this state are in the imported store %s, and were not checked: %w", row.GetServed().GetBlobs(), row.Name, why))
		} else {
			err = fn(row.Name, blobs.ReadOnly(o.Stores[i].Blobs))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// openOld opens the stores of registries that were there before. They are closed with s.
func (s *store) openOld(ctx context.Context, c *config.Config, m *api.Metrics) (err error) {
	directory, _ := s.objects.(*fs.Store)
	s.old, err = OpenLegacyStores(ctx, c.Stores, OwnDriver{Bucket: s.bucket, Directory: directory},
		func(name string) StoreWatcher { return storageMetrics{m, "adopted-" + name} })
	if err != nil {
		return errors.Join(err, s.close())
	}
	own := s.close
	s.close = func() error { return errors.Join(s.old.Close(), own()) }
	return nil
}
