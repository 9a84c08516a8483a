package server

import (
	"cmp"
	"context"
	"time"

	"github.com/pontoon-registry/pontoon/api"
	"github.com/pontoon-registry/pontoon/cluster"
	"github.com/pontoon-registry/pontoon/cluster/adopt"
	"github.com/pontoon-registry/pontoon/cluster/adopted"
	"github.com/pontoon-registry/pontoon/cluster/transport"
)

// openStores gives the node its adopted stores. Nothing is copied before r.same is there.
func (r *registry) openStores(context.Context) error {
	r.stores = JoinLegacyStores(adopted.Config{
		Ledger: r.ledger, Stores: r.store.old.Stores, Own: r.store.blobs, OwnName: r.store.name, Node: r.cfg.Cluster.NodeName, Log: r.log,
		Admit: func(ctx context.Context) error { return r.same.Admit(ctx) },
	}, r.node)
	r.store.adopted = r.stores
	return r.metrics.WatchAdopted(func() api.AdoptedFigures { return api.AdoptedFigures(r.stores.Figures()) })
}

// adopter needs r.stores and r.remotes. Its patience outlasts an election.
func (r *registry) adopter() *adopt.Adopter {
	return &adopt.Adopter{Ledger: r.ledger, Stores: r.stores, Remote: r.remotes.Client, Untagged: r.cfg.GC.Untagged, Patience: time.Minute}
}

// JoinLegacyStores introduces a node's stores to those of the other nodes, and gives it their duty. Call it before the node runs.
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
	addLeaderJob(node, "adopted", s.Lead)
	return s
}
