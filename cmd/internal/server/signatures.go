package server

import (
	"context"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cluster/examine"
	"github.com/pontoon-registry/pontoon/cluster/signature"
)

// openVerifier creates the signature verifier, and registers its leader job.
// It needs the proxy. Signatures bypass the layer cache, because each is read only once.
func (r *registry) openVerifier(context.Context) error {
	verifier := examine.New(examine.Config{
		Ledger: r.ledger, Log: r.log, FetchLayers: r.ociConfig.Proxy.FetchLayers, Open: fromStart(r.storage.OpenBlob),
	})
	r.adminConfig.Signatures = &admin.Signatures{Check: signature.Check, Examine: verifier.Examine}
	addLeaderJob(r.node, "signatures", verifier.Lead)
	return r.metrics.WatchExaminer(func() metrics.SignatureStats { return verifier.Figures() })
}
