package owner

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pontoon-registry/pontoon/blobs"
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

// Layers returns a sample of the layers that the metadata locates in the store. It starts with the newest layers, and ends with
// old ones, which distinguish an emptied store from one that lost only its newest layers.
func Layers(ctx context.Context, ledger meta.Ledger, store string) (out []Layer, err error) {
	// A node that restarts without a quorum serves layers only after it has checked its store.
	err = ledger.View(ctx, meta.Read{Content: true}, func(v *meta.View) error {
		digests, err := sampleDigests(v, store, newestEvents)
		if err != nil {
			return err
		}
		newest, err := findLayers(v, store, digests, sampleLayers/2)
		if err != nil {
			return err
		}
		slices.Reverse(digests)
		oldest, err := findLayers(v, store, digests, sampleLayers/2)
		slices.Reverse(oldest)
		for _, l := range slices.Concat(newest, oldest) {
			if !slices.Contains(out, l) {
				out = append(out, l)
			}
		}
		return err
	})
	return out, err
}

// HasLayers reports whether a store has all the layers.
func HasLayers(ctx context.Context, store blobs.Store, layers []Layer) (bool, error) {
	for _, l := range layers {
		size, err := store.Stat(ctx, l.key)
		if errors.Is(err, blobs.ErrNotFound) {
			return false, nil
		}
		if err != nil || size < l.size {
			return false, err
		}
	}
	return true, nil
}

// pushedDigests returns the layers that the given number of last log entries have pushed, newest first.
func pushedDigests(v *meta.View, entries uint64, maxEvents int) (out []meta.Digest, err error) {
	events, _, err := v.Events(meta.EventCursor{Index: v.Index() - min(v.Index(), entries)}, maxEvents)
	for _, e := range slices.Backward(events) {
		if e.GetAction() == metav1.Action_ACTION_PUSH_BLOB {
			out = append(out, meta.Digest(e.GetAfter()))
		}
	}
	return out, err
}

// sampleDigests returns pushedDigests, followed by some older layers.
func sampleDigests(v *meta.View, store string, entries int) ([]meta.Digest, error) {
	out, err := pushedDigests(v, uint64(entries), entries)
	if err != nil {
		return nil, err
	}
	rows, _, err := v.Objects(store, "", "", sampleRows)
	for _, o := range rows {
		if d := meta.Digest(o.GetLive().GetDigest()); d != "" && !slices.Contains(out, d) {
			out = append(out, d)
		}
	}
	return out, err
}

// findLayers returns the first n of the layers that must be in the store.
func findLayers(v *meta.View, store string, digests []meta.Digest, n int) (out []Layer, err error) {
	for i := 0; i < len(digests) && len(out) < n; i++ {
		b, err := v.StoredBlob(digests[i])
		if err != nil {
			return nil, err
		}
		if !b.GetLost() && b.GetStore() == store && b.GetSize() > 0 {
			out = append(out, Layer{b.GetKey(), b.GetSize()})
		}
	}
	return out, nil
}

// Ask requests a member's observation of its store and writes it to into. If the member does not respond, into is
// unchanged.
func Ask(ctx context.Context, conn grpc.ClientConnInterface, keys []string, into *Sight) {
	look(ctx, conn, &clusterv1.LookRequest{Keys: keys}, into)
}

// AskToWrite is like Ask, but the member tests a write instead of looking up keys.
func AskToWrite(ctx context.Context, conn grpc.ClientConnInterface, into *Sight) {
	look(ctx, conn, &clusterv1.LookRequest{TestWrite: true}, into)
}

func look(ctx context.Context, conn grpc.ClientConnInterface, request *clusterv1.LookRequest, into *Sight) {
	response, err := clusterv1.NewStoreServiceClient(conn).Look(ctx, request)
	switch status.Code(err) {
	case codes.OK:
		into.Silent, into.owner, into.store, into.sizes = false, response.GetOwner(), response.GetStore(), response.GetSizes()
		into.writable = response.GetWritable()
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
	sight, err := s.watch.observe(ctx, s.watch.store.Load(), req.GetKeys())
	if err != nil {
		return nil, status.Errorf(codes.FailedPrecondition, "the store of this node is not responding: %v", err)
	}
	lacksTest := slices.Contains(sight.sizes, -1) && blobs.IsTestKey(req.GetKeys()[0])
	if lacksTest && s.watch.Problem() != "" { // A rejected copy must not make the original look like a copy.
		return nil, status.Error(codes.FailedPrecondition, "this node has the wrong store")
	}
	writable := req.GetTestWrite() && sight.owner != "" && s.watch.canWrite(ctx)
	return &clusterv1.LookResponse{Owner: sight.owner, Store: sight.store, Sizes: sight.sizes, Writable: writable}, nil
}
