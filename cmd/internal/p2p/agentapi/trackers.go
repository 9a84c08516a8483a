package agentapi

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/tracker"
	agentv1 "github.com/pontoon-registry/pontoon/proto/pontoon/agent/v1"
)

const (
	// forwardTimeout limits a call to another node's tracker. After a failure, the node is skipped for forwardBackoff.
	forwardTimeout = 2 * time.Second
	forwardBackoff = 5 * time.Second
)

// trackers routes announcements to the tracker of their layer. All nodes compute the same order of nodes for a layer
// (rendezvous hashing), and use the first that responds.
type trackers struct {
	agentv1.UnimplementedTrackerServiceServer
	agentv1.UnimplementedHolderServiceServer
	cfg   Config
	local tracker.Tracker

	mu sync.Mutex // guards failed
	// failed maps nodes to the time of their last failure.
	failed map[string]time.Time
}

func newTrackers(cfg Config) *trackers { return &trackers{cfg: cfg, failed: map[string]time.Time{}} }

// RegisterTracker serves this node's tracker to the other nodes.
func (a *API) RegisterTracker(registrar grpc.ServiceRegistrar) {
	agentv1.RegisterTrackerServiceServer(registrar, a.trackers)
	agentv1.RegisterHolderServiceServer(registrar, a.trackers)
}

// Tracked returns the number of agents in this node's tracker, counting an agent once for each layer.
func (a *API) Tracked() int { return a.trackers.local.Members() }

// Track implements agentv1.TrackerServiceServer.
func (t *trackers) Track(ctx context.Context, req *agentv1.TrackRequest) (*agentv1.TrackResponse, error) {
	res, err := t.local.Track(ctx, req)
	return &agentv1.TrackResponse{Response: res}, err
}

func (t *trackers) track(ctx context.Context, req *agentv1.TrackRequest) (*agentv1.AnnounceResponse, error) {
	self, others := t.cfg.Nodes(ctx)
	for _, node := range t.preferredNodes(self, others, req.GetDigest()) {
		res, err := t.forward(ctx, node, req)
		if err == nil || ctx.Err() != nil {
			return res, err
		}
		t.recordFailure(ctx, node, err)
	}
	return t.local.Track(ctx, req)
}

func (t *trackers) recordFailure(ctx context.Context, node string, err error) {
	t.mu.Lock()
	_, known := t.failed[node]
	t.failed[node] = time.Now()
	t.mu.Unlock()
	if !known {
		t.cfg.Log.InfoContext(ctx, "a node's tracker is unavailable; using the next node", "node", node, "error", err)
	}
}

// preferredNodes returns the nodes that rank before this one for a layer and have not failed recently, in order.
func (t *trackers) preferredNodes(self string, others []string, digest string) []string {
	compare := func(a, b string) int {
		x, y := sha256.Sum256([]byte(a+" "+digest)), sha256.Sum256([]byte(b+" "+digest))
		return bytes.Compare(x[:], y[:])
	}
	t.mu.Lock()
	maps.DeleteFunc(t.failed, func(_ string, at time.Time) bool { return time.Since(at) > forwardBackoff })
	nodes := slices.DeleteFunc(slices.Clone(others), func(node string) bool { return !t.failed[node].IsZero() || compare(node, self) > 0 })
	t.mu.Unlock()
	slices.SortFunc(nodes, compare)
	return nodes
}

func (t *trackers) forward(ctx context.Context, node string, req *agentv1.TrackRequest) (*agentv1.AnnounceResponse, error) {
	conn, err := t.dial(node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, forwardTimeout)
	defer cancel()
	res, err := agentv1.NewTrackerServiceClient(conn).Track(ctx, req)
	return res.GetResponse(), err
}

func (t *trackers) dial(node string) (grpc.ClientConnInterface, error) {
	if t.cfg.Dial == nil {
		return nil, errors.New("this node has no cluster listener")
	}
	return t.cfg.Dial(node)
}
