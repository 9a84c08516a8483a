package server

import (
	"context"
	"crypto/rand"
	"slices"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/oci"
	"github.com/pontoon-registry/pontoon/cmd/importer"
)

// openOCI opens.
func (r *registry) openOCI(context.Context) error {
	r.clientStore = &storeFront{r.faults.Store("store", r.store.blobs), r.same.Admit, r.store.explain}
	c := r.cfg.ForOCI(r.metrics, r.log)
	c.Ledger, c.Store, c.StoreName, c.Access = r.ledger, r.clientStore, r.store.name, r.auth
	c.Owned, c.Admit, c.Elsewhere = r.gc.owned, r.same.Admit, r.same.Elsewhere
	c.Limit, c.Adopted = r.auth.Limiter(), r.stores
	if err := r.openCache(&c); err != nil {
		return err
	}
	if err := r.openProxy(&c); err != nil {
		return err
	}
	return r.openRegistries(c)
}

// openRegistries makes the handler of /v2/ for clients, and the one on the operators' socket, through which imports come.
func (r *registry) openRegistries(c oci.Config) (err error) {
	if r.oci, err = oci.New(c); err != nil {
		return err
	}
	c.Access, c.Limit = admin.Operator{Draining: r.draining}, nil
	c.PullsIgnore = append(slices.Clone(c.PullsIgnore), "agent:"+importer.Agent) // whatever the operator lists for clients
	c.LocationBase, c.Redirect, c.PullsMarker = "", false, ""
	c.RequestID = func(context.Context) string { return rand.Text() }
	r.ownOCI, err = oci.New(c)
	return err
}
