package standby

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pontoon-registry/pontoon/blobs/outbound"
	"github.com/pontoon-registry/pontoon/meta/health"
)

const (
	// joinCheckInterval is how often a standby checks whether the nodes in cluster.join are cluster members.
	joinCheckInterval = 10 * time.Second
	// joinDialTimeout limits a connection to one of these nodes.
	joinDialTimeout = 2 * time.Second
)

// OwnCluster detects that the other nodes of a standby's site have formed a cluster.
type OwnCluster struct {
	// Join has the gossip addresses in cluster.join.
	Join []string
	// HasPrimaryStore reports whether the node's configuration names the primary store of a cluster.
	HasPrimaryStore func(context.Context) (bool, error)
}

// Wait returns true once the cluster is running or replaced is closed, and false if ctx ends first. It reports errors as job health.
func (c OwnCluster) Wait(ctx context.Context, replaced <-chan struct{}) bool {
	tick := time.NewTicker(joinCheckInterval)
	defer tick.Stop()
	for {
		running, err := c.IsRunning(ctx)
		health.Done(ctx, err, time.Now().Add(joinCheckInterval))
		if running {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-replaced:
			return true
		case <-tick.C:
		}
	}
}

// IsRunning reports whether the node replaces a member, although standby.enabled is set. That is the case if cluster.join
// lists a running member, and the node has the stores of a cluster in its configuration.
func (c OwnCluster) IsRunning(ctx context.Context) (bool, error) {
	member := findListener(ctx, c.Join)
	if member == "" {
		return false, nil
	}
	found, err := c.HasPrimaryStore(ctx)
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
