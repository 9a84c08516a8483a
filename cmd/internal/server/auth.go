package server

import (
	"context"
	"fmt"

	"github.com/pontoon-registry/pontoon/api/auth"
	"github.com/pontoon-registry/pontoon/meta"
)

// openAuth opens.
func (r *registry) openAuth(context.Context) (err error) {
	if r.elsewhere, err = openElsewhere(r.cfg, r.metrics, r.log); err != nil {
		return err
	}
	c := r.cfg.ForAuth(r.metrics, r.log)
	c.Elsewhere = r.elsewhere.Elsewhere
	c.Ledger, c.NodeID, c.Keys = r.ledger, r.node.ID(), r.trust.TokenKeys
	if r.auth, err = auth.New(c); err != nil {
		return err
	}
	return r.elsewhere.watchLDAP(r.node, r.auth, r.metrics)
}

// tokens is the check of a node that cannot offer tokens: that matters once there are rules.
func (r *registry) tokens(ctx context.Context) (problem error) {
	_ = r.node.View(ctx, meta.Read{Local: true}, func(v *meta.View) error { // other checks tell of a state that cannot be read
		if !v.Access().Rules().OnlyInitial() {
			problem = fmt.Errorf("%w. Until then, the node uses Basic authentication: access rules apply, but most clients cannot pull anonymously", r.cfg.NoTokens())
		}
		return nil
	})
	return problem
}
