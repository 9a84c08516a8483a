package server

import (
	"context"
	"fmt"
	"io"

	"google.golang.org/grpc"

	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/transport"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agentapi"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/fleet"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openAgents creates the API for agents if they are enabled, and adds its redirects to ociConfig.
func (r *registry) openAgents(ociConfig *oci.Config) {
	if !r.cfg.Agents.Enabled {
		return
	}
	c := agentapi.Config{
		Signer: grant.NewSigner(r.grantSecrets), MinSize: r.cfg.Agents.MinSize, Enroll: r.cfg.Agents.Enroll,
		OpenLayer: r.openLayerForAgent, Sent: r.metrics.Sent, Log: r.log,
		Nodes: r.trackerNodes,
	}
	if r.cfg.Auth.Login() {
		c.Login = r.agentLogin()
	}
	host := r.node.Transport()
	if host != nil {
		c.Dial = func(id string) (grpc.ClientConnInterface, error) { return host.Conn(id, transport.Bulk) }
	}
	r.agents = agentapi.New(c)
	if host != nil {
		r.agents.RegisterTracker(host.Registrar())
	}
	ociConfig.AgentRedirect = r.agents.Redirect
}

// openFleet creates the list of agents and the leader jobs for preheating, if agents are enabled.
func (r *registry) openFleet(context.Context) error {
	if r.agents == nil {
		return nil
	}
	c := fleet.Config{
		Ticket: r.agents.Ticket, Pull: r.oci.PullImage, MinSize: r.cfg.Agents.MinSize,
		Ledger: r.ledger, Audit: r.audit.Record, Draining: r.draining, Log: r.log, Allowed: r.pause().Check,
		Leader: func() string {
			if id := r.node.LeaderID(); id != r.node.ID() {
				return id
			}
			return ""
		},
	}
	for _, rule := range r.cfg.Agents.Rules {
		c.Rules = append(c.Rules, fleet.Rule(rule))
	}
	host := r.node.Transport()
	if host != nil {
		c.Dial = func(id string) (grpc.ClientConnInterface, error) { return host.Conn(id, transport.Bulk) }
	}
	r.fleet = fleet.New(c)
	if host != nil {
		r.fleet.Register(host.Registrar())
	}
	addLeaderJob(r.node, "agents", r.fleet.Lead)
	if len(c.Rules) > 0 {
		addLeaderJob(r.node, "preheat", r.fleet.RunRules)
	}
	return r.metrics.WatchFleet(r.fleet.Stats)
}

// runFleet delivers the reports of agents to the leader until ctx is done.
func (r *registry) runFleet(ctx context.Context) error {
	if r.fleet == nil {
		return nil
	}
	return r.fleet.Run(ctx)
}

// trackerNodes returns the IDs of this node and the other members. It does not use gossip, in which nodes disagree for a while
// after one of them has restarted with another address. They would then choose different trackers, and each would fetch a copy.
func (r *registry) trackerNodes(ctx context.Context) (self string, others []string) {
	self = r.node.ID()
	_ = r.ledger.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // after an error, this node is the tracker
		nodes, err := v.Nodes()
		for _, n := range nodes {
			if n.GetId() != self {
				others = append(others, n.GetId())
			}
		}
		return err
	})
	return self, others
}

// grantSecrets returns one key for each cluster secret.
func (r *registry) grantSecrets() (secrets [][]byte) {
	for _, k := range r.trust.TokenKeys() {
		secrets = append(secrets, k.Key)
	}
	return secrets
}

// openLayerForAgent reads a layer from offset to its end, through the node's cache. A fill from another node would halve the
// rate of the whole swarm, because that node's link would carry the layer to this node as well as a stripe to an agent.
func (r *registry) openLayerForAgent(ctx context.Context, digest string, offset int64) (io.ReadCloser, error) {
	layers := CacheLayers{
		Ledger:    r.ledger,
		Store:     r.clientStore,
		StoreName: r.store.name,
		Other:     importedStores{r}.Source,
	}
	layer, err := layers.find(ctx, digest)
	if meta.KindOf(err) == metav1.Kind_KIND_UNKNOWN {
		return nil, fmt.Errorf("%w: %w", blobs.ErrNotFound, err)
	}
	if err != nil {
		return nil, err
	}
	return r.cache.OpenWithoutPeers(ctx, layer, offset, layer.Size-offset)
}
