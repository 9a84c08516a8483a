package owner

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

const (
	// maxRequestKeys limits the layers that one node may ask another to check.
	maxRequestKeys = 16
	// newestEvents is the number of log entries searched for the newest layers. sampleLayers is the number of layers used
	// to identify a store.
	newestEvents, sampleLayers = 256, 6
	// sampleRows is the number of rows that are read to find layers of any age.
	sampleRows = 64
)

// Identity identifies the cluster to which a node belongs.
type Identity interface {
	// ClusterID returns "" if the node is not in a cluster.
	ClusterID() string
	System() (*metav1.System, error)
}

// Ours returns the IDs of the clusters whose marker is valid for this node's store: its own, and the one from which it
// was restored, if any. A state without a system row counts as new.
func Ours(n Identity) ([]string, error) {
	id := n.ClusterID()
	if id == "" {
		return nil, nil
	}
	system, err := n.System()
	if err != nil && meta.KindOf(err) != metav1.Kind_KIND_UNKNOWN {
		return nil, err
	}
	if from := system.GetRestored().GetClusterId(); from != "" {
		return []string{id, from}, nil
	}
	return []string{id}, nil
}

// Layers returns a sample of the layers that the metadata locates in the store: first the newest, then layers of any age.
func Layers(ctx context.Context, ledger meta.Ledger, store string) (out []Layer, err error) {
	err = ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		known := map[string]bool{}
		add := func(b *metav1.Blob) {
			if b != nil && !b.GetLost() && b.GetStore() == store && b.GetSize() > 0 && !known[b.GetKey()] && len(out) < sampleLayers {
				known[b.GetKey()] = true
				out = append(out, Layer{b.GetKey(), b.GetSize()})
			}
		}
		events, _, err := v.Events(meta.EventCursor{Index: v.Index() - min(v.Index(), newestEvents)}, newestEvents)
		if err != nil {
			return err
		}
		for i := len(events) - 1; i >= 0 && len(out) < sampleLayers/2; i-- {
			if events[i].GetAction() != metav1.Action_ACTION_PUSH_BLOB {
				continue
			}
			d, err := meta.UnpackDigest(events[i].GetAfter())
			if err != nil {
				return err
			}
			b, err := v.StoredBlob(d)
			if err != nil {
				return err
			}
			add(b)
		}
		// Add layers of any age, to distinguish an emptied store from one that lost only its newest layers.
		rows, _, err := v.Objects(store, "", "", sampleRows)
		for _, o := range rows {
			if d, derr := meta.UnpackDigest(o.GetLive().GetDigest()); o.GetLive() != nil && derr == nil {
				b, berr := v.StoredBlob(d)
				if berr != nil {
					return berr
				}
				add(b)
			}
		}
		return err
	})
	return out, err
}

// Ask requests a member's observation of its store and writes it to into. If the member does not respond, into is
// unchanged.
func Ask(ctx context.Context, conn grpc.ClientConnInterface, keys []string, into *Sight) {
	response, err := clusterv1.NewStoreServiceClient(conn).Look(ctx, &clusterv1.LookRequest{Keys: keys})
	switch status.Code(err) {
	case codes.OK:
		into.Silent, into.owner, into.store, into.sizes = false, response.GetOwner(), response.GetStore(), response.GetSizes()
	case codes.Unimplemented, codes.FailedPrecondition: // an older release, or a store that does not respond
		into.Silent = false
	}
}

// storeService reports this node's observation of its store to other members.
type storeService struct {
	clusterv1.UnimplementedStoreServiceServer
	watch *Watch
}

// Service returns the gRPC service through which other members query this node's store.
func (w *Watch) Service() clusterv1.StoreServiceServer { return &storeService{watch: w} }

// Look implements StoreService.
func (s *storeService) Look(ctx context.Context, req *clusterv1.LookRequest) (*clusterv1.LookResponse, error) {
	if n := len(req.GetKeys()); n > maxRequestKeys {
		return nil, status.Errorf(codes.InvalidArgument, "got %d keys, expected at most %d", n, maxRequestKeys)
	}
	sight, err := s.watch.observe(ctx, req.GetKeys())
	if err != nil {
		return nil, status.Errorf(codes.FailedPrecondition, "the store of this node is not responding: %v", err)
	}
	return &clusterv1.LookResponse{Owner: sight.owner, Store: sight.store, Sizes: sight.sizes}, nil
}
