package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/cluster/replica"
	"github.com/pontoon-registry/pontoon/cluster/standby"
	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	// joinCheckInterval is how often a standby checks whether the nodes in cluster.join are cluster members.
	joinCheckInterval = 10 * time.Second
	// joinDialTimeout limits a connection to one of these nodes.
	joinDialTimeout = 2 * time.Second
)

// watchOwnCluster makes the standby a member once the other nodes of its site have formed a cluster.
func (r *registry) watchOwnCluster(ctx context.Context) error {
	if r.cfg.Cluster.Alone() {
		return nil
	}
	tick := time.NewTicker(joinCheckInterval)
	defer tick.Stop()
	for {
		running, err := r.ownClusterRuns(ctx)
		health.Done(ctx, err, time.Now().Add(joinCheckInterval))
		if !running {
			select {
			case <-ctx.Done():
				return nil
			case <-tick.C:
				continue
			case <-r.standby.Replaced():
			}
		}
		r.standby.becomeMember()
		return nil
	}
}

// ownClusterRuns reports whether the node replaces a member, although standby.enabled is set. That is the case if cluster.join
// lists a running member, and the node has the stores of a cluster in its configuration.
func (r *registry) ownClusterRuns(ctx context.Context) (bool, error) {
	member := findListener(ctx, r.cfg.Cluster.Join)
	if member == "" {
		return false, nil
	}
	found, err := r.hasPrimaryStore(ctx)
	if found || err != nil {
		return found, err
	}
	return false, health.Advise(fmt.Errorf("cluster.join lists %s, which is not a standby node", member),
		"on a standby, list only standby nodes in cluster.join. "+
			"To join that node's cluster instead, copy its storage and replica sections. "+
			"Then restart this node")
}

// findListener returns one of the gossip addresses that accepts connections, or "". Standby nodes do not open that port.
func findListener(ctx context.Context, addresses []string) string {
	ctx, cancel := context.WithTimeout(ctx, joinDialTimeout)
	defer cancel()
	var found atomic.Pointer[string]
	found.Store(new(""))
	var dials sync.WaitGroup
	for _, address := range addresses {
		dials.Go(func() {
			conn, err := outbound.Dial(ctx, "tcp", address)
			if err != nil {
				return
			}
			_ = conn.Close() // Nothing was written.
			found.Store(&address)
			cancel()
		})
	}
	dials.Wait()
	return *found.Load()
}

// hasPrimaryStore reports whether the section storage names a primary store. After a swap, the section replica names it, and
// the section storage names the replica of the same cluster.
func (r *registry) hasPrimaryStore(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, storeRequestTimeout)
	defer cancel()
	id, _, err := r.store.mark(r.log).Owner(ctx)
	if id != "" || err != nil || !r.cfg.Replica.Configured() {
		return id != "", err
	}
	marker, _, err := replica.ReadMarker(ctx, r.store.objects)
	if err != nil {
		return false, err
	}
	second, err := openDriver(ctx, r.cfg.Replica.Storage, "replica", storageMetrics{r.metrics, "replica"}, true, r.log)
	if err != nil {
		return false, err
	}
	id, _, err = second.mark(r.log).Owner(ctx)
	return id == marker.Owner.Cluster, errors.Join(err, second.close())
}

// prepareMember removes the files of a failover that this node has begun and another node has finished.
func (r *registry) prepareMember() error {
	r.log.Info("starting as a node of the cluster that the failover has created")
	return r.standby.DiscardFailover()
}

// resumeFailover finishes a failover that was interrupted after it had filled the data directory.
func (r *registry) resumeFailover(ctx context.Context) error {
	return standby.Resume(ctx, r.standbyConfig())
}
