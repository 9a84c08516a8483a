package server

import (
	"context"

	"github.com/pontoon-registry/pontoon/api/admin"
	"github.com/pontoon-registry/pontoon/cluster/audit"
	"github.com/pontoon-registry/pontoon/meta/policy"
)

var _ admin.ProjectHistory = (*audit.Trail)(nil)

// personalProjects returns the function that gives a user a personal project at login, or nil if that is turned off. A failure
// does not fail the login.
func (r *registry) personalProjects() func(context.Context, policy.Identity) bool {
	if !r.cfg.Projects.Personal || !r.cfg.Auth.Login() {
		return nil
	}
	if err := r.cfg.NoTokens(); err != nil {
		r.log.Warn("projects.personal has no effect on this node", "error", err)
		return nil
	}
	hasUser := func(name string) bool { return r.auth.HasUser(name) } // r.auth is set later
	projects := admin.NewPersonalProjects(admin.Config{Ledger: r.ledger, Audit: r.audit, HasUser: hasUser})
	return func(ctx context.Context, id policy.Identity) bool {
		changed, err := projects.Ensure(ctx, id)
		if err != nil {
			r.log.Warn("a personal project could not be created; a later login tries again", "error", err)
		}
		return changed
	}
}
