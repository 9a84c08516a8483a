package server

import (
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/agentapi"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/fleet"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	"github.com/pontoon-registry/pontoon/cmd/internal/pod"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// agents serves the agents of peer-to-peer distribution. Its fields are nil unless agents are enabled.
type agents struct {
	api   *agentapi.API
	fleet *fleet.Fleet
}

// openAgents creates the API for agents if they are enabled, and adds its redirects to ociConfig.
func (r *registry) openAgents(ociConfig *oci.Config) {
	if !r.cfg.Agents.Enabled {
		return
	}
	c := agentapi.Config{
		Signer: grant.NewSigner(r.secrets.grantSecrets), MinSize: r.cfg.Agents.MinSize, Enroll: r.cfg.Agents.Enroll,
		OpenLayer: r.storage.OpenLayerForAgent, Sent: r.metrics.Sent, Log: r.log,
		Nodes: r.trackerNodes,
	}
	if r.cfg.Auth.Login() {
		c.Login = r.agentLogin()
	}
	c.Dial = bulkDialer(r.node)
	r.agents.api = agentapi.New(c)
	if host := r.node.Transport(); host != nil {
		r.agents.api.RegisterTracker(host.Registrar())
	}
	ociConfig.AgentRedirect = r.agents.api.Redirect
}

// openFleet creates the list of agents and the leader jobs for preheating, if agents are enabled.
func (r *registry) openFleet(context.Context) error {
	if r.agents.api == nil {
		return nil
	}
	c := fleet.Config{
		Ticket: r.agents.api.Ticket, Pull: r.oci.PullImage, MinSize: r.cfg.Agents.MinSize,
		Ledger: r.ledger, Audit: r.audit.Record, Draining: r.shutdown.draining, Log: r.log, Allowed: r.pause().Check,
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
	c.Dial = bulkDialer(r.node)
	r.agents.fleet = fleet.New(c)
	r.adminConfig.Agents = r.agents.fleet
	if host := r.node.Transport(); host != nil {
		r.agents.fleet.Register(host.Registrar())
	}
	addLeaderJob(r.node, "agents", r.agents.fleet.Lead)
	if len(c.Rules) > 0 {
		addLeaderJob(r.node, "preheat", r.agents.fleet.RunRules)
	}
	return r.metrics.WatchFleet(r.agents.fleet.Stats)
}

// runFleet delivers the reports of agents to the leader until ctx is done.
func (a *agents) runFleet(ctx context.Context) error {
	if a.fleet == nil {
		return nil
	}
	return a.fleet.Run(ctx)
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

// agentAudience is the audience of the service account tokens that the Helm chart gives to agents.
const agentAudience = "pontoon-agent"

// agentLogin returns the function that authenticates enrollments. If agents.enroll lists a Kubernetes service account, it also
// accepts service account tokens. No other API accepts them, so such a login cannot read an image.
func (r *registry) agentLogin() func(*http.Request) (policy.Identity, error) {
	hasAccounts := slices.ContainsFunc(r.cfg.Agents.Enroll, config.IsServiceAccount)
	reviewer := pod.NewTokenReviewer(agentAudience, r.process.Getenv)
	return func(req *http.Request) (policy.Identity, error) {
		_, token, _ := req.BasicAuth()
		if !hasAccounts || !reviewer.Handles(token) {
			return r.auth.Authorize(req)
		}
		user, err := reviewer.Review(req.Context(), token)
		switch {
		case errors.Is(err, pod.ErrInvalidToken):
			return policy.Identity{}, meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_UNSPECIFIED, "%v", err)
		case err != nil:
			// The agent's response omits the cause.
			r.log.WarnContext(req.Context(), "cannot verify the service account token of an agent", "error", err)
			return policy.Identity{}, err
		case !config.IsServiceAccount(user):
			return policy.Identity{}, meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_UNSPECIFIED,
				"the token is not a service account's")
		}
		return policy.Identity{Subject: user}, nil
	}
}
