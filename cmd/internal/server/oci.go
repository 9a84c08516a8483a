package server

import (
	"context"
	"crypto/rand"
	"slices"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/cmd/internal/importer"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
)

// configureOCI begins the configuration of the registry API (/v2/).
func (r *registry) configureOCI(context.Context) error {
	c := r.cfg.ForOCI(r.metrics, r.log)
	c.Ledger, c.StoreName = r.ledger, storage.Name
	c.Access, c.Limit, c.UploadKeys = r.auth, r.auth.Limiter(), r.secrets.trust.TokenKeys
	c.Memory = r.cfg.Limits.NewMemoryBudget()
	r.ociConfig = c
	return r.metrics.WatchMemoryBudget(c.Memory)
}

// openLayers gives the registry API of a member its stores, the layer cache, the pull-through proxy and the agents.
func (r *registry) openLayers(context.Context) error {
	c := &r.ociConfig
	if err := r.storage.ConfigureOCI(c); err != nil {
		return err
	}
	if err := r.openProxy(c); err != nil {
		return err
	}
	r.openAgents(c)
	return nil
}

// openOCI creates the handler of the registry API for clients.
func (r *registry) openOCI(context.Context) (err error) {
	r.oci, err = oci.New(r.ociConfig)
	return err
}

// openAdminOCI creates the handler of the registry API on the admin socket, which receives imports.
func (r *registry) openAdminOCI(context.Context) (err error) {
	c := r.ociConfig
	c.Access, c.Limit = admin.Operator{Draining: r.shutdown.draining}, nil
	c.PullsIgnore = append(slices.Clone(c.PullsIgnore), "agent:"+importer.Agent) // an import's pulls never count
	c.LocationBase, c.Redirect, c.AgentRedirect, c.PullsMarker = "", false, nil, ""
	c.RequestID = func(context.Context) string { return rand.Text() }
	r.adminSocket.oci, err = oci.New(c)
	return err
}
