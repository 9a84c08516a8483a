// Package stores opens the buckets and directories of registries that were there before, as the setting `stores` names them, and has
// the verbs `pontoon import status`, `settle` and `give-up`.
//
// It promises that opening asks nobody and makes nothing, so that a node starts while such a store is away. What becomes of their
// layers is the matter of cluster/adopted; the verbs judge nothing.
package stores

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/ahead"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/meta"
)

// calls is how many calls to a directory may be in flight, wait how long one more waits for its turn (BLOB-5).
const (
	calls = 512
	wait  = 10 * time.Second
)

// Own is the driver of the cluster's own store: one of the two.
type Own struct {
	Bucket    *s3.Store
	Directory *fs.Store
}

// Watcher hears of the calls to one store.
type Watcher interface {
	blobs.Observer
	blobs.Watcher
}

// Opened are the stores of the settings.
type Opened struct {
	Stores  []adopted.Store
	buckets []*s3.Store
}

// Open opens each store, shielded as the cluster's own is (BLOB-5). watch is asked once for each name.
func Open(ctx context.Context, all []config.OldStoreConfig, own Own, watch func(name string) Watcher) (*Opened, error) {
	o := &Opened{}
	for _, c := range all {
		s := adopted.Store{Name: c.Name, Place: c.Place(), Redirect: !c.Storage.RedirectDisable, BytesPerSecond: c.Bandwidth}
		if c.Storage.Driver != "s3" {
			directory(&s, c, own, watch(c.Name))
		} else if err := o.bucket(ctx, &s, c, own, watch(c.Name)); err != nil {
			return nil, errors.Join(fmt.Errorf("open store %s: %w", c.Name, err), o.Close())
		}
		o.Stores = append(o.Stores, s)
	}
	return o, nil
}

func directory(s *adopted.Store, c config.OldStoreConfig, own Own, w Watcher) {
	old := fs.OpenOld(c.Storage.Filesystem.RootDirectory)
	s.Glance = old.Glance
	s.Blobs = blobs.Limit(blobs.Meter(blobs.ReadOnly(old), w), calls, wait, w) // no Retry: a directory that is not mounted stays so
	if own.Directory != nil {
		s.Copy = func(ctx context.Context, key string, size int64, to blobs.Name) (string, error) {
			return own.Directory.Link(ctx, old, key, size, to)
		}
	}
}

func (o *Opened) bucket(ctx context.Context, s *adopted.Store, c config.OldStoreConfig, own Own, w Watcher) (err error) {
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
	limited := blobs.Limit(blobs.Meter(blobs.ReadOnly(old), w), driver.MaxCalls, wait, w)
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
func (o *Opened) Close() (err error) {
	for _, bucket := range o.buckets {
		err = errors.Join(err, bucket.Close())
	}
	return err
}

// Each calls fn for each adopted store that the state of v serves layers from; it is for tools that work without a cluster. Of a store
// that the settings lack, or that is not the right one, every layer would seem to be missing: away hears why in its place.
func (o *Opened) Each(ctx context.Context, v *meta.View, fn func(name string, store blobs.Store) error, away func(error) error) error {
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

// Join introduces a node's stores to those of the other nodes, and gives it their duty. Call it before the node runs.
func Join(c adopted.Config, node *cluster.Node) *adopted.Stores {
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
	node.Lead(cluster.Duty{Name: "adopted", Run: func(ctx context.Context, _ cluster.Leadership) error { return s.Lead(ctx) }})
	return s
}
