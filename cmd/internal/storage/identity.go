package storage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/blobs/fs"
	"github.com/pontoon-registry/pontoon/blobs/s3"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cluster/owner"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cmd/internal/recovery/outdated"
	"github.com/pontoon-registry/pontoon/meta"
	clusterv1 "github.com/pontoon-registry/pontoon/proto/pontoon/cluster/v1"
)

// peerStoreTimeout limits how long a node waits for the other members to check their stores.
const peerStoreTimeout = 3 * time.Second

// newStoreIdentity returns the watch that checks whether the primary store holds the cluster's layers. It detects, for
// example, an unmounted directory or a mistyped bucket name. Call it before the node runs.
func (m *Member) newStoreIdentity(mark *owner.HeldMark) *owner.Watch {
	s, n, ledger := m.Stores, m.node, m.ledger
	c := owner.Cluster{
		Ours: func() ([]string, error) { return owner.Ours(n) },
		Layers: func(ctx context.Context) ([]owner.Layer, error) {
			layers, err := owner.Layers(ctx, ledger, Name)
			if _, incomplete, _ := readStoreRoles(ctx, ledger); incomplete { // After an error, all layers are expected.
				return nil, err
			}
			return layers, err
		},
		Markable: mark.Prove, Regional: m.checkHomeStore, RegionAdvice: m.regionAdvice(),
		Moved: func() string { return s.Roles().problem },
		Removed: func(ctx context.Context) (string, error) {
			primary := s.Primary()
			return replica.ExplainRemoved(ctx, n, primary.driverObjects, primary.Location)
		},
		LastWrite: m.lastWrite, Accepted: m.rememberStore,
		Misplaced: func(ctx context.Context) (bool, error) {
			return !s.HasReplica(), s.Roles().checkNotExchanged(ctx, n.ClusterID())
		},
		Outdated: func(ctx context.Context) bool {
			var cause string
			_ = n.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // Health checks report an unreadable state.
				cause, _ = v.Outdated()
				return nil
			})
			return cause != ""
		},
		Expected: func(ctx context.Context, fn func(*meta.View, string) error) error {
			if _, incomplete, err := readStoreRoles(ctx, n); err != nil || incomplete {
				return err
			}
			// Not ledger: polling must not consume injected faults.
			return n.View(ctx, meta.Read{Local: true}, func(v *meta.View) error {
				if len(v.RegionStores().GetStores()) > 1 { // A regional store lacks the newest layers.
					return nil
				}
				return fn(v, Name)
			})
		},
	}
	host := n.Transport()
	if host != nil {
		c.Others = func(ctx context.Context, keys []string) []owner.Sight {
			return queryPeerStores(ctx, n, func(ctx context.Context, conn grpc.ClientConnInterface, into *owner.Sight) {
				owner.Ask(ctx, conn, keys, into)
			})
		}
	}
	if host != nil && m.cfg.ReadOnly() == nil {
		c.Writers = func(ctx context.Context) []owner.Sight { return queryPeerStores(ctx, n, owner.AskToWrite) }
	}
	watch := owner.NewWatch(s.Primary().ownerStore(), c, m.log)
	if host != nil {
		clusterv1.RegisterStoreServiceServer(host.Registrar(), watch.Service())
	}
	return watch
}

// lastStoreFile is the file in the data directory that holds a lastStore.
const lastStoreFile = "store.json"

// lastStore is the primary store that a node last accepted.
type lastStore struct {
	Cluster  string `json:"cluster_id"`
	Location string `json:"location"`
	// Index is the log index that the node had applied by then.
	Index uint64 `json:"index"`
}

func (m *Member) rememberStore(location string) {
	applied, _ := m.node.State()
	last := lastStore{Cluster: m.node.ClusterID(), Location: location, Index: applied}
	if err := disk.WriteJSON(filepath.Join(m.cfg.Cluster.DataDir, lastStoreFile), last); err != nil {
		m.log.Warn("failed to record the store in the data directory", "error", err)
	}
}

// lastWrite implements owner.Cluster.LastWrite. The heads of a former store name that store, so the node's own record overrides them.
// It does not override a later head, which shows that another node has accepted the store.
func (m *Member) lastWrite(ctx context.Context) (string, uint64, error) {
	primary := m.Stores.Primary()
	heads, err := outdated.ReadProgress(ctx, m.node.ClusterID(), primary.Archive)
	place, index := heads.LastWrite()
	var last lastStore
	_ = disk.ReadJSON(filepath.Join(m.cfg.Cluster.DataDir, lastStoreFile), &last) // Without the file, the heads decide.
	// The metadata decides between configured stores, as after a swap.
	stillConfigured := slices.ContainsFunc(m.Stores.all, func(s *Store) bool { return s.Location == last.Location })
	if place == primary.Location && last.Cluster == m.node.ClusterID() && index <= last.Index && !stillConfigured {
		place = last.Location
	}
	return place, index, err
}

