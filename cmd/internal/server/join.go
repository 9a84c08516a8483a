package server

import (
	"context"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/join"
	"github.com/pontoon-registry/pontoon/meta"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// acceptsJoins reports whether the node is configured for a cluster, and so has a cluster port.
func (r *registry) acceptsJoins() bool { return !r.cfg.Cluster.Alone() && r.node.Transport() != nil }

// openJoins lets new hosts redeem join tokens on the cluster port.
func (r *registry) openJoins(context.Context) error {
	if r.acceptsJoins() {
		r.node.Transport().HandleJoins(&join.Server{Ledger: r.ledger, Trust: r.node.Trust(), Share: r.sharedConfig, Log: r.log})
	}
	return nil
}

// newJoinToken generates a token. It fails if the node could not serve the configuration, while the operator is at this node.
func (r *registry) newJoinToken() (string, error) {
	shared, err := r.sharedConfig()
	if err != nil {
		return "", meta.Refuse(metav1.Kind_KIND_UNSUPPORTED, metav1.Noun_NOUN_NODE, "this node cannot share its configuration: %v", err)
	}
	address, _ := r.node.Addresses()
	return join.NewToken(r.node.Trust().CAPins()[0], address, shared.ClusterSecrets()).Encode(), nil
}

// sharedConfig reads the configuration again if it can, because credentials may have changed since the start.
func (r *registry) sharedConfig() (_ *config.Bundle, err error) {
	current := r.settings.First
	if r.settings.Once() == "" {
		if current, err = r.settings.Read(); err != nil {
			return nil, err
		}
	}
	_, gossip := r.node.Addresses()
	return current.Share(r.settings.Host, gossip)
}
