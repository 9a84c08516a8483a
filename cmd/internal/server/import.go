package server

import (
	"cmp"
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/adopt"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cluster/transport"
)

// openLegacyStores connects the stores that were imported in place to the cluster. r.storeIdentity is not set yet, but it
// is only needed once layers are copied.
func (r *registry) openLegacyStores(context.Context) error {
	r.legacyStores = JoinLegacyStores(adopted.Config{
		Ledger:    r.ledger,
		Stores:    r.storesToMigrate(),
		Own:       jobStore{r.store.blobs, r},
		OwnName:   r.store.name,
		Attempts:  r.batch.Begin,
		Node:      r.cfg.Cluster.NodeName,
		Log:       r.log,
		Admit:     r.admitWrite,
		Replicate: r.replicateUncommitted,
		OwnKeys:   r.jobKeys,
	}, r.node)
	r.store.adopted = r.legacyStores
	return r.metrics.WatchAdopted(func() metrics.AdoptedStats { return metrics.AdoptedStats(r.legacyStores.Figures()) })
}

// newAdopter returns the importer behind the admin API's import in place. It retries a step for longer than an election
// takes.
func (r *registry) newAdopter() *adopt.Adopter {
	return &adopt.Adopter{
		Ledger:   r.ledgerForImages(),
		Stores:   r.legacyStores,
		Remote:   r.remotes.Client,
		Untagged: r.cfg.GC.Untagged,
		Patience: time.Minute,
	}
}

// JoinLegacyStores connects a node's legacy stores to those of the other nodes and registers their leader job. Call it
// before the node runs.
func JoinLegacyStores(c adopted.Config, node *cluster.Node) *adopted.Stores {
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
	addLeaderJob(node, "imported-layers", s.Lead)
	return s
}
