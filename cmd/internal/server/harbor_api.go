package server

import (
	"net/http"

	"github.com/pontoon-registry/pontoon/cmd/internal/harbor/harborcompat"
)

// newHarborAPI returns the handler of the Harbor-compatible API. It shares the counters of the registry API's rate limit.
func (r *registry) newHarborAPI() http.Handler {
	c := harborcompat.Config{Enabled: r.cfg.HarborAPI, Ledger: r.ledger, Auth: r.auth, Limit: r.ociConfig.Limit, Log: r.log}
	c.Memory = r.ociConfig.Memory
	if r.isMember() {
		c.Store = fromStart(r.storage.DocumentReader())
	}
	return harborcompat.New(c)
}
