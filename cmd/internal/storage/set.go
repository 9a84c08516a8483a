package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/faults"
	"github.com/pontoon-registry/pontoon/cmd/internal/bucket"
	"github.com/pontoon-registry/pontoon/cmd/internal/tracing"
)

// Options configures Open. Faults and Tracing may be nil.
type Options struct {
	// Standby opens the section storage as the replica of another site, and ignores the section replica and the regions.
	Standby bool
	Metrics *metrics.Registry
	Faults  *faults.Faults
	Tracing *tracing.Tracing
	Log     *slog.Logger
}

// Set holds the configured stores of a node, and their roles.
type Set struct {
	// First and Second are the stores of the sections storage and replica, whatever their roles. Second may be nil.
	First, Second *Store
	// Regional has the stores by region, including First. It is empty without regional settings.
	Regional map[string]*Store
	legacy   *LegacyStores
	// all lists the open stores, except legacy.
	all []*Store

	cfg     *config.Config
	options Options
	state   atomic.Pointer[rolesState]
	// incomplete is true while the primary store may lack layers that were pushed before a swap.
	incomplete atomic.Bool
}

// Open opens the configured stores. It sends no request and creates nothing, so an unavailable store does not delay the start.
func Open(ctx context.Context, c *config.Config, o Options) (*Set, error) {
	label := "fs"
	if c.Storage.IsBucket() {
		label = c.Storage.Driver
	}
	first, err := openStore(ctx, c.Storage, storeOptions{section: c.StorageSection(), label: label, metrics: o.Metrics, log: o.Log})
	if err != nil {
		return nil, err
	}
	s := &Set{First: first, all: []*Store{first}, cfg: c, options: o}
	if s.legacy, err = first.openLegacy(ctx, c, o.Metrics); err != nil {
		return nil, err
	}
	first.Objects = o.Faults.Objects(first.Objects)
	if o.Standby { // A replica's layers are also read behind delete markers, and nothing may be written to it (STANDBY-3).
		first.bucket.SetReplica(true)
		first.health.probe = alwaysOK
	} else if err := s.openOthers(ctx); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.state.Store(&rolesState{Roles{Primary: s.First, Replica: s.Second}, make(chan struct{})})
	return s, nil
}

// openOthers opens the replica, or the stores of the other regions.
func (s *Set) openOthers(ctx context.Context) (err error) {
	if s.cfg.Replica.Configured() {
		if s.Second, err = s.openSecond(ctx); err != nil {
			return err
		}
		s.all = []*Store{s.Second, s.First}
	}
	if len(s.cfg.Regions) == 0 {
		return nil
	}
	s.Regional = map[string]*Store{s.cfg.Cluster.Region: s.First}
	for _, c := range s.cfg.OtherRegions() {
		store, err := openStore(ctx, c.Storage, storeOptions{
			section: c.Section, label: "region-" + c.Name, metrics: s.options.Metrics, log: s.options.Log.With("region", c.Name),
			noReadAhead: true, // Read-ahead discards bytes, and traffic between regions is charged.
		})
		if err != nil {
			return err
		}
		s.Regional[c.Name], s.all = store, append(s.all, store)
	}
	return nil
}

func (s *Set) openSecond(ctx context.Context) (*Store, error) {
	o := storeOptions{section: "replica", label: "replica", metrics: s.options.Metrics, log: s.options.Log}
	return openStore(ctx, s.cfg.Replica.Storage, o)
}

// Close closes all stores.
func (s *Set) Close() (err error) {
	for _, store := range s.all {
		err = errors.Join(err, store.close())
	}
	return err
}

// HasReplica reports whether a replica is configured.
func (s *Set) HasReplica() bool { return s.Second != nil }

// HasPrimaryStore reports whether the section storage names a primary store. After a swap, the section replica names it, and
// the section storage names the replica of the same cluster.
func (s *Set) HasPrimaryStore(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	id, _, err := s.First.mark(s.options.Log).Owner(ctx)
	if id != "" || err != nil || !s.cfg.Replica.Configured() {
		return id != "", err
	}
	marker, _, err := replica.ReadMarker(ctx, s.First.Objects)
	if err != nil {
		return false, err
	}
	second, err := s.openSecond(ctx)
	if err != nil {
		return false, err
	}
	id, _, err = second.mark(s.options.Log).Owner(ctx)
	return id == marker.Owner.Cluster, errors.Join(err, second.close())
}

// RenewCredentials switches the buckets and marker locations to the credentials in c.
func (s *Set) RenewCredentials(ctx context.Context, c *config.Config) (err error) {
	renew := func(section string, b *bucket.Bucket, settings *config.StorageConfig) {
		if settings != nil {
			err = errors.Join(err, s.renewCredentials(ctx, section, b, *settings))
		}
	}
	renewMarker := func(section string, l markerLocation, settings *config.StorageConfig) {
		renew(section, l.bucket, settings)
		if settings == nil || !settings.IsBucket() {
			return
		}
		for i, folder := range l.folders {
			renew(section, folder, new(settings.Below(bucket.MarkerFolders[i])))
		}
	}
	renew(c.StorageSection(), s.First.bucket, &c.Storage)
	for _, region := range c.OtherRegions() {
		if store := s.Regional[region.Name]; store != nil { // A new entry needs a restart.
			renew(region.Section, store.bucket, &region.Storage)
		}
	}
	renewMarker("storage.marker", s.First.markerLocation, c.Storage.Marker)
	if s.HasReplica() {
		renew("replica", s.Second.bucket, &c.Replica.Storage)
		renewMarker("replica.marker", s.Second.markerLocation, c.Replica.Storage.Marker)
	}
	return err
}

// renewCredentials switches b to the credentials in c. b is nil for a directory.
func (s *Set) renewCredentials(ctx context.Context, section string, b *bucket.Bucket, c config.StorageConfig) error {
	if b == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	section += "." + c.Driver
	changed, err := b.Renew(ctx, c.ForBucket())
	if err != nil {
		return fmt.Errorf("%s: %w", section, err)
	}
	if changed {
		s.options.Log.Info("new credentials are in use", "section", section)
	}
	return nil
}
