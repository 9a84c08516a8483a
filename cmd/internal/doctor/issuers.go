package doctor

import "context"

// checkIssuers fetches the keys of each OIDC issuer. The node does so only when a token needs them, so a CI job would
// otherwise be the first to notice a failure.
func (t target) checkIssuers(ctx context.Context) findings {
	if err := t.config.TryIssuers(ctx); err != nil {
		return problem("issuers", "%v", err)
	}
	return ok("issuers", "the keys of each can be fetched or read")
}
