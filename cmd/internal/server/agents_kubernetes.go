package server

import (
	"errors"
	"net/http"
	"slices"

	"github.com/pontoon-registry/pontoon/cmd/config"
	"github.com/pontoon-registry/pontoon/cmd/internal/pod"
	"github.com/pontoon-registry/pontoon/meta"
	"github.com/pontoon-registry/pontoon/meta/policy"
	metav1 "github.com/pontoon-registry/pontoon/proto/pontoon/meta/v1"
)

// agentAudience is the audience of the service account tokens that the Helm chart gives to agents.
const agentAudience = "pontoon-agent"

// agentLogin returns the function that authenticates enrollments. If agents.enroll lists a Kubernetes service account, it also
// accepts service account tokens. No other API accepts them, so such a login cannot read an image.
func (r *registry) agentLogin() func(*http.Request) (policy.Identity, error) {
	hasAccounts := slices.ContainsFunc(r.cfg.Agents.Enroll, config.IsServiceAccount)
	reviewer := pod.NewTokenReviewer(agentAudience, r.process.Getenv)
	return func(req *http.Request) (policy.Identity, error) {
		_, token, _ := req.BasicAuth()
		if !hasAccounts || !reviewer.Handles(token) {
			return r.auth.Authorize(req)
		}
		user, err := reviewer.Review(req.Context(), token)
		switch {
		case errors.Is(err, pod.ErrInvalidToken):
			return policy.Identity{}, meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_UNSPECIFIED, "%v", err)
		case err != nil:
			// The agent's response omits the cause.
			r.log.WarnContext(req.Context(), "cannot verify the service account token of an agent", "error", err)
			return policy.Identity{}, err
		case !config.IsServiceAccount(user):
			return policy.Identity{}, meta.Refuse(metav1.Kind_KIND_UNAUTHENTICATED, metav1.Noun_NOUN_UNSPECIFIED,
				"the token is not a service account's")
		}
		return policy.Identity{Subject: user}, nil
	}
}
