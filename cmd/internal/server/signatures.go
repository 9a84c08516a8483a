package server

import (
	"context"
	"errors"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/api/metrics"
	"github.com/pontoon-registry/pontoon/cluster/census"
	"github.com/pontoon-registry/pontoon/cluster/examine"
	"github.com/pontoon-registry/pontoon/cluster/signature"
)

// openVerifier creates the signature verifier, and registers its leader job and the one that counts images for the policy metrics.
// It needs the proxy. Signatures bypass the layer cache, because each is read only once.
func (r *registry) openVerifier(context.Context) error {
	verifier := examine.New(examine.Config{
		Ledger: r.ledger, Log: r.log, FetchLayers: r.ociConfig.Proxy.FetchLayers, Open: fromStart(r.storage.OpenBlob),
	})
	r.adminConfig.Signatures = &admin.Signatures{Check: signature.Check, Examine: verifier.Examine}
	addLeaderJob(r.node, "signatures", verifier.Lead)
	c := &census.Census{Ledger: r.ledger}
	addLeaderJob(r.node, "compliance", c.Lead)
	signatureStats := func() metrics.SignatureStats { return verifier.Figures() }
	return errors.Join(r.metrics.WatchCensus(c.Figures), r.metrics.WatchExaminer(signatureStats))
}
