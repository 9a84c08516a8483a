package server

import (
	"context"
	"crypto/rand"
	"slices"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cmd/internal/importer"
)

// openOCI creates the handlers of the registry API (/v2/), together with the layer cache and the pull-through proxy.
func (r *registry) openOCI(context.Context) error {
	r.clientStore = r.storeForClients(func(s blobs.Store) blobs.Store { return r.faults.Store("store", s) })
	c := r.cfg.ForOCI(r.metrics, r.log)
	c.Ledger, c.Store, c.StoreName, c.Access = r.ledger, r.clientStore, r.store.name, r.auth
	c.Owned, c.Admit, c.Elsewhere = r.gc.checkCanMarkLost, r.storeIdentity.Admit, r.checkNotElsewhere
	c.Limit, c.Adopted, c.UploadKeys = r.auth.Limiter(), importedStores{r}, r.trust.TokenKeys
	if err := r.openCache(&c); err != nil {
		return err
	}
	if err := r.openProxy(&c); err != nil {
		return err
	}
	r.openAgents(&c)
	return r.openOCIHandlers(c)
}

// openOCIHandlers creates the handler for clients, and the handler on the admin socket, which receives imports.
func (r *registry) openOCIHandlers(c oci.Config) (err error) {
	if r.oci, err = oci.New(c); err != nil {
		return err
	}
	c.Access, c.Limit = admin.Operator{Draining: r.draining}, nil
	c.PullsIgnore = append(slices.Clone(c.PullsIgnore), "agent:"+importer.Agent) // an import's pulls never count
	c.LocationBase, c.Redirect, c.AgentRedirect, c.PullsMarker = "", false, nil, ""
	c.RequestID = func(context.Context) string { return rand.Text() }
	r.adminOCI, err = oci.New(c)
	return err
}