// checkNotExchanged returns an error if the primary store, which lacks the cluster's marker, is in the wrong role.
func (r Roles) checkNotExchanged(ctx context.Context, clusterID string) error {
	if r.Replica == nil {
		return replica.CheckNotExchanged(ctx, clusterID, r.Primary.markers, nil)
	}
	_ = r.Replica.CheckMounted(ctx) // The replica's job reports a missing directory.
	return replica.CheckNotExchanged(ctx, clusterID, r.Primary.markers, r.Replica.driverObjects)
}

// ownerStore adapts s to package owner. Its Objects do not follow pointers, so that layers are served while a marker
// location is unavailable.
func (s *Store) ownerStore() owner.Store {
	adapter := owner.Store{
		Blobs: s.Blobs, Keys: s.Keys, Objects: s.driverObjects, Markers: s.Objects, Place: s.Location, Ask: s.question, Hint: s.hint,
		NoBucket: func(err error) bool { return errors.Is(err, s3.ErrNoBucket) },
		Heard:    func(err error) { s.health.record(&s.health.reads, err) },
		TryWrite: s.health.probeForPeer,
		WriteErr: s.health.probeError,
		Refused: func() error {
			if s.RejectsRequests() {
				return errStoreRejects
			}
			return nil
		},
	}
	if s.directory != nil {
		adapter.Make = s.directory.Make
		adapter.Generation = s.directory.Generation
		adapter.Follow = func() (changed, missing bool, err error) {
			changed, err = s.directory.Follow()
			return changed, errors.Is(err, fs.ErrMissing), err
		}
	}
	return adapter
}

// storeQuestion asks one member about its store.
type storeQuestion func(ctx context.Context, conn grpc.ClientConnInterface, into *owner.Sight)

// queryPeerStores asks all other members concurrently about their stores.
func queryPeerStores(ctx context.Context, n *cluster.Node, ask storeQuestion) []owner.Sight {
	ctx, cancel := context.WithTimeout(ctx, peerStoreTimeout)
	defer cancel()
	var members []cluster.Member
	for _, m := range n.Members() {
		if m.GetId() != n.ID() {
			members = append(members, m)
		}
	}
	out := make([]owner.Sight, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		out[i] = owner.Sight{Node: cmp.Or(m.GetName(), m.GetId()), Leads: m.Leader, Silent: true}
		wg.Go(func() {
			if conn, err := n.Transport().Conn(m.GetId(), transport.Control); err == nil {
				ask(ctx, conn, &out[i])
			}
		})
	}
	wg.Wait()
	return out
}

// bootstrapMark is the ownership marker as a new cluster claims it. It adds advice for the operator to the errors.
type bootstrapMark struct {
	owner.Mark
	set *Set
}

// BootstrapMark returns the ownership marker that a new cluster claims.
func (s *Set) BootstrapMark() cluster.Mark {
	return bootstrapMark{owner.MarkIn(s.primaryObjects(), s.options.Log), s}
}

// Claim implements cluster.Mark.
func (m bootstrapMark) Claim(ctx context.Context, clusterID, epoch string) error {
	if m.set.First.unsuitable != "" {
		return errors.New(m.set.First.unsuitable)
	}
	// A claim would stop the replication of the cluster that owns the replica, and prevent a failover.
	_, _, err := m.set.Primary().driverObjects.Get(ctx, replica.MarkerName)
	if err == nil {
		return fmt.Errorf("the store is the replica of another cluster (according to %s): "+
			"set standby.enabled to run a standby, or use another bucket or directory",
			replica.MarkerName)
	}
	if errors.Is(err, blobs.ErrNotFound) {
		var inUse bool
		if inUse, err = m.set.Primary().mayBeInUse(ctx); err == nil && !inUse { // Otherwise the status says how to take ownership.
			err = m.Mark.Claim(ctx, clusterID, epoch)
		}
	}
	if reason := m.set.Primary().explain(err); reason != "" {
		return fmt.Errorf("%s: %w", reason, err)
	}
	return err
}
