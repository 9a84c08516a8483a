package doctor

import "context"

// issuers asks each for its keys. The node does so only when a token needs them, so a job would be the first to learn of a fault.
func (p patient) issuers(ctx context.Context) findings {
	if err := p.config.TryIssuers(ctx); err != nil {
		return problem("issuers", "%v", err)
	}
	return ok("issuers", "the keys of each can be fetched or read")
}
