package server

import (
	"context"
	"errors"

	"github.com/pontoon-registry/pontoon/blobs"
	"github.com/pontoon-registry/pontoon/cluster/standby"
	"github.com/pontoon-registry/pontoon/cmd/internal/storage"
)

// openReplicatedLayers makes the registry API read-only, and gives it the layers in the replica.
func (r *registry) openReplicatedLayers(context.Context) error {
	layers := r.stores.ForStandbyClients(r.standby.Standby)
	c := &r.ociConfig
	c.Store, c.Adopted = layers, replicatedImports{layers, r.standby}
	c.Standby, c.ReadOnly = true, standby.ErrReadOnly
	c.Warnings = []string{"this is a read-only standby site, which may lack the latest changes"}
	c.Elsewhere = func(_ context.Context, key string, _ int64) error { return r.standby.reportMissing(storage.Name, key) }
	return nil
}

// reportMissing records a layer that a pull could not read, and returns the reason why it is not marked as lost.
func (s *standbyNode) reportMissing(store, key string) error {
	s.ReportUnserved(store, key)
	return errors.New("the layer may not have been copied to the replica yet")
}

// replicatedImports gives a standby the replica's copies of the layers that were imported in place. It implements oci.Adopted.
type replicatedImports struct {
	replica blobs.Source
	node    *standbyNode
}

// Source implements oci.Adopted.
func (s replicatedImports) Source(string) (blobs.Source, error) {
	return standby.Imported{Source: s.replica}, nil
}

// MayBeLost implements oci.Adopted.
func (s replicatedImports) MayBeLost(_ context.Context, store, key string, _ int64) error {
	return s.node.reportMissing(store, key)
}
