package server

import (
	"context"
	"errors"
	"io"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cluster/census"
	"github.com/pontoon-registry/pontoon/cluster/examine"
	"github.com/pontoon-registry/pontoon/cluster/signature"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// openVerifier creates the signature verifier and registers its leader job. It needs r.proxy. Signatures bypass the layer
// cache, because each is read only once.
func (r *registry) openVerifier(context.Context) error {
	read := r.blobReader(r.clientStore)
	r.verifier = examine.New(examine.Config{
		Ledger: r.ledger, Log: r.log, FetchLayers: r.proxy.FetchLayers,
		Open: func(ctx context.Context, blob *metav1.Blob) (io.ReadCloser, error) { return read(ctx, blob, 0) },
	})
	addLeaderJob(r.node, "signatures", r.verifier.Lead)
	return nil
}

// adminSignatures returns the functions with which the admin API validates policies and verifies images.
func (r *registry) adminSignatures() *admin.Signatures {
	return &admin.Signatures{Check: signature.Check, Examine: r.verifier.Examine}
}

// openComplianceStats registers the leader job that counts images for the policy metrics, and the metrics of r.verifier.
func (r *registry) openComplianceStats(context.Context) error {
	c := &census.Census{Ledger: r.ledger}
	addLeaderJob(r.node, "compliance", c.Lead)
	signatureStats := func() metrics.SignatureStats { return r.verifier.Figures() }
	return errors.Join(r.metrics.WatchCensus(c.Figures), r.metrics.WatchExaminer(signatureStats))
}
