package storage

import (
	"context"
	"fmt"
	"io"

	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/scan"
	"github.com/pontoon-registry/pontoon/cmd/faults"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// ConfigureOCI gives the registry API its stores, and creates the layer cache. Call it once, before the node runs.
func (m *Member) ConfigureOCI(c *oci.Config) error {
	c.Store, c.Adopted = m.clientStore, m
	c.Regions, c.Attempts = m.regionsForPush(), m.Batch.Begin
	c.Owned, c.Admit, c.Elsewhere = m.Owner.checkCanMarkLost, m.admitWrite, m.checkNotElsewhere
	m.configureRegionalPulls(c)
	return m.openCache(c)
}

// ConfigureScans lets the scan job read layers and store reports.
func (m *Member) ConfigureScans(c *scan.Config) {
	c.Open, c.Store, c.StoreName = m.OpenBlob, jobStore{m.clientStore, m}, Name
	c.Admit, c.Attempts, c.Replicate = m.admitWrite, m.Batch.Begin, m.replicateUncommitted
}

// storeForClients returns the primary store with all decorators. injector may be nil.
func (m *Member) storeForClients(injector *faults.Faults) blobs.Store {
	return m.Stores.primaryBlobs(func(s *Store) blobs.Store {
		c := clientConfig{faults: injector, tracing: m.Stores.options.Tracing, admit: m.Identity.Admit, explain: s.explain}
		c.admitWrite = m.Identity.AdmitWrite
		if m.Regions != nil {
			c.fallback = m.Regions.Fallback
		} else if m.Stores.HasReplica() {
			c.fallback = m.Replicas[s].Fallback
		}
		return s.forClients(c)
	})
}

// Source returns the store with a name in the replicated state, with its fallback. Source and MayBeLost implement oci.Adopted.
func (m *Member) Source(name string) (blobs.Source, error) {
	if name == Name {
		return m.clientStore, nil
	}
	source, err := m.Imported.Source(name)
	if err != nil || !m.Stores.HasReplica() {
		return source, err
	}
	return m.currentReplica().FallbackSource(name, source), nil
}

// OpenBlob reads a blob from offset to its end. It bypasses the layer cache.
func (m *Member) OpenBlob(ctx context.Context, blob *metav1.Blob, offset int64) (io.ReadCloser, error) {
	return m.blobReader(m.clientStore)(ctx, blob, offset)
}

// DocumentReader returns a function like OpenBlob that consumes no injected faults, for indexing and browsing.
func (m *Member) DocumentReader() func(context.Context, *metav1.Blob, int64) (io.ReadCloser, error) {
	return m.blobReader(m.storeForClients(nil))
}

// blobReader returns a function that opens a blob at an offset, either in mainStore or in the legacy store that holds it.
func (m *Member) blobReader(mainStore blobs.Source) func(context.Context, *metav1.Blob, int64) (io.ReadCloser, error) {
	return func(ctx context.Context, blob *metav1.Blob, offset int64) (_ io.ReadCloser, err error) {
		store := mainStore
		if blob.GetStore() != Name {
			if store, err = m.Source(blob.GetStore()); err != nil {
				return nil, err
			}
		}
		return store.Open(ctx, blob.GetKey(), offset, blob.GetSize()-offset)
	}
}

// OpenLayerForAgent reads a layer from offset to its end, through the node's cache. A fill from another node would halve the
// rate of the whole swarm, because that node's link would carry the layer to this node as well as a stripe to an agent.
func (m *Member) OpenLayerForAgent(ctx context.Context, digest string, offset int64) (io.ReadCloser, error) {
	layers := CacheLayers{Ledger: m.ledger, Store: m.clientStore, StoreName: Name, Other: m.Source}
	layer, err := layers.find(ctx, digest)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil, fmt.Errorf("%w: %w", blobs.ErrNotFound, err)
	}
	if err != nil {
		return nil, err
	}
	return m.Cache.OpenWithoutPeers(ctx, layer, offset, layer.Size-offset)
}
