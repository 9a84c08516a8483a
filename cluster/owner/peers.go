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
	// keysAsked bounds the layers that one node asks another to look for.
	keysAsked = 16
	// newestEvents is how far back the newest layers are looked for, layersLooked how many layers tell a store.
	newestEvents, layersLooked = 256, 6
	// layersSeen is how many rows are read for those of any age.
	layersSeen = 64
)

// Identity says in which cluster a node is.
type Identity interface {
	// ClusterID is empty for a node that is in none.
	ClusterID() string
	System() (*metav1.System, error)
}

// Ours answers the clusters whose mark a layer of this one may lie under. A state that has no row about its cluster yet is at its beginning.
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

// Layers answers some layers that the ledger knows to be in the store: the newest, then any.
func Layers(ctx context.Context, ledger meta.Ledger, store string) (out []Layer, err error) {
	err = ledger.View(ctx, meta.Read{}, func(v *meta.View) error {
		known := map[string]bool{}
		add := func(b *metav1.Blob) {
			if b != nil && !b.GetLost() && b.GetStore() == store && b.GetSize() > 0 && !known[b.GetKey()] && len(out) < layersLooked {
				known[b.GetKey()] = true
				out = append(out, Layer{b.GetKey(), b.GetSize()})
			}
		}
		events, _, err := v.Events(meta.EventCursor{Index: v.Index() - min(v.Index(), newestEvents)}, newestEvents)
		if err != nil {
			return err
		}
		for i := len(events) - 1; i >= 0 && len(out) < layersLooked/2; i-- {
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
		// A store that was emptied lacks all, one that only lost its newest layers not: so some of any age.
		row, _, err := v.Objects(store, "", "", layersSeen)
		for _, o := range row {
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

// Ask asks a member what it sees in its store, and fills that in. Of one that does not answer nothing more is known.
func Ask(ctx context.Context, conn grpc.ClientConnInterface, keys []string, into *Sight) {
	answer, err := clusterv1.NewStoreServiceClient(conn).Look(ctx, &clusterv1.LookRequest{Keys: keys})
	switch status.Code(err) {
	case codes.OK:
		into.Silent, into.owner, into.store, into.sizes = false, answer.GetOwner(), answer.GetStore(), answer.GetSizes()
	case codes.Unimplemented, codes.FailedPrecondition: // an earlier release, or a store that does not answer
		into.Silent = false
	}
}

// storeService answers what this node sees in its store.
type storeService struct {
	clusterv1.UnimplementedStoreServiceServer
	same *Watch
}

// Service answers other members what this node sees in its store.
func (s *Watch) Service() clusterv1.StoreServiceServer { return &storeService{same: s} }

// Look implements StoreService.
func (s *storeService) Look(ctx context.Context, req *clusterv1.LookRequest) (*clusterv1.LookResponse, error) {
	if n := len(req.GetKeys()); n > keysAsked {
		return nil, status.Errorf(codes.InvalidArgument, "got %d keys, expected at most %d", n, keysAsked)
	}
	sight, err := s.same.see(ctx, req.GetKeys())
	if err != nil {
		return nil, status.Errorf(codes.FailedPrecondition, "the store of this node is not responding: %v", err)
	}
	return &clusterv1.LookResponse{Owner: sight.owner, Store: sight.store, Sizes: sight.sizes}, nil
}
