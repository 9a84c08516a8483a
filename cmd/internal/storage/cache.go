package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/cache"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openCache creates the layer cache and adds it to ociConfig. A disabled cache is created and run too, so that it removes
// the files from when it was enabled.
func (m *Member) openCache(ociConfig *oci.Config) (err error) {
	c := m.cfg.ForCache(m.log)
	c.Disk = m.faults.CacheDisk()
	peers := func() []string { return livePeers(m.node) }
	if m.Regions != nil {
		peers = func() []string {
			live, _ := regionPeers{m.node}.Nodes(m.Regions.Home())
			return live
		}
	}
	m.Cache, err = newCache(c, m.node, peers, CacheLayers{
		Ledger: ociConfig.Ledger, Store: m.clientStore, StoreName: Name, Other: m.Source, Recent: ociConfig.RecentPulls,
	})
	if err != nil || c.Size == 0 {
		return err
	}
	ociConfig.Cache = m.Cache
	return m.metrics.WatchCache(func() metrics.CacheStats { return metrics.CacheStats(m.Cache.Figures()) })
}

// CacheLayers tells a cache where layers are stored and whether they are still needed.
type CacheLayers struct {
	Ledger meta.Ledger
	Store  blobs.Store
	// StoreName is the name of Store in the replicated state.
	StoreName string
	// Other returns the store with any other name.
	Other func(name string) (blobs.Source, error)
	// Recent is oci.Config.RecentPulls.
	Recent bool
}

// NewCache returns the layer cache of node, connected to the caches of the other nodes. Call it before the node runs.
//
// The cache has no timer of its own: it is driven by the node's disk space checks. Requests between caches are not
// authorized per repository, because the requesting node has already authorized its client and every node can read the
// store.
func NewCache(c cache.Config, node *cluster.Node, layers CacheLayers) (*cache.Cache, error) {
	return newCache(c, node, func() []string { return livePeers(node) }, layers)
}

func newCache(c cache.Config, node *cluster.Node, peers func() []string, layers CacheLayers) (*cache.Cache, error) {
	c.Find, c.Unneeded = layers.find, layers.unneeded
	host := node.Transport()
	shared := host != nil && (c.Size > 0 || c.Transit > 0)
	if shared {
		c.Peers = cachePeers{
			nodes: func() (string, []string) { return node.ID(), peers() },
			conn:  func(id string) (grpc.ClientConnInterface, error) { return host.Conn(id, transport.Bulk) },
		}
	}
	layerCache, err := cache.New(c)
	if err != nil {
		return nil, err
	}
	if shared {
		serveCache(host.Registrar(), layerCache)
	}
	node.AfterLook(func(free int64) {
		applied, _ := node.State()
		layerCache.Tick(free, applied)
	})
	return layerCache, nil
}

// livePeers returns the IDs of the cluster's other nodes that gossip considers alive.
func livePeers(node *cluster.Node) (ids []string) {
	if g := node.Gossip(); g != nil {
		for _, p := range g.Peers() {
			if p.ClusterID == node.ClusterID() {
				ids = append(ids, p.ID)
			}
		}
	}
	return ids
}

// find returns the location of a layer. It does not use a local read, which could miss a layer that was just pushed.
func (l CacheLayers) find(ctx context.Context, digest string) (blobs.Layer, error) {
	d, err := meta.ParseDigest(digest)
	if err != nil {
		return blobs.Layer{}, err
	}
	var row *metav1.Blob
	locate := func(v *meta.View) (err error) {
		row, err = v.BlobLocation(d)
		return err
	}
	err = l.Ledger.View(ctx, meta.Read{Content: true, Recent: l.Recent}, locate)
	if l.Recent && meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		err = l.Ledger.View(ctx, meta.Read{Content: true}, locate)
	}
	if err != nil {
		return blobs.Layer{}, err
	}
	var store blobs.Source = l.Store
	if row.GetStore() != l.StoreName {
		if store, err = l.Other(row.GetStore()); err != nil {
			return blobs.Layer{}, fmt.Errorf("blob %s: %w", d, err)
		}
	}
	return blobs.LayerIn(store, row.GetKey(), d.String(), row.GetSize()), nil
}

// unneeded returns the digests whose layers were garbage collected or are lost. It uses a consistent read,
// because after a crash the local state briefly lacks the latest pushes.
func (l CacheLayers) unneeded(ctx context.Context, digests []string) (gone []string, err error) {
	err = l.Ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		for _, digest := range digests {
			d, err := meta.ParseDigest(digest)
			if err != nil {
				gone = append(gone, digest)
				continue
			}
			switch _, err := v.BlobLocation(d); {
			case err == nil:
			case meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN:
				gone = append(gone, digest)
			default:
				return err
			}
		}
		return nil
	})
	return gone, err
}

// The gRPC service between caches has one method. Its request and response are google.protobuf.BytesValue: a
// cache.Question as JSON, and the requested bytes. The status NotFound means cache.ErrNotHere. Nodes of different
// releases call each other, so these names must not change, and cache.Question may only gain fields.
const (
	cacheService    = "pontoon.cache.v1.CacheService"
	cacheMethod     = "Read"
	cacheMethodPath = "/" + cacheService + "/" + cacheMethod
)

// cachePeers implements cache.Peers.
type cachePeers struct {
	nodes func() (self string, others []string)
	conn  func(node string) (grpc.ClientConnInterface, error)
}

func (p cachePeers) Nodes() (string, []string) { return p.nodes() }

func (p cachePeers) Ask(ctx context.Context, node string, q cache.Question) ([]byte, error) {
	conn, err := p.conn(node)
	if err != nil {
		return nil, err
	}
	request, err := json.Marshal(q)
	if err != nil {
		return nil, err
	}
	var data wrapperspb.BytesValue
	err = conn.Invoke(ctx, cacheMethodPath, wrapperspb.Bytes(request), &data)
	if code := status.Code(err); code == codes.NotFound || code == codes.Unimplemented { // Unimplemented: no cache, or an older release
		return nil, cache.ErrNotHere
	}
	return data.GetValue(), err
}

// serveCache registers the service through which other nodes read from c.
func serveCache(registrar grpc.ServiceRegistrar, c *cache.Cache) {
	read := func(ctx context.Context, request any) (any, error) {
		var q cache.Question
		if err := json.Unmarshal(request.(*wrapperspb.BytesValue).GetValue(), &q); err != nil {
			return nil, status.Errorf(codes.InvalidArgument, "read the request: %v", err)
		}
		data, err := c.Answer(ctx, q)
		if errors.Is(err, cache.ErrNotHere) {
			return nil, status.Error(codes.NotFound, err.Error())
		}
		return wrapperspb.Bytes(data), err
	}
	handler := func(_ any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error) {
		request := new(wrapperspb.BytesValue)
		if err := decode(request); err != nil {
			return nil, err
		}
		if interceptor == nil {
			return read(ctx, request)
		}
		// The interceptor rejects callers from outside the cluster.
		return interceptor(ctx, request, &grpc.UnaryServerInfo{FullMethod: cacheMethodPath}, read)
	}
	registrar.RegisterService(&grpc.ServiceDesc{
		ServiceName: cacheService,
		Methods:     []grpc.MethodDesc{{MethodName: cacheMethod, Handler: handler}},
	}, nil)
}
